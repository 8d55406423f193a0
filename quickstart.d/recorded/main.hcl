# The cluster of state.json, which quickstart.d/record has created and removed. Do not copy quorate.lock: it
# has the checksums of the lab's builds, not those of the official releases.

module "etcd" {
  source       = "builtin:etcd-systemd"
  members      = { infra0 = "10.77.0.10", infra1 = "10.77.0.11", infra2 = "10.77.0.12" }
  user         = "root"
  etcd_version = "3.6.17"
  etcd_mirror  = "../mirror"
  extra_args   = { auto-compaction-retention = "8h" }
  snapshots    = { schedule = "daily", keep = 7 }

  # So that the plan of the upgrade does not also renew the certificates next year.
  ca_validity_hours          = 30 * 8760
  certificate_validity_hours = 20 * 8760
}
