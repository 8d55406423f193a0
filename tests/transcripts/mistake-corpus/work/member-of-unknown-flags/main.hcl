variable "quota" {
  type = string
}

module "etcd" {
  source     = "builtin:etcd-systemd"
  members    = { infra0 = "10.0.0.6", infra1 = "10.0.0.6" }
  extra_args = { quota-backend-bytes = var.quota }
}
