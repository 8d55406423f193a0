resource "pki_ca" "etcd" {
  common_name = "etcd-ca"
}

# To use an existing CA, provide its certificate and import it by common name.
resource "pki_ca" "existing" {
  common_name     = "existing-ca"
  certificate_pem = file("existing-ca.crt")
}

import {
  to = pki_ca.existing
  id = "existing-ca"
}
