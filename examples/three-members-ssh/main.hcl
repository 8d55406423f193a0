module "etcd" {
  source    = "builtin:etcd-static-pod"
  host_user = "root"
  members   = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }

  etcd_version = "3.6.17"
}

output "endpoints" {
  value = module.etcd.endpoints
}
