variable "extra_args" {
  type = map(string)
}

module "etcd" {
  source     = "builtin:etcd-static-pod"
  members    = { infra0 = "10.0.0.6" }
  extra_args = var.extra_args
}
