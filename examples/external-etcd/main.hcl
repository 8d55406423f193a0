# A kubeadm cluster after the migration from stacked to external etcd.
# See docs/self-managed-kubernetes.md for the procedure.

module "etcd" {
  source    = "builtin:etcd-static-pod"
  host_user = "root"

  etcd_version = "3.6.17"

  members = {
    etcd1 = "10.0.0.21"
    etcd2 = "10.0.0.22"
    etcd3 = "10.0.0.23"
  }

  # Quorate updates these API servers when the members change.
  control_planes = {
    master0 = "10.0.0.11"
    master1 = "10.0.0.12"
  }
}

output "endpoints" {
  value = module.etcd.endpoints
}
