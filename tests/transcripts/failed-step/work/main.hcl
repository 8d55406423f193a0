# The key cannot be written, so progress must not show the certificate's step, which is sent to the
# host in the same batch.
data "host" "a" {
  root = "hosts/a"
}

resource "host_file" "obstacle" {
  host    = data.host.a
  path    = "/keys"
  content = "not a directory"
}

resource "pki_ca" "ca" {
  algorithm  = "ECDSA-P256"
  depends_on = [host_file.obstacle]
}

resource "pki_certificate" "client" {
  host        = data.host.a
  ca          = pki_ca.ca
  algorithm   = "ECDSA-P256"
  profile     = "custom"
  common_name = "client"
  uses        = ["client"]
  cert_path   = "/client.crt"
  key_path    = "/keys/client.key"
}
