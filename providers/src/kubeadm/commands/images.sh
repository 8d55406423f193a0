# $1 is kubeadm, $2 its configuration, and the rest are the names of the images that the node needs.
kubeadm=$1 config=$2
shift 2
images=$("$kubeadm" config images list --config "$config") || exit

has() {
    ctr --namespace=k8s.io images list --quiet 2>/dev/null | grep -qxF "$1" ||
        crictl inspecti "$1" >/dev/null 2>&1
}

find_missing() {
    missing=
    for name; do
        for image in $images; do
            case $image in */"$name":*) has "$image" || missing="$missing $image" ;; esac
        done
    done
}

# kubeadm asks the registry even for an image that is there, and preloaded ones may have none.
find_missing "$@"
[ -z "$missing" ] && exit
log=$("$kubeadm" config images pull --config "$config" 2>&1) && exit
find_missing "$@"
[ -z "$missing" ] && exit
printf '%s\n' "$log" | grep -v 'Pulled\|stack trace' | tail -n 3
echo "These images are not on the node, and cannot be pulled:$missing"
echo "No program was restarted. Add them to the registry, or load them into the runtime."
exit 1
