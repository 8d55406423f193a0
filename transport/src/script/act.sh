T= N=0 S= left=0 u=$(id -u)
# Makes the next run wait for this script to exit, even if the run that sent it is killed.
if [ -w /run ] && command -v flock >/dev/null; then
    m=$(umask)
    umask 077
    exec 8>>/run/quorate.steps
    umask "$m"
    flock -s 8
fi
printf '\n@quorate act\n'
# Removes the private directory in which temporary file $1 is written.
discard() {
    if [ -d "$1.d" ]; then
        (at "$1.d/${1##*/}" rm -f --) && (at "$1.d" rmdir --)
    fi >/dev/null 2>&1
}
clean() {
    if [ "$N" != 0 ]; then
        IFS=$NL; set -f
        rm -f -- $T
        for p in $T; do discard "$p"; done
        set +f; unset IFS
    fi
    T= N=0
}
trap clean EXIT
trap 'exit 1' HUP INT TERM PIPE
# Reports a failure with text $2. Its kind $1 is c (a file has changed), g (it is gone),
# t (timeout), u (untrusted path) or x (any other).
fail() {
    printf 'f %s%s %s\n' "$1" "$S" "$(printf %s "$2" | tail -c 4000 | base64 -w 0)"
    return 1
}
ok() { printf 'd\n'; }
# Reports that a function of this script has exited with status $1 and output $e.
function_failed() { if [ "$1" = "$UNTRUSTED" ]; then fail u "$e"; else fail x "$e"; fi; }
try() { e=$("$@" 2>&1 </dev/null 8>&-) || function_failed $?; }
object() {
    printf 'o %s\n' "$1"
    left=$2
}
finish() {
    S=
    clean
    if [ "$left" != 0 ]; then head -c "$left" >/dev/null; fi
}
# Runs a command with $1$2 as its last argument. A user who can write a directory can replace
# anything in it with a symbolic link at any time. So root opens $1, checks that no such link was
# followed, and passes the open file instead. Errors still name $1. Call it in a subshell.
pinned() {
    d=$1 n=$2 p=/proc/self/fd/9
    shift 2
    [ "$u" = 0 ] || { "$@" "$d$n"; return; }
    open_trusted "$d${n:+/}" || return
    t=$("$@" "$p$n" 2>&1) && return
    r=$?
    while [ "$t" != "${t#*"$p"}" ]; do
        printf %s "${t%%"$p"*}$d"
        t=${t#*"$p"}
    done
    printf '%s\n' "$t"
    return $r
}
# Runs a command on path $1 with its directory pinned. The command itself must not follow links.
at() {
    d=$1
    shift
    pinned "${d%/*}" "/${d##*/}" "$@"
}
# Renames the file that has $1's name in $2's directory to $2.
rename() { mv -fT -- "${2%/*}/${1##*/}" "$2"; }
# Like rename, but makes a hard link.
hard_link() { ln -fPT -- "${2%/*}/${1##*/}" "$2"; }
# Copies $1 bytes of input to a new file with mode $2, owner $3 and group $4, and moves it to the
# name $5 in the parent of directory $7. If $6 is set, the input is compressed.
# No other user can open or replace the file in that private directory.
# `install` drops inherited ACL entries. A default ACL would override the umask.
receive() (
    cd -P -- "$7" || exit
    case $(stat -c %u:%a .) in
    "$u":700 | "$u":2700) ;;
    *) echo "A user other than root can replace files in $7" && exit "$UNTRUSTED" ;;
    esac
    if [ -n "$6" ]; then head -c "$1" | gzip -d; else head -c "$1"; fi |
        command install -T -m "$2" -o "$3" -g "$4" -- /dev/stdin "$5" &&
        mv -fT -- "$5" "../$5" || { rm -f -- "$5"; exit 1; }
)
parents() {
    p=$1 q=
    while [ ! -d "$p" ]; do
        q=$p$NL$q
        p=${p%/*}
        [ -n "$p" ] || p=/
    done
    [ -n "$q" ] || return 0
    umask 022
    IFS=$NL; set -f
    set -- "$2" $q
    set +f; unset IFS
    i=$1
    shift
    for p in "$@"; do
        # -m overrides a default ACL, but also changes a directory that is renamed into place.
        m=
        if [ "$u" != 0 ] || resolve "${p%/*}" >/dev/null; then m=-m755; fi
        try at "$p" mkdir $m -- && try sync -- "${p%/*}/" || return 1
        printf 'm %s %s\n' "$i" "$p"
    done
}
# For step $1, writes $4 bytes of input to the temporary path $3 in directory $2, with mode $5,
# owner $6 and group $7. If $8 is set, the input is compressed.
# A killed script may have left the private directory behind.
stage() {
    S=$1
    parents "$2" "$1" || return 1
    discard "$3"
    [ -d "$3.d" ] || try at "$3.d" mkdir -m 700 -- || return 1
    T=$T$NL$3 N=$((N + 1))
    e=$(pinned "$3.d" /. receive "$4" "$5" "$6" "$7" "${3##*/}" "${8:-}" 2>&1)
    r=$?
    (at "$3.d" rmdir --) >/dev/null 2>&1
    if [ "$r" = 0 ] && read -r m && [ "$m" = . ]; then
        left=$((left - $4 - 2)) S=
    else
        e=${e:-the connection was closed}
        function_failed "$r"
        printf '@abort\n'
        exit 1
    fi
}
is_same() {
    e=$(sha256sum <"$1")
    [ "${e%% *}" = "$2" ] || fail x 'The local file changed after its checksum was verified.'
}
# Succeeds if a file contains only comments and blank lines.
unset_in() { [ -z "$(sed '/^[[:space:]]*$/d; /^[[:space:]]*#/d' "$1")" ]; }
expect() {
    if [ ! -e "$1" ]; then
        if [ -L "$1" ] || [ "$2" = - ] || [ "$3" = - ] || [ "$3" = '#' ]; then return 0; fi
        fail g "$1"
        return 1
    fi
    e=$(sha256sum 2>&1 <"$1") || { fail x "${e:-$1 cannot be read: Permission denied}"; return 1; }
    e=${e%% *}
    [ "$3" != + ] || return 0
    [ "$e" = "$2" ] || [ "$e" = "$3" ] || { [ "$3" = '#' ] && unset_in "$1"; } || fail c "$1"
}
place() {
    try at "$2" rename "$1" || return 1
    N=$((N - 1))
}
remove() {
    if [ -e "$1" ] || [ -L "$1" ]; then try at "$1" rm -f --; fi
}
hide() {
    if [ -e "$1" ] || [ -L "$1" ]; then try at "${1%/*}/.${1##*/}-$(date -u +%Y%m%dT%H%M%SZ)" rename "$1"; fi
}
make_dir() {
    parents "$2" "$1" || return 1
    if [ ! -d "$3" ]; then
        try at "$3" mkdir -m 700 -- || return 1
        printf 'm %s %s\n' "$1" "$3"
    fi
    try pinned "$3" /. chown -- "$5" && try pinned "$3" /. chmod -- "$4"
}
make_missing_dir() { [ -e "$3" ] || make_dir "$@"; }
chown_tree() {
    open_trusted "$3" || return
    if [ -d /proc/self/fd/9 ]; then set -- "$1" "$2" -hR /.; else set -- "$1" "$2"; fi
    chown $3 ${2:+"--from=$2"} -- "$1:$1" "/proc/self/fd/9$4"
}
# Gives the paths after $2, with their contents, to user $1. If $2 is set, only that user's files.
change_owner() {
    l=$1 i=$2
    shift 2
    for p in "$@"; do
        if [ -f "$p" ] || [ -d "$p" ]; then try chown_tree "$l" "$i" "$p" || return 1; fi
    done
}
remove_dir() {
    if [ -d "$1" ] && ! mountpoint -q -- "$1" 2>/dev/null; then
        try at "$1" rmdir --ignore-fail-on-non-empty --
    fi
}
sync_dirs() {
    i=$#
    while [ "$i" -gt 0 ]; do
        [ ! -d "$1" ] || set -- "$@" "$1"
        shift
        i=$((i - 1))
    done
    [ $# = 0 ] || try sync -- "$@"
}
# Syncs the file systems that hold these paths, which need not exist.
sync_file_systems() {
    for p in "$@"; do
        while [ -n "$p" ] && [ ! -d "$p" ]; do p=${p%/*}; done
        shift
        set -- "$@" "$p/"
    done
    try sync -f -- "$@"
}
tree() {
    if [ -L "$1" ]; then
        fail x 'The path is a symbolic link, so removing it would leave its target behind.'
    elif mountpoint -q -- "$1" 2>/dev/null; then
        # Unlike `-exec rm`, `-delete` never resolves a path that a user could swap for a link.
        try at "$1" sh -c 'find "$0" -mindepth 1 ! -name lost+found -delete'
    elif [ -e "$1" ]; then
        try at "$1" rm -rf --
    fi
}
locked_files() {
    command -v flock >/dev/null || return 0
    find "$1" -type f ! -exec sh -c 'flock -n 0 <"$0"' {} \; -print 2>&1
}
# Fails if a file stays locked: a running etcd locks its database, however it was started. It waits
# because the kubelet finishes starting a container whose manifest is gone, and only then stops it.
set_aside() {
    [ -e "$1" ] || return 0
    tries=$((15 * SCALE))
    while e=$(locked_files "$1"); [ -n "$e" ]; do
        if [ "$tries" = 0 ]; then
            fail x "A process is using the directory: $e"
            return 1
        fi
        tries=$((tries - 1))
        sleep 1
    done
    q=$1-$(date -u +%Y%m%dT%H%M%SZ)
    try at "$q" rename "$1" && { [ -L "$q" ] || try pinned "$q" /. chmod 0700 --; }
}
# Sets the umask, so that the login's does not decide who can use a command's files.
attempt() {
    e=$(
        umask 022
        t=$(($1 * SCALE))
        shift
        case ${1##*/} in kubeadm | kubectl) without_proxy ;; esac
        timeout -k 5 "$t" "$@" 2>&1 </dev/null
    )
    r=$? failure_kind=x
    case $r in
    124) failure_kind=t e="$e${NL}The command timed out after $(($1 * SCALE)) seconds and was stopped." ;;
    127) e="$e${NL}The command is not installed." ;;
    esac
    return $r
}
# Fails if root would run executable $1 although another user can replace it. An image is mounted
# read-only, so the owners of its files do not matter.
require_root_only() {
    case $u$1 in 0/run/quorate-etcd/*) return 0 ;; 0/*) ;; *) return 0 ;; esac
    [ -e "$1" ] || fail x 'The command is not installed.' || return 1
    resolve "$1" >/dev/null || fail u "A user other than root can replace $1, so it was not used."
}
run() { require_root_only "$2" && { attempt "$@" || fail "$failure_kind" "$e"; }; }
# Copies $1 to $3 by way of $2, unless $3 exists.
keep_copy() {
    [ ! -e "$3" ] && [ -e "$1" ] || return 0
    require_root_only "$1" || return 1
    run 100 mkdir -p -- "${3%/*}" && run 100 cp -pT -- "$1" "$2" && try mv -fT -- "$2" "$3"
}
# Runs a command and checks that its output has the line $1, unless $1 is empty.
validate() {
    q=$1
    shift
    run 30 "$@" || return 1
    case $NL$e$NL in *"$NL$q$NL"*) ;; *) [ -z "$q" ] || fail x "It printed: $e" ;; esac
}
# `systemctl enable` reloads systemd even if it changes nothing, so it is skipped in that case.
unit() {
    # A unit whose file was deleted stays loaded until a reload, and cannot be disabled until then.
    if [ "$2" = disable ] && [ "$(systemctl show -p NeedDaemonReload --value -- "$3" 2>/dev/null)" = yes ]; then
        run "$1" systemctl daemon-reload || return 1
    fi
    case $2,$(systemctl show -p LoadState -p ActiveState -p UnitFileState -- "$3" 2>/dev/null | sort) in
    disable,*LoadState=not-found*) return 0 ;;
    stop,ActiveState=inactive*LoadState=not-found*) return 0 ;;
    # systemctl cannot enable such units.
    enable,*State=static | enable,*State=alias) return 0 ;;
    enable,*State=generated | enable,*State=transient) return 0 ;;
    enable,*UnitFileState=enabled) [ ! -e "/etc/systemd/system/multi-user.target.wants/$3" ] || return 0 ;;
    esac
    run "$1" systemctl "$2" -- "$3" || return 1
    case $2 in enable | disable) sync_dirs /etc/systemd/system /etc/systemd/system/*.wants /etc/systemd/system/*.requires ;; esac
}
# Runs the oneshot unit $2. systemctl omits the cause of a failure, so quote the last logged error.
job() {
    attempt "$1" systemctl restart -- "$2" && return 0
    i=$(journalctl --sync 2>/dev/null; systemctl show -p InvocationID --value -- "$2")
    fail "$failure_kind" "$e$NL$(journalctl -q -p err -n 1 -o cat _UID=0 _SYSTEMD_INVOCATION_ID="$i" 2>/dev/null)"
}
# Runs a command of apt. A freshly booted host may be updating its package lists, and apt's
# DPkg::Lock::Timeout does not cover that lock, hence the retries.
retry_while_locked() {
    tries=150
    until attempt "$@"; do
        case $e in *'Could not get lock'* | *'lock was locked'* | *' is locked'*) tries=$((tries - 1)) ;; *) tries=0 ;; esac
        if [ "$tries" = 0 ]; then
            fail "$failure_kind" "$e"
            return 1
        fi
        sleep 2
    done
}
# SYSTEMD_OFFLINE keeps package scripts from starting, stopping or restarting services; other steps
# do that. Existing configuration files are kept.
apt() {
    l=$1
    shift
    retry_while_locked "$l" env SYSTEMD_OFFLINE=1 DEBIAN_FRONTEND=noninteractive apt-get -qy \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}
# dnf waits for its lock by itself. By default, it would also remove what a package has pulled in.
run_dnf() {
    l=$1
    shift
    run "$l" env SYSTEMD_OFFLINE=1 dnf -qy --setopt=clean_requirements_on_remove=False "$@"
}
# Exports the variables in file $1, if it exists. A password must not become an argument.
use_proxy_in() {
    [ -f "$1" ] || return 0
    without_proxy
    while read -r line; do export "${line?}"; done <"$1"
}
# Installs the packages after $2, with the time limit $1 and the proxy in file $2.
install() (
    l=$1
    use_proxy_in "$2"
    shift 2
    if uses_dnf; then
        # dnf selects a version with NAME-VERSION.
        for p in "$@"; do
            shift
            case $p in *=*) p=${p%%=*}-${p#*=} ;; esac
            set -- "$@" "$p"
        done
        run_dnf "$l" install "$@"
        exit
    fi
    # The package lists may be empty or stale, so update them if the first attempt fails.
    (apt "$l" install --allow-downgrades -- "$@") >/dev/null && exit
    apt "$l" update && apt "$l" install --allow-downgrades -- "$@"
)
# Like `install`, for the package that has the kernel modules after $2. Without a version, dnf would
# choose the package of the newest kernel, which may not be the one that runs.
install_kernel_modules() (
    l=$1
    use_proxy_in "$2"
    shift 2
    modprobe --dry-run --quiet --all -- "$@" >/dev/null 2>&1 && exit
    attempt "$l" dnf -qy install "kernel-modules-extra-$(uname -r)" && exit
    fail "$failure_kind" "$e${NL}If no repository has this kernel any more, run \`dnf upgrade kernel\` and reboot."
)
uninstall() {
    l=$1
    shift
    if uses_dnf; then run_dnf "$l" remove "$@"; else apt "$l" remove -- "$@"; fi
}
