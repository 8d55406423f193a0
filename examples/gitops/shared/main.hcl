# Settings shared by all clusters. A change to this file is planned for every cluster.

variable "members" {
  type        = any
  description = "The members by name, each as an IP address or as an object of the etcd module."
}

variable "extra_args" {
  type        = map(string)
  default     = {}
  description = "Additional etcd flags, without the leading dashes."
}

# These are the settings that "quorate init" writes. etcd runs as its own user, and its peer port
# accepts only members.
module "etcd" {
  source       = "builtin:etcd-systemd"
  etcd_version = "3.6.17"
  host_user    = "root"
  members      = var.members

  # Discards history after 8 hours. Remove this flag if Kubernetes uses the clusters.
  extra_args = merge({ auto-compaction-retention = "8h" }, var.extra_args)

  # Daily snapshots on each host. Add `s3` to upload them to a bucket.
  snapshots = { schedule = "daily", keep = 7 }

  # Certificates last ten years, like their CA. Those of a removed machine are revoked.
  certificate_validity_hours = 87600
  revoke_on_removal          = true
}

output "endpoints" {
  value       = module.etcd.endpoints
  description = "The client URLs of all members."
}
