# The "builtin:control-plane" module creates one of these for each node.
resource "kubeadm_node" "cp0" {
  host                   = data.host.infra0
  node_name              = "cp0"
  address                = "10.0.0.11"
  endpoints              = ["https://10.0.0.6:2379"]
  control_plane_endpoint = "10.0.0.100:6443"
  kubelet_configuration  = yamlencode({ maxPods = 200 })
}
