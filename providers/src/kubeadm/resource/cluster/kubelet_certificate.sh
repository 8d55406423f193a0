# Replaces the client certificate of the kubelet of node $2 with one that lasts $3. $1 is kubeadm's
# configuration. A kubelet that does not rotate its certificate has no such file, and is left alone.
set -eu
current=$(readlink -e /var/lib/kubelet/pki/kubelet-client-current.pem) || exit 0
kubeconfig=$(kubeadm kubeconfig user --config "$1" --org system:nodes \
    --client-name "system:node:$2" --validity-period "$3")
umask 077
for part in certificate key; do
    printf '%s\n' "$kubeconfig" | sed -n "s/^ *client-$part-data: //p" | base64 -d
done > "$current.new"
grep -q 'PRIVATE KEY' "$current.new"
sync "$current.new"
mv "$current.new" "$current"
