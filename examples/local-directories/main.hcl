# The files of a three-member etcd cluster, which need no hosts.
# `quorate apply` writes the files of each member to a directory under hosts/.

module "etcd" {
  source             = "builtin:etcd-static-pod"
  etcd_version       = "3.6.17"
  kubernetes_version = "1.34"
  transport          = "directory"
  root_dir           = "hosts"

  members = {
    infra0 = "10.0.0.6"
    infra1 = "10.0.0.7"
    infra2 = "10.0.0.8"
  }
}

output "endpoints" {
  value = module.etcd.endpoints
}
