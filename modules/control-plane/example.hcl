module "etcd" {
  source             = "builtin:etcd-static-pod"
  etcd_version       = "3.6.17"
  kubernetes_version = "1.34"
  transport          = "directory"
  members            = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
}

data "host" "master0" {
  name = "master0"
  root = "hosts/master0"
}

module "kubernetes" {
  source                 = "builtin:control-plane"
  etcd                   = module.etcd
  nodes                  = { master0 = "10.0.0.11" }
  hosts                  = { master0 = data.host.master0 }
  control_plane_endpoint = "10.0.0.100:6443"
}
