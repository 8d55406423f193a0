# Gives the kubelet the pair $1.crt and $1.key, unless somebody else has given it a certificate.
cd /var/lib/kubelet/pki || exit
# A kubelet signs its own certificate with a CA that it names HOSTNAME-ca@TIME.
is_self_signed() {
    sed '/^-----END/q' kubelet.crt | grep -v '^-----' | base64 -d | grep -aq -e '-ca@[0-9]'
}
if [ ! -s kubelet.crt ] || is_self_signed; then
    # The certificate goes last, so that an interrupted attempt is repeated.
    mv -f "$1.key" kubelet.key && mv -f "$1.crt" kubelet.crt
else
    rm -f "$1.key" "$1.crt"
fi
