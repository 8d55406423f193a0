locals {
  clusters = { a = "10.0.0.6", b = "10.0.0.7" }
}

module "etcd" {
  source     = "builtin:etcd-static-pod"
  for_each   = local.clusters
  members    = { infra0 = each.value }
  extra_args = { heartbeat-interval = "fast" }
}
