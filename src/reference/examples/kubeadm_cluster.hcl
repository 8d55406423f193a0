# The "builtin:control-plane" module creates this resource and everything that kubeadm needs.
resource "kubeadm_cluster" "this" {
  nodes                  = { cp0 = { host = data.host.infra0, address = "10.0.0.11" } }
  endpoints              = ["https://10.0.0.6:2379"]
  control_plane_endpoint = "10.0.0.100:6443"
}
