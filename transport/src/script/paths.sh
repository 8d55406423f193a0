# The exit status for a path that another user can replace: EX_NOPERM of sysexits.h.
UNTRUSTED=77
# Prints the owner and the mode of each entry on the way from directory $1 along the relative path
# $2, which ends in a slash. An error message takes the place of an entry that cannot be read.
modes_along() {
    p=$1 rest=$2
    set --
    while [ -n "$rest" ]; do
        p=$p/${rest%%/*} rest=${rest#*/}
        set -- "$@" "$p"
    done
    stat -c '%u %A' -- "$@" 2>&1
}
# Prints path $1 with the symbolic links resolved that only root can replace, and succeeds if only
# root can change what the path names. In a sticky directory, that requires root to own the entry.
resolve() (
    p= rest=${1#/}/ modes=
    while [ -n "$rest" ]; do
        n=${rest%%/*}
        [ -n "$modes" ] || modes=$(modes_along "$p" "$rest")$NL
        mode=${modes%%"$NL"*} modes=${modes#*"$NL"}
        case $mode in
        '0 '[d-]????-??-? | '0 d'????????[tT])
            p=$p/$n rest=${rest#*/}
            continue
            ;;
        '0 l'*) ;;
        [0-9]*' l'*) [ ! -k "$p/" ] || break ;;
        *) break ;;
        esac
        [ -e "$p/$n" ] && n=$(readlink -- "$p/$n") || break
        case $n in /*) p= ;; esac
        rest=${n#/}/${rest#*/} modes=
    done
    n=$p/$rest
    case $n in / | *//* | */./* | */../*) realpath -ms -- "$n" ;; *) printf '%s\n' "${n%/}" ;; esac
    [ -z "$rest" ]
)
# Succeeds if file descriptor 9 is on a mount of this namespace. A link to /proc/PID/root leads into
# another one, where a user can mount any directory at any path. A chroot's own mount is not listed.
is_own_mount() {
    while read -r k o && [ "$k" != mnt_id: ]; do :; done </proc/self/fdinfo/9
    while read -r k root_mount && [ "$k" != mnt_id: ]; do :; done 7</ </proc/self/fdinfo/7
    [ "${o:-none}" = "$root_mount" ] || grep -q "^$o " /proc/self/mountinfo
}
# Opens path $1 as file descriptor 9. As root, fails if that followed a link that another user could
# have planted. The check comes after the open, so it cannot be raced. Call it in a subshell.
open_trusted() {
    exec 9<"$1"
    # The kernel generates these files. Other paths in /proc, such as self/root, can lead anywhere.
    case $1 in
    /proc/*/*/*) ;;
    /proc/*/cmdline | /proc/*/environ | /proc/*/cgroup | /proc/*/mountinfo) return 0 ;;
    esac
    case $1 in /proc/sys/* | /proc/net/route | /proc/net/ipv6_route | /proc/swaps | /proc/modules) return 0 ;; esac
    [ -O / ] || return 0
    if is_own_mount; then
        o=$(readlink /proc/self/fd/9)
        o=${o% (deleted)}
        [ "$o" != "${1%/}" ] && [ "$o" != "$(resolve "$1")" ] || return 0
    fi
    printf '%s follows a symbolic link that a user other than root can replace.\n' "$1"
    return "$UNTRUSTED"
}
# Prints the directories in /proc of root's processes that are named $1 and use the host's network.
# Any user can choose a name, and a pod can run a control plane of its own. Names have 15 letters.
host_processes() {
    for name in $(grep -lxF -- "$(printf %.15s "$1")" /proc/[0-9]*/comm); do
        while read -r key uid _ && [ "$key" != Uid: ]; do :; done <"${name%/*}/status" || continue
        if [ "$uid" = 0 ] && [ "${name%/*}/ns/net" -ef /proc/self/ns/net ]; then
            printf '%s\n' "${name%/*}"
        fi
    done
}
