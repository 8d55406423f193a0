# Lets the programs of Kubernetes $version check their settings. trial.rs appends the calls.
umask 077
work=$(mktemp -d /run/quorate.trial.XXXXXX) || exit 1
images() { ctr --namespace=k8s.io images "$@" >/dev/null 2>&1; }
trap 'images unmount --rm "$work/image"; rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' HUP INT TERM PIPE

# Fails with the error of program $1, without the usage text or the stack trace around it.
reject() {
    echo "$1 $version rejects its settings:"
    { grep -m 1 -E '^(Error|error|panic): |"command failed"' "$work/log" || tail -n 3 "$work/log"; } |
        cut -c 1-400
    echo "No program was restarted. Correct the setting, and apply again."
    exit 1
}

# Checks the configuration $1.
check_kubeadm() {
    printf %s "$1" >"$work/kubeadm.yaml" || exit 1
    "$staged/kubeadm" config validate --config "$work/kubeadm.yaml" >"$work/log" 2>&1 ||
        reject kubeadm
}

# The kubelet has no dry run. It creates its lock file once its settings are valid, and then exits
# for lack of a kubeconfig, before it touches the runtime, the cgroups or a port.
# (kubernetes, cmd/kubelet/app/server.go: `run`)
kubelet_accepts() {
    "$staged/kubelet" "$@" --lock-file="$work/lock" --root-dir="$work/root" \
        --cert-dir="$work/pki" --bootstrap-kubeconfig= --kubeconfig="$work/none" \
        --container-runtime-endpoint="unix://$work/none"
    [ -e "$work/lock" ]
}

# Checks the configuration $1 with the flags of the running kubelet.
check_kubelet() {
    printf %s "$1" >"$work/kubelet.yaml" || exit 1
    pid=$(systemctl show -p MainPID --value kubelet.service)
    tr '\0' '\n' 2>/dev/null <"/proc/$pid/cmdline" | tail -n +2 >"$work/flags"
    set --
    while IFS= read -r flag; do
        case $flag in
        # kubeadm has set this flag, and removes it during the upgrade to a kubelet that lacks it.
        --pod-infra-container-image=*) ;;
        *) set -- "$@" "$flag" ;;
        esac
    done <"$work/flags"
    kubelet_accepts "$@" --config="$work/kubelet.yaml" >"$work/log" 2>&1 && return
    # A kubelet that also fails without any setting cannot be checked in this way.
    if kubelet_accepts >/dev/null 2>&1; then reject kubelet; fi
}

# Checks the flags that follow the name $1 and the image $2 of a component. It parses its flags and
# feature gates before it prints its version. Without containerd, nothing is checked.
check_component() {
    name=$1 image=$2
    shift 2
    mkdir -p "$work/image" && images mount "$image" "$work/image" || return 0
    accepts() { chroot "$work/image" "/usr/local/bin/$name" --version "$@"; }
    if ! accepts "$@" >"$work/log" 2>&1 && accepts >/dev/null 2>&1; then reject "$name"; fi
    images unmount --rm "$work/image" || :
}
