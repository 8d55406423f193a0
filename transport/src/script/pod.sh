# `PodSettings` assigns the variables in upper case that describe the kubelet and its runtime.

# Has the kubelet run `etcd --version` from image $3, as the static pod with manifest $2, until the
# command $4 succeeds or $1 seconds have passed. Prints the reason for a failure.
#
# The kubelet itself runs the pod, so its configuration, its credentials and the runtime's mirrors
# and proxy all apply. The pod is in the host's network because etcd's is, and needs no CNI plugin.
with_test_pod() (
    # The kubelet starts no pod until an earlier one of the same name has been cleaned up.
    started_at=$(date +%s)
    pod=quorate-test-$(date +%s%N)-$$
    manifest=$2 staged=${2%/*}/.${2##*/}
    trap remove_test_pod EXIT
    trap 'exit 1' HUP INT TERM PIPE
    case $3 in *[!A-Za-z0-9._:/@-]*) echo "$3 is not the name of an image." && exit 1 ;; esac
    # A node without a member has no image of etcd.
    case $3 in */kube-proxy:*) program=kube-proxy ;; */kube-scheduler:*) program=kube-scheduler ;; *) program=etcd ;; esac
    logs=${POD_LOGS_DIR:-/var/log/pods}/kube-system_$pod-
    # Whoever can write to this directory is root anyway, so links in it are no risk.
    rm -f -- "$manifest" && cat >"$staged" <<X && mv -fT -- "$staged" "$manifest" || exit
apiVersion: v1
kind: Pod
metadata: {name: $pod, namespace: kube-system}
spec:
  containers:
  - {name: test, image: "$3", imagePullPolicy: IfNotPresent, command: [$program, --version]}
  automountServiceAccountToken: false
  hostNetwork: true
  restartPolicy: OnFailure
  securityContext: {seccompProfile: {type: RuntimeDefault}}
  terminationGracePeriodSeconds: 1
X
    polls=0
    until "$4" "$3"; do
        sleep 0.1
        polls=$((polls + 1))
        [ $((polls % 20)) = 0 ] || continue
        errors=$(journalctl -u kubelet.service -o cat --no-pager --since "@$started_at" | grep -a "Error syncing pod.*$pod-")
        # The kubelet retries, so one error is not yet a failure.
        case $errors in *"$NL"*) explain_test_pod && exit 1 ;; esac
        waited=$(($(date +%s) - started_at))
        # The log directory precedes the sandbox and the pull. The kubelet rereads its manifests
        # every 20 s, and takes about as long to start.
        if [ "$waited" -gt $((60 * SCALE)) ] && ! ls -d -- "$logs"* >/dev/null 2>&1; then
            echo "The kubelet has ignored $manifest for $waited seconds. See \`journalctl -u kubelet\`."
            explain_test_pod && exit 1
        fi
        if [ "$waited" -gt $(($1 * SCALE)) ]; then
            echo "The pod has not run within $waited seconds."
            explain_test_pod && exit 1
        fi
    done
    remove_test_pod
    await_mirror_pod_deletion
) 2>&1 </dev/null 8>&-
# The script can outlive an interrupted run, so the manifest may be that of the next one.
remove_test_pod() {
    rm -f -- "$staged"
    ! grep -qsF -- "name: $pod," "$manifest" || rm -f -- "$manifest"
}
# Gives the kubelet of a Kubernetes node 30 seconds to delete the test pod from the API.
#
# The kubelet starts no pod while it waits for that request (kubernetes/kubernetes#139502). If the
# only member stopped first, the request would hang, and etcd would stay down for minutes. The
# kubelet sends it right after it has removed the pod's directory (HandlePodCleanups).
await_mirror_pod_deletion() {
    "$IS_NODE" || return 0
    set -- "$logs"*
    pod_dir=${KUBELET_ROOT_DIR:-/var/lib/kubelet}/pods/${1##*_}
    deadline=$(($(date +%s) + 30 * SCALE))
    while [ -d "$pod_dir" ] && [ "$(date +%s)" -lt "$deadline" ]; do sleep 0.2; done
    sleep 1
}
# Prints the pod's last output, and the kubelet's first error. Later ones only report a back-off.
explain_test_pod() {
    tail -q -n 2 -- "$logs"*/test/*.log 2>/dev/null | cut -d ' ' -f 4- | sed 's/^/The pod printed: /' | tail -n 2
    printf '%s\n' "${errors%%"$NL"*}" | sed -n 's/" pod=".*//; s/.* err="/The kubelet logged: /p' | tr -d '\\"'
}
# etcd checks the architecture before its flags. The member overrides that in its environment.
has_printed_version() {
    version_line='etcd Version|ETCD_UNSUPPORTED_ARCH|Kubernetes v'
    grep -qsE "$version_line" -- "$logs"*/test/*.log && return
    # cri-dockerd has a log file only if Docker's logging driver is json-file.
    [ -S /run/cri-dockerd.sock ] && [ $((polls % 10)) = 9 ] || return
    timeout $((10 * SCALE)) docker ps --all --quiet --filter "name=k8s_test_$pod-" 2>/dev/null |
        xargs -r -n 1 timeout $((10 * SCALE)) docker logs 2>&1 | grep -qE "$version_line"
}
# Succeeds if $images has image $1, whose registry may be implied.
has_image() {
    case $1 in *@*) set -- "@${1#*@}" ;; */*) ;; *) set -- "/$1" ;; esac
    case $images$NL in *"$1$NL"*) ;; *) return 1 ;; esac
}
list_images() { images=$(limited ctr --namespace=k8s.io images list --quiet 2>/dev/null); }
is_pulled() { [ $((polls % 10)) = 9 ] && list_images && has_image "$1"; }
test_pod() { e=$(with_test_pod "$1" "$2" "$3" has_printed_version) || fail x "$e"; }
# Pulls image $2 into containerd, and sets $e on failure. `ctr` pulls by itself, without containerd's
# mirrors and proxy, so it is the last resort. $3 is the file name of a test pod's manifest.
pull_into_containerd() {
    if ! "$IS_KUBELET_DOWN" && [ -d "$MANIFESTS_DIR" ]; then
        has_credentials=true
        e=$(with_test_pod "$1" "$MANIFESTS_DIR/$3" "$2" is_pulled)
        return
    fi
    hosts_dir=${HOSTS_DIR:-/etc/containerd/certs.d}
    pid=$(systemctl show --value -p MainPID containerd.service 2>/dev/null)
    proxies=$(grep -sziE '^(https?|no)_proxy=' "/proc/$pid/environ" | tr '\000' '\n')
    # A proxy's URL can have a password, so it must not be an argument.
    e=$(
        IFS=$NL
        set -f
        for proxy in $proxies; do export "${proxy?}"; done
        attempt "$1" ctr --namespace=k8s.io images pull --hosts-dir "$hosts_dir" "$2"
        printf %s "$e"
        exit "$r"
    ) && return
    if [ $? = 124 ]; then failure_kind=t; fi
    return 1
}
# Pulls image $2 as the kubelet does. crictl, docker and ctr lack the kubelet's credentials, so if
# the registry refuses them, or if the host has none of them, the pull is left to the kubelet.
pull_image() {
    failure_kind=x has_credentials=false
    if crictl info >/dev/null 2>&1; then
        crictl inspecti -- "$2" >/dev/null 2>&1 && return 0
        attempt "$1" crictl pull -- "$2" && return 0
    elif [ -S /run/cri-dockerd.sock ]; then
        docker image inspect -- "$2" >/dev/null 2>&1 && return 0
        attempt "$1" docker pull --quiet -- "$2" && return 0
    elif list_images; then
        has_image "$2" || pull_into_containerd "$@" && return 0
    else
        return 0
    fi
    # Each pattern has a space, so that it cannot match within the name or the digest of an image.
    "$has_credentials" || case "$e " in
    *' 40'[13][' ,:']* | *'nauthorized: '* | *'nauthorized '*) return 0 ;;
    *'denied: '* | *' denied'* | *'authorization '*) return 0 ;;
    esac
    fail "$failure_kind" "The image is not on the host and could not be fetched: $e"
}
# Prints the processes that have locked file $1. A single read of the list can skip a lock.
holders_of() {
    for pid in $(sed -nE 's/^[0-9]+: FLOCK .* ([0-9]+) [^ ]+:[^ ]+:[0-9]+ .*/\1/p' /proc/locks /proc/locks | sort -u); do
        if [ -n "$(find -L "/proc/$pid/fd" -maxdepth 1 -samefile "$1" 2>/dev/null)" ]; then echo "$pid"; fi
    done
}
# Terminates the process that has locked file $1, if the kubelet cannot. One that works is left to
# do it, because it would restart a container that exits before it has noticed the removal.
stop_orphan() {
    "$IS_KUBELET_DOWN" || return 0
    for pid in $(holders_of "$1"); do kill "$pid"; done
    return 0
}
# Terminates the process that has locked file $2, if it is older than file $1. Until it has exited,
# it would answer the health check of its successor.
stop_older_than() {
    for pid in $(holders_of "$2"); do
        written_since "/proc/$pid" "$1" 2>/dev/null && kill "$pid" 2>/dev/null || continue
        timeout $((30 * SCALE)) tail --pid="$pid" -s 0.1 -f /dev/null ||
            { fail x "The previous etcd process ($pid) has not exited." || return; }
    done
    return 0
}
