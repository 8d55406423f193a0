module "etcd" {
  source  = "builtin:etcd-static-pod"
  members = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra_2 = "10.0.0.8" }
}
