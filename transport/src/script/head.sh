LC_ALL=C
# Quorate's kubeadm must precede a package's, also where sudo's secure_path omits its directory.
case :$PATH: in *:/usr/local/bin:*) ;; *) PATH=/usr/local/bin:$PATH ;; esac
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin
export LC_ALL PATH
NL='
'
# kubeadm copies every such variable into the static pods, and its own requests would use the proxy.
without_proxy() {
    for name in $(env | sed -n 's/^\([A-Za-z_]*_[Pp][Rr][Oo][Xx][Yy]\)=.*/\1/p'); do unset "$name"; done
}
uses_dnf() { ! command -v apt-get >/dev/null && command -v dnf >/dev/null; }
