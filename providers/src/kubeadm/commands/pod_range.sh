# Renews Flannel's state on a node, if that is for another pod range than the node $1 has now.
env=/run/flannel/subnet.env
[ -e "$env" ] && command -v kubectl >/dev/null || exit 0
for _ in $(seq 30); do
    ranges=$(kubectl --kubeconfig /etc/kubernetes/kubelet.conf --request-timeout=5s \
        get "node/$1" -o 'jsonpath={.spec.podCIDRs[*]}')
    [ -z "$ranges" ] || break
    sleep 1
done
[ -n "$ranges" ] || exit 0

# The bridge has the first address of the range. It outlives the file, which flanneld rewrites.
gateways="$(sed -n 's/^FLANNEL_SUBNET=//p' "$env") $(ip -4 -o address show dev cni0 2>/dev/null | awk '{ print $4 }')"
is_stale=
for gateway in $gateways; do
    address=${gateway%/*}
    range=${address%.*}.$((${address##*.} - 1))/${gateway#*/}
    case " $ranges " in *" $range "*) ;; *) is_stale=1 ;; esac
done
[ -n "$is_stale" ] || exit 0

# Without the file, no pod gets an address until the next flanneld has written it. Pods on the
# host's network, such as an etcd member, have no namespace here. The kubelet starts the others again.
rm -f "$env"
for pid in $(pidof flanneld); do kill "$pid"; done
for namespace in /run/netns/cni-*; do
    [ ! -e "$namespace" ] || ip netns pids "${namespace##*/}" | xargs -r kill -KILL
done
ip link delete cni0 2>/dev/null
exit 0
