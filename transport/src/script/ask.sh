h= is_blocked=
printf '\n@quorate ask\n'
# Answers query $1 with the output of a command.
answer() {
    printf 'v %s ' "$1"
    shift
    "$@" 2>/dev/null </dev/null | base64 -w 0
    printf '\n'
}
# Prints each line of the input after the key $1, and ends the last line.
keyed() { sed -e "s/^/$1 /" -e '$a\'; }
gone() {
    p=${1%/*}
    while [ -n "$p" ] && [ ! -e "$p" ]; do p=${p%/*}; done
    if [ -d "${p:-/}" ] && [ ! -x "${p:-/}" ]; then
        printf 'p %s\n' "$1"
    else
        printf 'a %s\n' "$1"
    fi
}
# A link to /dev/null, which is how a unit is masked, counts as an empty file.
is_file() { [ -f "$1" ] || [ "$1" -ef /dev/null ]; }
# Prints the mode and owner of existing paths, and the digests of those that are files.
look() {
    for f in "$@"; do
        shift
        if [ -e "$f" ]; then set -- "$@" "$f"; else gone "$f"; fi
        if [ -d "$f" ]; then count "$f"; fi
    done
    if [ $# = 0 ]; then return; fi
    printf '@stat\n'
    stat -L -c '%f %U:%u %G:%g %n' -- "$@" 2>&1
    for f in "$@"; do
        shift
        if is_file "$f"; then set -- "$@" "$f"; fi
    done
    h=$(digests "$@")
    printf '@sha\n%s\n@content\n' "$h"
}
content() {
    case "$NL$h$NL" in *"$NL$2  $1$NL"*) return ;; esac
    if is_file "$1"; then
        (open_trusted "$1" && printf 'c ' && { base64 -w 0 <&9; printf ' %s\n' "$1"; })
        [ $? != "$UNTRUSTED" ] || printf 'x %s\n' "$1"
    fi
}
# Prints the lines of the certificates in text $2, as the answer to query $1. Any PEM boundary ends
# a block, so that a key is not printed even if it follows a truncated certificate.
certificate_lines() {
    is_inside=
    for line in $2; do
        case $is_inside,$line in
        ,'-----BEGIN CERTIFICATE-----'*) is_inside=1 ;;
        ,*) continue ;;
        *-----*) is_inside= ;;
        esac
        printf 't %s %s\n' "$1" "$line"
    done
}
# Prints the client certificates that kubeconfig $1 embeds, in base64. It embeds its key too, so it
# is filtered here, as words, whatever its layout is.
embedded_certificates() {
    words=$(printf '%s\n' "$1" |
        sed -zE 's/(^|[[:space:]])#[^\n]*//g; s,[^-A-Za-z0-9+/=]+,\n,g; s,(^|\n)[-+/=]+,\1,g')
    previous=
    for word in $words; do
        [ "$previous" != client-certificate-data ] || printf '%s\n' "$word"
        previous=$word
    done
}
# Prints the certificates in file $2, and those that it embeds as a kubeconfig.
certificates() (
    [ -f "$2" ] || exit 0
    text=$(open_trusted "$2" >/dev/null && head -c 1048576 <&9)
    IFS=$NL
    set -f
    # The file exists, even if it has no certificate.
    printf 't %s \n' "$1"
    certificate_lines "$1" "$text"
    case $text in
    *client-certificate-data*) certificate_lines "$1" "$(embedded_certificates "$text" | base64 -d)" ;;
    esac
) 2>/dev/null
count() {
    n=0
    for f in "$1"/* "$1"/.[!.]* "$1"/..?*; do
        if [ -e "$f" ] || [ -L "$f" ]; then n=$((n + 1)); fi
    done
    printf 'n %s %s\n' "$n" "$1"
}
listing() {
    if [ -d "$2" ]; then
        free=$(df -B 1 --output=avail -- "$2")
        printf 'f %s %s\n' "$1" "${free##*[!0-9]}"
        printf 'e %s ' "$1"
        find -L "$2" -maxdepth 1 -type f -printf '%s %T@ =' \
            \( \( -name '*.db' -o -name db -o -name '*.wal' \) -exec sh -c 'head -c 64 -- "$0" | base64 -w 0' {} \; -o -true \) -printf ' %f\0' |
            base64 -w 0
        printf '\n'
    fi
}
# Names the entry at path $1 by the inode of the nearest directory, which a bind mount keeps, and the
# rest of the path. Two hard links to a file are different entries.
entry_name() {
    p=$1
    [ ! -L "$p" ] || p=${p%/*}
    while [ -n "$p" ] && [ ! -d "$p" ]; do p=${p%/*}; done
    stat --printf %d:%i -- "$p/"
    printf '%s\0' "${1#"$p"}"
}
# Resolves path $1 like Linux, which follows at most 40 links, and names each entry on the way.
# The directories are collected in "$@", so that one process names them all.
entries_on_path() {
    entry_name "$1"
    walked= rest=${1#/}/ links=0
    set -- /
    while [ -n "$rest" ]; do
        f=$walked/${rest%%/*} rest=${rest#*/}
        if [ -L "$f" ]; then
            entry_name "$f"
            [ $((links += 1)) -le 40 ] && a=$(readlink -- "$f") || break
            case $a in /*) walked= ;; esac
            rest=${a#/}/$rest
            continue
        fi
        if [ -d "$f" ]; then set -- "$@" "$f"; else entry_name "$f"; fi
        walked=${f%/}
    done
    stat --printf '%d:%i\0' -- "$@"
}
path_walk() {
    printf 'e %s ' "$1"
    entries_on_path "$2" | base64 -w 0
    printf '\n'
}
# A listing that fails ends with a slash, which no name contains.
names() {
    if [ -d "$2" ]; then
        printf 'e %s ' "$1"
        { find -H "$2" -ignore_readdir_race -mindepth 1 -maxdepth 1 -printf '%f\0' 2>/dev/null ||
            printf /; } | base64 -w 0
        printf '\n'
    fi
}
# Prints the block size, the free and total blocks, and the free and total inodes for path $2.
disk() {
    nearest "$2"
    printf 'v %s %s\n' "$1" "$(stat -f -c '%S,%a,%b,%d,%c' -- "$p" 2>/dev/null)"
}
other_owner() {
    a=$(find "$2" -maxdepth 1 \( -path "$2" -o -name db -o -name '*.wal' \) \
        ! -user "$3" ! -perm /022 -printf %u -quit 2>/dev/null)
    [ -z "$a" ] || printf 'v %s %s\n' "$1" "$(printf %s "$a" | base64 -w 0)"
}
# Prints those of the files "$@" that were written after systemd began its last reload.
written_since_reload() { find -L "$@" -maxdepth 0 -newer /run/systemd/systemd-units-load 2>/dev/null; }
# Prints the files of the units "$@" that have changed since that reload: the loaded ones, which the
# properties in $s name, and new drop-ins.
changed_unit_files() {
    for f in $(printf '%s\n' "$s" | sed -nE 's/^(FragmentPath|DropInPaths)=//p'); do
        if [ -e "$f" ]; then written_since_reload "$f"; else printf '%s\n' "$f"; fi
    done
    for f in "$@"; do written_since_reload "/etc/systemd/system/$f.d"/*.conf; done
}
# init.scope has no files, so it shows whether NeedDaemonReload is set for all units.
units() {
    if [ -d /run/systemd/system ] && command -v systemctl >/dev/null; then
        s=$(systemctl show -p Id,LoadState,ActiveState,UnitFileState,NeedDaemonReload,FragmentPath,DropInPaths \
            -- init.scope "$@" 2>&1 </dev/null)
        printf '@units\n%s\n\n@status %s\n@changed\n' "$s" "$?"
        case $s in *NeedDaemonReload=yes*) changed_unit_files "$@" ;; esac
        printf '@overrides\n'
        set --
        while [ "$s" != "${s#*DropInPaths=}" ]; do
            s=${s#*DropInPaths=}
            set -- "$@" ${s%%"$NL"*}
        done
        if [ $# != 0 ]; then grep -lsE '^[[:space:]]*(ExecStart|Environment(File)?)[[:space:]]*=' -- "$@"; fi
        printf '@content\n'
    fi
}
packages() {
    printf '@packages\n'
    if uses_dnf; then
        # A name can be one that another package provides, as iptables-nft does iptables.
        for f in "$@"; do
            a=$(rpm -q --whatprovides --qf '%{VERSION}-%{RELEASE}\n' -- "$f") && echo "installed $f ${a##*"$NL"}"
        done
    else
        dpkg-query -W -f '${db:Status-Status} ${Package} ${Version}\n' -- "$@"
    fi 2>/dev/null
    printf '@content\n'
}
held() {
    case $(dpkg-query -W -f '${db:Status-Want}' -- "$2" 2>/dev/null) in hold) printf 'v %s =\n' "$1" ;; esac
}
# Prints the SSH client's address. sudo removes it from the environment, so search the ancestors.
ssh_client() {
    p=$$ a=
    while [ -z "$a" ] && [ "${p:-0}" -gt 1 ]; do
        a=$(cat "/proc/$p/environ" 2>/dev/null | tr '\000' '\n' | sed -n 's/^SSH_CONNECTION=\([^ ]*\).*/\1/p')
        p=$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$p/status" 2>/dev/null)
    done
    [ -z "$a" ] || printf 'v %s %s\n' "$1" "$(printf %s "$a" | base64 -w 0)"
}
source_address() {
    a=$(getent ahosts -- "$2")
    if [ -n "$a" ]; then
        a=$(ip -o route get "${a%% *}" 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p')
        [ -n "$a" ] || return 0
    fi
    printf 'v %s %s\n' "$1" "$(printf '%s\n' "$a" | base64 -w 0)"
}
# Fails unless kubeadm is installed where only root can replace it.
has_kubeadm() { a=$(command -v kubeadm) && resolve "$a" >/dev/null; }
kubeadm_version() {
    has_kubeadm && a=$(timeout $((20 * SCALE)) kubeadm version -o short 2>/dev/null </dev/null) || return 0
    printf 'v %s %s\n' "$1" "$(printf %s "$a" | base64 -w 0)"
}
kubelet_version() {
    a=$(command -v kubelet) && resolve "$a" >/dev/null || return 0
    a=$(timeout $((20 * SCALE)) kubelet --version 2>/dev/null </dev/null) || return 0
    printf 'v %s %s\n' "$1" "$(printf %s "${a##* }" | base64 -w 0)"
}
# Prints what kubeadm generates from configuration $2. A dry run writes its files only below the
# directory in the variable, which is in memory and is removed afterward.
kubeadm_dry_run() (
    has_kubeadm && d=$(mktemp -d /run/quorate.kubeadm.XXXXXX) || exit 0
    trap 'rm -rf -- "$d"' EXIT
    trap 'exit 1' HUP INT TERM PIPE
    without_proxy
    export KUBEADM_INIT_DRYRUN_DIR="$d/out"
    mkdir -- "$d/out" && printf %s "$2" >"$d/in" || exit 0
    k() { timeout $((12 * SCALE)) kubeadm "$@" "$d/in" >"$d/printed" 2>"$d/errors" </dev/null; }
    k config validate --config && k init phase control-plane all --dry-run --config &&
        k init phase kubelet-start --dry-run --config && k config migrate --old-config
    r=$?
    printf 'v %s ' "$1"
    if [ "$r" = 0 ]; then
        printf '0\n'
        cat -- "$d/printed"
        find "$d/out" \( -name 'kube-*.yaml' -o -name config.yaml \) -exec sed -s '1s/^/\n---\n/' {} +
    else
        printf '%s\n' "$r"
        tail -c 2000 -- "$d/errors"
    fi | base64 -w 0
    printf '\n'
) 2>/dev/null
user() {
    if { getent passwd -- "$2" && getent group -- "$2"; } >/dev/null; then printf 'u %s\n' "$1"; fi
}
# Succeeds if process $pid started after file $1 was written, with 2 seconds' slack for rounding.
began_since() {
    written=$(stat -L -c %Y -- "$1" 2>/dev/null) || return 1
    boot=$(sed -n 's/^btime //p' /proc/stat)
    ticks=$(cut -d ' ' -f 20 <<X
$(sed 's/.*) //' "/proc/$pid/stat" 2>/dev/null)
X
)
    [ -n "$ticks" ] && [ $((boot + ticks / 100 + 2)) -ge "$written" ]
}
processes() {
    # Appends a sentinel: the shell strips trailing newlines, including the last argument's.
    a=$(head -v -c 65536 /proc/[0-9]*/cmdline 2>/dev/null | tr '\000\n' '\n\001'; printf '\001')
    pid= cur=
    IFS=$(printf '\001'); set -f
    for r in $a; do
        case $r in
        '==> /proc/'*/cmdline' <==')
            compare
            pid=${r#*proc/} cur=
            pid=${pid%%/*}
            # A command line can imitate this header.
            case $pid in *[!0-9]*) pid= ;; esac
            ;;
        *) cur=$cur$r ;;
        esac
    done
    compare
    set +f; unset IFS
}
# Prints the processes whose executable is named $2, wherever it is installed.
program() {
    for f in $(grep -lx -- "$2" /proc/[0-9]*/comm 2>/dev/null); do
        f=${f%/comm}
        printf 'q %s %s\n' "$1" "${f#/proc/}"
    done
}
# Succeeds if process directory $1, whose real user is $2, may be a member that uses path $3. Any
# user can name a process, so it must be root's, the path's owner's, or in a unit named after $4.
# A link to a setuid program has the name of the link, so check the executable too.
is_member() {
    # Without root, the executables of other users' processes are hidden.
    a=$(readlink "$1/exe" 2>/dev/null) || a=$4
    case ${a##*/} in *"$4"*) ;; *) return 1 ;; esac
    [ "$2" = 0 ] || [ "$2" = "$(id -u)" ] || [ "$2" = "$(stat -L -c %u -- "$3" 2>/dev/null)" ] ||
        grep -qE "^[^:]*:[^:]*:/system\.slice/([^/]*\.slice/)?[^/]*$4[^/]*\.service$" "$1/cgroup"
}
# Prints file $2 as process directory $1 sees it, with the permissions of user $3 and groups $4...
read_as() (
    cd -P "$1/root" && [ -f "./$2" ] || exit
    c=./$2 i=$3 IFS=,
    shift 3
    if [ "$i" = "$(id -u)" ]; then set --; else set -- setpriv "--reuid=$i" "--regid=$1" "--groups=$*"; fi
    timeout 2 "$@" head -c 65536 "$c"
)
# Prints the user, the group and the other groups of process directory $1.
ids_of() { sed -nE 's/^[UG]id:.([0-9]+).*/\1/p; s/^Groups://p' "$1/status"; }
# Prints the config file that process directory $1 names in an argument or a variable.
# shellcheck disable=SC2046
config_of() {
    c=$(cat "$1/cmdline" "$1/environ" | tr '\000' '\n' | sed 's/=/\n/' |
        sed -nE '/^(--?config-file|[A-Z]+_CONFIG_FILE)$/{n;p;q;}')
    case $c in '') return 0 ;; /*) ;; *) c=$(readlink "$1/cwd")/$c ;; esac
    read_as "$1" "$c" $(ids_of "$1")
}
# Prints the members named $1, each with its config file, and with those of its arguments and
# variables that contain path $2. The other variables may be secret.
readers() {
    for f in $(grep -lx -- "$1" /proc/[0-9]*/comm); do
        f=${f%/comm}
        pid=${f#/proc/}
        ids=$(ids_of "$f")
        is_member "$f" "${ids%%"$NL"*}" "$2" "$1" || continue
        echo "process $pid"
        cat "$f/cmdline" "$f/environ" | tr '\000' '\n' | grep -aF -- "$2" | keyed "word $pid"
        config_of "$f" | keyed "config $pid"
    done
}
# Prints the processes that hold a lock on file $2. Checks only those in /proc/locks.
holders() {
    # The kernel returns the list in pieces, and skips a lock if an earlier one is released between
    # two of them. A running member would then count as stopped, so the list is read twice.
    checked=
    for p in $(sed -nE 's/^[0-9]+: FLOCK .* ([0-9]+) [^ ]+:[^ ]+:[0-9]+ .*/\1/p' /proc/locks /proc/locks 2>/dev/null); do
        case "$checked " in *" $p "*) continue ;; esac
        checked="$checked $p"
        for descriptor in "/proc/$p/fd"/*; do
            if [ "$descriptor" -ef "$2" ]; then printf 'q %s %s\n' "$1" "$p" && break; fi
        done
    done
}
# Prints the settings of the process that holds a lock on file $1, with the variables that start
# with $2. The arguments come last, so that they are missing if the process exits meanwhile.
process_settings() {
    p=$(holders 0 "$1")
    [ -n "$p" ] || return 0
    f=/proc/${p##* }
    a=$(tr '\000\n' '\n ' <"$f/environ") || return 0
    printf '%s\n' "$a" | grep -a "^$2" | keyed variable
    config_of "$f" | keyed config
    tr '\000\n' '\n ' <"$f/cmdline" | keyed argument
}
# Prints the ID, CPU ticks and bytes read of the process that holds a lock on file $2, the inode of
# that file, and the size and path of its newest open file that matches $3.
usage() {
    p=$(holders "$1" "$2")
    p=${p##* }
    [ -n "$p" ] || return 0
    a=$(sed -n 's/^read_bytes: //p' "/proc/$p/io")
    a="$p $(sed 's/.*) //' "/proc/$p/stat" | cut -d ' ' -f 12,13) ${a:-0} $(stat -L -c %i -- "$2")"
    f=$(find "/proc/$p/fd" -lname "$3" -exec ls -tL {} + | head -n 1)
    if [ -n "$f" ]; then a="$a $(stat -L -c %s "$f") $(readlink "$f")"; fi
    printf 'v %s %s\n' "$1" "$(printf %s "$a" | base64 -w 0)"
} 2>/dev/null
# Prints the last 400 lines that match, oldest first. Without -r, systemd 252 prints the first 400.
journal() { journalctl -o cat --no-pager -r -n 400 "$@" | tac; }
# Limits the length of log lines. Stack traces go first, because a line of JSON that is cut short
# cannot be parsed.
shortened() { sed 's/,"stacktrace":".*/}/' | cut -c 1-4000; }
# Prints the log lines that show why unit $2 exited or why kubelet did not start static pod $3, and
# the pod's last log lines. Covers the last $4 seconds, or the last run if $4 is empty.
logs() {
    runs=
    if [ -n "$3" ]; then
        runs=$(ls -t /var/log/pods/kube-system_"$3-$(uname -n | tr A-Z a-z)"_*/*/*.log \
            /var/log/pods/kube-system_"$3"_*/*/*.log 2>/dev/null | head -n 3)
    fi
    j="journal -u $2 --since -${4}s"
    if [ -z "$4" ]; then
        i=$(journalctl -u "$2" -n 1 -o export 2>/dev/null </dev/null |
            sed -nE 's/^(_SYSTEMD_)?INVOCATION_ID=([0-9a-f]+)$/\2/p' | head -n 1)
        # Any user can log an INVOCATION_ID. systemd does so as root or as the unit's user.
        a=$(id -u -- "$(systemctl show --value -p User -- "$2" 2>/dev/null)" 2>/dev/null </dev/null)
        j="journal _SYSTEMD_INVOCATION_ID=${i:-none} + INVOCATION_ID=${i:-none} _UID=0 _UID=${a:-0}"
        # What kubelet logged before the container's last output did not keep it from running.
        runs=${runs%%"$NL"*}
        if [ -n "$runs" ]; then j="$j --since @$(stat -L -c %Y -- "$runs")"; fi
    fi
    # Each pattern is anchored, because any client can get text into the middle of a line.
    p='^F[0-9]{4} |^Error: |^E[0-9]{4} .*"command failed"|^([^ ]+: )?[Ff]ailed (at|to locate) '
    p=$p'|^\{"level":"(fatal|panic|error)"|^[-0-9:. ]+ [CE] \| |^panic: |^fatal error: |^flag '
    p=$p'|^\{"level":"warn",("(ts|caller)":"[^"]*",)*"msg":"(found different hash|failed to verify flags)'
    p=$p'|^invalid (boolean )?value '
    if [ -n "$3" ]; then p="$p|syncing pod.*[/\"]$3-"; fi
    # etcd 3.4 logs the severity as a journal priority, not in the message.
    u=$( ($j | grep -aE "$p"; $j --priority crit) 2>/dev/null </dev/null |
        tail -n 40 | shortened | base64 -w 0)
    c= now=$(date +%s)
    for f in $runs; do
        if [ -z "$4" ] || [ $((now - $(stat -L -c %Y -- "$f"))) -le "${4%.*}" ]; then
            # Keep the reason for a crash, but drop the Go stack trace that follows it.
            c=$(tail -n 400 -- "$f" | grep -avE ' I \| | INFO: |"level":"info"' |
                grep -avE ' std(out|err) [FP] ([^ {]+\(.*|[[:space:]].*|goroutine .*|created by .*)?$' |
                tail -n 12 | shortened)$NL$c
        fi
    done
    printf 'l %s =%s =%s\n' "$1" "$u" "$(printf '%s' "$c" | base64 -w 0)"
}
# Prints where path $1 leads, what is mounted, and what fstab and the mount units configure. Reads
# the files, because systemd may not have been reloaded. Mount options may be secret, and stay here.
mounts() {
    printf 'path %s\n' "$(realpath -m -- "$1" || printf %s "$1")"
    sed -E 's/^([^ ]* ){4}([^ ]*).*/mounted \2/' /proc/self/mountinfo
    while read -r device point _ || [ -n "$device" ]; do
        printf 'fstab %s %s\n' "$device" "$point"
        case $device in '#'*) ;; *) link_target "$point" ;; esac
    done </etc/fstab
    grep -ahv Options /etc/systemd/system/*.mount | while read -r line; do
        printf 'unit %s\n' "$line"
        case $line in Where*/*) link_target "/${line#*/}" ;; esac
    done
}
link_target() { case $1 in /?*) printf 'link %s -> %s\n' "$1" "$(realpath -m -- "$1")" ;; esac; }
# Reports whether the write-ahead log in directory $2 has entries. etcd preallocates each file with
# zeros and begins it with less than 256 bytes of metadata.
raft_log() {
    for f in "$2"/*.wal; do
        [ -f "$f" ] || continue
        if [ "${f##*/}" != 0000000000000000-0000000000000000.wal ] ||
            [ "$(head -c 4096 -- "$f" | tail -c +257 | tr -d '\000' | wc -c)" != 0 ]; then
            printf 'v %s =\n' "$1"
            return
        fi
    done
}
# Reports whether kubelet may still be terminating static pod $2. Its last step removes the pod's
# cgroup. But kubelet's housekeeping may do that up to a second earlier, and then also removes the
# pod's directory. The name of the pod's log directory ends with its UID.
terminating_pod() {
    a=
    for f in /var/log/pods/kube-system_"$2-$(uname -n | tr A-Z a-z)"_*; do
        for p in /sys/fs/cgroup/kubepods*/*burstable*/*"pod${f##*_}"* \
            /sys/fs/cgroup/*/kubepods*/*burstable*/*"pod${f##*_}"*; do
            if [ -d "$p" ]; then a=$p; fi
        done
    done
    a=${a:-$(find /var/lib/kubelet/pods -maxdepth 0 -newermt '1.3 seconds ago' 2>/dev/null)}
    [ -z "$a" ] || printf 'v %s =\n' "$1"
}
# Runs a test, which sets $why if a requirement is not met.
unmet() {
    query=$1 why=
    shift
    "$@" >/dev/null 2>&1 </dev/null
    [ -z "$why" ] || printf 'v %s %s\n' "$query" "$(printf %s "$why" | base64 -w 0)"
}
# BusyBox has commands of the same names, without these options.
tools() {
    for f in "$@"; do
        case $f in
        coreutils) df --output=avail / && realpath -ms / && head -z -n -1 && install --version ;;
        find) find / -maxdepth 0 -printf '' ;;
        setpriv) setpriv --version ;;
        /*) [ -x "$f" ] || { why="$f is not installed" && return; } ;;
        *'|'*) command -v "${f%|*}" || command -v "${f#*|}" ;;
        *) command -v "$f" ;;
        esac || why=${why:+$why, }$f
    done
    why=${why:+"missing, or without the GNU options: $why"}
}
# Sets p to path $1, or else to its nearest ancestor that exists.
nearest() {
    p=$1
    while [ -n "$p" ] && [ ! -e "$p" ]; do p=${p%/*}; done
    p=${p:-/}
}
# Reports path $3 as mounted $2 if its topmost mount has the option $1.
mounted() {
    nearest "$3"
    a=$(findmnt -n -o OPTIONS -T "$p")
    case ,${a##*"$NL"}, in *,"$1",*) why="$p is mounted $2" ;; esac
}
root_only() {
    nearest "$1"
    [ ! -O / ] || resolve "$p" || why="a user other than root can change $p or a directory above it"
}
searchable() {
    nearest "$1"
    while [ -n "$p" ]; do
        case $(stat -L -c '%u:%g %A' -- "$p") in '0:0 d'*[-T]) why="only root can enter $p" ;; esac
        p=${p%/*}
    done
}
distinct() {
    a=$(stat -L -c %d:%i -- "$1") && [ "$a" = "$(stat -L -c %d:%i -- "$2")" ] &&
        why="$1 and $2 are the same directory"
}
icmp_errors() {
    sed -nE 's/^Icmp:( [0-9]+){3} ([0-9]+) .*/\2/p; s/^Icmp6InDestUnreachs//p' /proc/net/snmp /proc/net/snmp6
}
# Succeeds if ICMP errors arrive during an attempt that sends nothing. They do while a Service has no
# endpoints, as in a restore, and the count of the whole host then says nothing about one port.
has_icmp_noise() {
    i=$(icmp_errors)
    timeout $((3 * SCALE)) bash --norc -c :
    [ "$i" != "$(icmp_errors)" ]
}
# A closed port answers with a reset, and a firewall with silence or an ICMP error. One of those
# also reads "refused", so they are counted. Only the first blocked address is reported.
reachable() {
    [ -z "$is_blocked" ] || return 0
    for attempt in 1 2 3 4; do
        i=$(icmp_errors)
        a=$(timeout $((3 * SCALE)) bash --norc -c ': <>"/dev/tcp/$0/$1"' "$1" "$2" 2>&1)
        case $?,$a in
        124,*) a='the connection timed out' ;;
        1,*refused)
            if [ "$i" = "$(icmp_errors)" ] || has_icmp_noise; then return 0; fi
            a='the connection was rejected'
            # One error may be a coincidence, and these attempts are quick.
            continue
            ;;
        1,*'No route to host' | 1,*unreachable | 1,*denied) a=${a##*: } ;;
        *) return 0 ;;
        esac
        [ "$attempt" -lt 2 ] || break
    done
    why="cannot connect to port $2 of $1 ($a)" is_blocked=1
}
