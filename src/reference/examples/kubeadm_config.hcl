resource "kubeadm_config" "infra0" {
  host    = data.host.infra0
  name    = "infra0"
  address = "10.0.0.6"
  cluster = { infra0 = "10.0.0.6" }
}

# Import by the path of the file.
import {
  to = kubeadm_config.infra0
  id = "/etc/kubernetes/kubeadmcfg.yaml"
}
