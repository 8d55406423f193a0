# Settings shared by all clusters. A change to this file is planned for every cluster.

variable "members" {
  type        = map(string)
  description = "The IP address of each member, keyed by member name."
}

variable "extra_args" {
  type        = map(string)
  default     = {}
  description = "Additional etcd flags, without the leading dashes."
}

module "etcd" {
  source             = "builtin:etcd-static-pod"
  etcd_version       = "3.6.17"
  kubernetes_version = "1.34"
  host_user          = "root"
  members            = var.members
  extra_args         = var.extra_args
  snapshots          = { schedule = "daily" }
}

output "endpoints" {
  value       = module.etcd.endpoints
  description = "The client URLs of all members."
}
