# Reads what the next start of a service depends on. The Rust code in `start` parses and judges it.
# No function changes the host.

# Runs a command, and prints its number $1, its exit status, its output and a null byte, which no
# variable can contain. Prints nothing for users other than root, because they cannot see all files
# and processes.
report() {
    [ -O / ] || return 0
    printf '%s ' "$1"
    shift
    output=$("$@" 2>/dev/null </dev/null)
    printf '%s %s\0' "$?" "$output"
}
limited() { timeout $((10 * SCALE)) "$@"; }
with_stderr() { "$@" 2>&1; }
# Prints file $1. Exits with 1 if it is missing. Reading a pipe or a device could block.
read_file() {
    [ -e "$1" ] || return 1
    [ -f "$1" ] && head -c 1048576 -- "$1" || return 2
}
# Prints kubeconfig $1 without the keys that it embeds, which are long words of base64.
read_without_keys() { read_file "$1" | sed -E 's,[A-Za-z0-9+/=]{60}[A-Za-z0-9+/=]*,withheld,g'; }
# Prints the certificates in file $1. Any PEM boundary ends a block, so that no key is printed.
read_certificates() { read_file "$1" | sed -n '/^-----BEGIN CERTIFICATE-----/,/-----/p'; }
# Prints the paths in directory $1, except those of dotfiles.
list() { printf '%s\n' "$1"/*; }
# Succeeds if a file after $1 was written after the process in directory $1 of /proc started, with
# 2 seconds of slack for rounding.
written_since() {
    read -r started <"$1/stat" || return 2
    started=$(set -f && set -- ${started##*) } && echo "${20}")
    [ -n "$started" ] || return 2
    started=$(($(sed -n 's/^btime //p' /proc/stat) + started / 100 + 2))
    shift
    [ $# != 0 ] && [ -n "$(find -L "$@" -maxdepth 0 -newermt "@$started")" ]
}
# Runs a command with the user and the groups of the process in directory $1 of /proc. It runs as
# root if there is no such process, or if that has capabilities, which may override permissions.
as_process() {
    user= group= groups= capabilities=unknown
    # The process can exit at any time, so its status is read only once. Without IDs, setpriv would
    # exit with 1, which is also how the command says no.
    [ -z "$1" ] || while read -r key first others; do
        case $key in
        Uid:) user=$first ;;
        Gid:) group=$first ;;
        Groups:) for other in $first $others; do groups=$groups,$other; done ;;
        CapEff:) capabilities=$first ;;
        esac
    done 2>/dev/null <"$1/status"
    shift
    # `test` opens nothing, so it needs no time limit.
    limit=limited
    [ "$1" != test ] || limit=
    case $capabilities in
    *[!0]*) ;;
    *) ! command -v setpriv >/dev/null || set -- setpriv "--reuid=$user" "--regid=$group" "--groups=$group$groups" -- "$@" ;;
    esac
    $limit "$@"
}
# Like as_process, if root can trust program $2. A script might start the service that it wraps.
run_trusted() {
    [ "$(head -c 2 -- "$2" | tr -d '\000')" != '#!' ] || return "$UNTRUSTED"
    resolve "$2" >/dev/null || return "$UNTRUSTED"
    as_process "$@"
}
# Succeeds if program $3 is in directory $2, or on the PATH of the process in directory $1 of /proc.
is_on_path() {
    search_path=$(tr '\000' '\n' <"$1/environ" | sed -n 's/^PATH=//p')
    [ -n "$search_path" ] || return 2
    [ -n "$(IFS=:; find -L $search_path "$2" -maxdepth 1 -name "$3" -executable)" ]
}
# Prints the load states of the units that turn on swap device $1.
swap_units() {
    systemctl show -p LoadState -- swap.target "$(systemd-escape --path --suffix=swap -- "$1")"
}
# Prints the command line of the process in directory $1 of /proc, one word on each line.
command_line() { tr '\000' '\n' <"$1/cmdline"; }
