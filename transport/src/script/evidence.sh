# Prints the seconds since process $1 started.
# shellcheck disable=SC2046
age_of() (
    set -- $(sed 's/.*) //' "/proc/$1/stat")
    [ $# -ge 20 ] && read -r up _ </proc/uptime && echo $((${up%.*} - ${20} / 100))
)
# Prints the threads of process $1 whose state is one of the letters $2.
threads_in() { sed -nE "s/^([0-9]+) .*\) [$2] [^)]*\$/\1/p" "/proc/$1"/task/*/stat; }
# Prints what keeps process $1 from running. Any thread waits for I/O now and then, so one counts
# as blocked only if it has not been scheduled for a second.
condition_of() (
    v1=/sys/fs/cgroup/freezer$(sed -n 's/^[0-9]*:freezer://p' "/proc/$1/cgroup")/freezer.state
    v2=/sys/fs/cgroup$(sed -n 's/^0:://p' "/proc/$1/cgroup")/cgroup.events
    if grep -qsxE 'FROZEN|frozen 1' "$v1" "$v2"; then echo frozen && exit; fi
    if [ "$(threads_in "$1" Tt)" ]; then echo suspended && exit; fi
    waiting() { for t in $(threads_in "$1" D); do grep -H ^voluntary "/proc/$1/task/$t/status"; done; }
    before=$(waiting "$1")
    if [ -n "$before" ] && sleep 1 && waiting "$1" | grep -qxF "$before"; then echo blocked && exit; fi
    echo running
)
# Prints the limit of open files of process $1, and how many connections it has with each address,
# if it is within 150 of that limit. etcd accepts no client beyond that (`reservedInternalFDNum` in
# server/embed/etcd.go).
open_files() {
    limit=$(sed -n 's/^Max open files *\([0-9][0-9]*\).*/\1/p' "/proc/$1/limits")
    [ -n "$limit" ] && [ $(($(ls -U "/proc/$1/fd" | wc -l) + 150)) -ge "$limit" ] || return 0
    echo "file_limit $limit"
    ss -Htnp state connected | grep -F "pid=$1," | sed -E 's/^([^ ]+ +){4}([^ ]+):[0-9]+ .*/\2/' |
        sort | uniq -c | keyed connections
}
# Prints the last lines of a log that may be about a problem, each after the key $1. The kubelet of
# a worker without a directory for static pods says so all the time, which would crowd out the rest.
problems() {
    grep -avE ' I \| | INFO: |^\{"level":"(info|debug)"|^([^ {]+\(.*|[[:space:]].*|goroutine .*|created by .*)?$' |
        grep -avF '"Unable to read config path" err="path does not exist, ignoring"' |
        tail -n 60 | shortened | sed "s/^/$1 /"
}
# Prints the log of invocation $2 of unit $1. Passes the other arguments to journalctl.
invocation_log() (
    # systemd logs a failure to execute a command as root or as the unit's user. Any user could
    # log an INVOCATION_ID.
    uid=$(id -u -- "$(systemctl show --value -p User -- "$1")")
    id=$2
    shift 2
    read_log() { journalctl -o cat --no-pager -r -n 3000 "$@" | tac; }
    read_log "$@" "_SYSTEMD_INVOCATION_ID=$id" + \
        "INVOCATION_ID=$id" MESSAGE_ID=641257651c1b4ec9a8624d7a40a9e1e7 _UID=0 "_UID=${uid:-0}"
    # etcd 3.4 logs the severity as a journal priority. This adds the marker of its text format.
    read_log "$@" "_SYSTEMD_INVOCATION_ID=$id" PRIORITY=3 PRIORITY=4 | sed 's/^/0 W | /'
    read_log "$@" "_SYSTEMD_INVOCATION_ID=$id" PRIORITY=2 | sed 's/^/0 C | /'
)
# Reports a kill by the kernel around the Unix time $1. With cgroup v1, systemd does not notice it.
oom_kill() {
    journalctl -k -o cat --since "@$(($1 - 10))" --until "@$(($1 + 2))" |
        grep -q "Killed process [0-9]* ($executable)" && echo 'reason OOMKilled'
}
# The message IDs are those of systemd's sd-messages.h. Only systemd itself has _PID=1.
runs_of_unit() {
    failed=MESSAGE_ID=d9b373ed55a64feb8242e02dbe79a49c
    succeeded=MESSAGE_ID=7ad2d189f7e94e70a38c781354912448
    exited=MESSAGE_ID=98e322203f7a4ed290d09fe03c09fe15
    field() { printf '%s\n' "$record" | sed -n "s/^$1=//p"; }
    record=$(journalctl -b -r -n 1 -o export _PID=1 "UNIT=$1" $failed $succeeded)
    ended=$(field INVOCATION_ID) time=$(field __REALTIME_TIMESTAMP)
    if [ -n "$ended" ]; then
        echo "ended $((now - time / 1000000))"
        echo "result $(field UNIT_RESULT)"
        record=$(journalctl -b -r -n 1 -o export _PID=1 "INVOCATION_ID=$ended" $exited)
        echo "command $(field COMMAND)"
        case $(field EXIT_CODE) in
        exited) echo "status $(field EXIT_STATUS)" ;;
        killed | dumped) echo "signal $(field EXIT_STATUS)" && oom_kill $((time / 1000000)) ;;
        esac
        invocation_log "$1" "$ended" | problems last
    fi
    [ "$(journalctl -b -o cat --since -600s _PID=1 "UNIT=$1" $failed | wc -l)" -lt 2 ] || echo 'looping yes'
    current=$(systemctl show --value -p InvocationID -- "$1")
    if [ -n "$current" ] && [ "$current" != "$ended" ]; then
        invocation_log "$1" "$current" --since -120s | problems log
    fi
}
# Prints the Unix time at which container $1 ended, its exit code, and the runtime's reason. Prints
# nothing while it runs. containerd's own record is read first, because many hosts lack crictl.
# shellcheck disable=SC2046
container_exit() {
    record=/var/lib/containerd/io.containerd.grpc.v1.cri/containers/$1/status
    if [ -f "$record" ]; then
        sed -nE 's/.*"FinishedAt":([0-9]+)[0-9]{9},"ExitCode":([0-9]+),"Reason":"([A-Za-z]*)".*/\1 \2 \3/p' "$record"
    elif tool=$(command -v crictl) && resolve "$tool" >/dev/null; then
        format='{{.status.state}} {{.status.finishedAt}} {{.status.exitCode}} {{.status.reason}}'
        set -- $(timeout 3 crictl inspect -o go-template --template "$format" "$1")
        [ "$1" != CONTAINER_EXITED ] || echo "$(date -d "$2" +%s) $3 $4"
    fi
}
# The kubelet keeps the last container that has ended, beside the one that runs.
# shellcheck disable=SC2045,SC2046
runs_of_pod() {
    unit=$1 pod=$2 node=$(uname -n | tr A-Z a-z) started= newest=
    for link in $(ls -t /var/log/containers/"$pod-$node"_kube-system_*.log /var/log/containers/"$pod"_kube-system_*.log); do
        [ -f "$link" ] && file=$(readlink -- "$link") || continue
        # Each manifest has its own directory. The errors of an earlier one no longer apply.
        newest=${newest:-${file%/*}}
        [ "${file%/*}" = "$newest" ] || break
        id=${link##*-} started=${started:-$(stat -c %Y -- "$link")}
        id=${id%.log}
        set -- $(container_exit "$id")
        if [ $# = 0 ]; then
            # Each line begins with the local time, so sorting puts the older ones before $since.
            since=$(date -d @$((now - 120)) +%FT%T)
            { echo "$since"; tail -n 3000 -- "$link"; } | sort | sed "0,/^$since\$/d" | cut -d ' ' -f 4- | problems log
            continue
        fi
        printf 'ended %s\nreason %s\n' $((now - $1)) "$3"
        if [ "$2" -gt 128 ] && [ "$2" -le 192 ]; then echo "signal $(($2 - 128))" && oom_kill "$1"; else echo "status $2"; fi
        # At its default verbosity, the kubelet does not log that it stops a container. containerd
        # records no reason if it learns of the exit before the OOM event.
        journalctl -o cat -u containerd -u crio --since "@$(($1 - 120))" --until "@$(($1 + 2))" | grep -F "$id" |
            sed -nE 's/.*(StopContainer for|Stopping container:) .*/stopped yes/p; s/.*TaskOOM.*/reason OOMKilled/p'
        tail -n 3000 -- "$link" | cut -d ' ' -f 4- | problems last
        break
    done
    of_pod="[/\"]$pod(-$node)?[\"_]"
    # The directory of the logs ends in the pod's UID, and the container's name.
    uid=${newest##*_}
    [ -n "$uid" ] && journalctl -o cat --no-pager -r -n 3000 -u "$unit" --since -600s |
        grep -aE "^E[0-9]{4} .*$of_pod" | grep -F "${uid%/*}" | grep -q CrashLoopBackOff && echo 'looping yes'
    # What the kubelet logged before the last container started did not keep that one from running.
    since=$((${started:-0} > now - 600 ? ${started:-0} : now - 600))
    {
        journalctl -o cat --no-pager -r -n 3000 -u "$unit" --since "@$since" | tac |
            grep -aE "^[EI][0-9]{4} [^\"]*\"(Error syncing pod|Probe failed|Failed to admit pod).*$of_pod" | grep -av BackOff
        # The kubelet repeats these for as long as they apply.
        journalctl -o cat --no-pager -u "$unit" --since -25s |
            grep -aE "^E[0-9]{4} [^\"]*\"(Could not process manifest file.*/$pod\.yaml|Skipping pod synchronization.*(down|PLEG is not healthy: pleg was))"
        # Its own failures matter unless it has stayed up since.
        if [ "$(age_of "$(systemctl show --value -p MainPID -- "$unit")" || echo 0)" -lt 10 ]; then
            journalctl -o cat --no-pager -u "$unit" --since -25s | grep -aE '^F[0-9]{4} |^Error: |^E[0-9]{4} .*"command failed"'
        fi
    } | tail -n 1 | problems kubelet
}
# Prints the current and the last run of unit $2, or of its static pod $3. Its process is named $4,
# and locks $5 unless that is empty.
runs() {
    printf 'v %s ' "$1"
    (
        now=$(date +%s) executable=$(printf %.15s "$4")
        if [ -n "$5" ]; then pid=$(holders "$1" "$5"); else pid=$(host_processes "$4"); fi
        pid=${pid##*[ /]}
        if [ -n "$pid" ] && age=$(age_of "$pid"); then
            echo "process $(condition_of "$pid") $age"
            open_files "$pid"
        fi
        echo "unit $(systemctl show --value -p ActiveState -- "$2")"
        if [ -n "$3" ]; then runs_of_pod "$2" "$3"; else runs_of_unit "$2"; fi
    ) 2>/dev/null </dev/null | base64 -w 0
    printf '\n'
}
# Opens a connection to each pair of a host and a port after $1, all at once. Prints for each its
# position, the exit status and the error.
connections() {
    printf 'v %s ' "$1"
    shift
    (
        n=0
        while [ $# -ge 2 ]; do
            {
                error=$(timeout $((3 * SCALE)) bash --norc -c ': <>"/dev/tcp/$0/$1"' "$1" "$2" 2>&1)
                status=$? error=${error%%"$NL"*}
                echo "$n $status ${error##*: }"
            } &
            n=$((n + 1))
            shift 2
        done
        wait
    ) 2>/dev/null </dev/null | base64 -w 0
    printf '\n'
}
# Sends the request $3 to the proxy at host $1 and port $2, and prints the first line of its
# response. The request may have a password, so it is no argument of a process.
tunnel() {
    printf %s "$3" | timeout $((5 * SCALE)) bash --norc -c \
        'exec 3<>"/dev/tcp/$0/$1" && cat >&3 && read -r -n 200 line <&3 && echo "$line"' "$1" "$2"
}
# Prints the states of the firewall managers, and the rules for local traffic. kube-proxy can have
# megabytes of others.
firewalls() {
    systemctl is-active firewalld | keyed firewalld
    ufw status | keyed ufw
    for tool in iptables ip6tables; do
        { "$tool" -w 2 -S INPUT; "$tool" -w 2 -S OUTPUT; } | keyed "$tool"
    done
    nft list ruleset | grep -wE 'table|chain|hook|drop|reject' | keyed nft
}
