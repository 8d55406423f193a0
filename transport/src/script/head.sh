LC_ALL=C
# Quorate's kubeadm must precede a package's, also where sudo's secure_path omits its directory.
case :$PATH: in *:/usr/local/bin:*) ;; *) PATH=/usr/local/bin:$PATH ;; esac
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin
export LC_ALL PATH
NL='
'
