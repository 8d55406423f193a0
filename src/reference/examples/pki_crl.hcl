# A list for the flags client-crl-file and peer-crl-file. The members must depend on it.
resource "pki_crl" "etcd" {
  host            = data.host.infra0
  path            = "/etc/etcd/revoked.crl"
  revoked_serials = ["3f9c1a7be0d24c55"]
}

# Import by path. The next apply replaces the content.
import {
  to = pki_crl.etcd
  id = "/etc/etcd/revoked.crl"
}
