resource "kubernetes_key_rotation" "this" {
  cluster = kubeadm_cluster.this
  nodes   = { cp0 = data.host.infra0 }
}
