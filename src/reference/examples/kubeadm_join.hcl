data "host" "worker0" {
  address = "10.0.0.9"
}

resource "kubeadm_join" "worker0" {
  host      = data.host.worker0
  node_name = "worker0"
  cluster   = kubeadm_cluster.this
}

# Import by node name.
import {
  to = kubeadm_join.worker0
  id = "worker0"
}
