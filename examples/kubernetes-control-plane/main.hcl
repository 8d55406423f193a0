# A Kubernetes cluster with an external etcd cluster of three static pods.

module "etcd" {
  source    = "builtin:etcd-static-pod"
  host_user = "root"
  members   = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }

  etcd_version = "3.6.17"
}

module "kubernetes" {
  source                 = "builtin:control-plane"
  etcd                   = module.etcd
  host_user              = "root"
  nodes                  = { cp0 = "10.0.0.10", cp1 = "10.0.0.11" }
  workers                = { worker0 = "10.0.0.20" }
  control_plane_endpoint = "10.0.0.9:6443" # the API servers' load balancer
}
