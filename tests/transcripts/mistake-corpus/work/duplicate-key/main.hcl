module "etcd" {
  source = "builtin:etcd-systemd"

  members = {
    a = "10.0.0.6"
    a = "10.0.0.7"
  }
}
