data "host" "member" {
  for_each = { for name, address in local.host_addresses : name => address if !contains(keys(var.hosts), name) }

  name      = each.key
  transport = var.transport
  address   = var.transport == "directory" ? null : each.value
  user      = var.host_user
  root      = var.transport == "directory" ? "${var.root_dir}/${each.key}" : null
}

locals {
  # The entries of `members` in their long form.
  # A member keeps an IP address beside its DNS name, because etcd listens only on addresses and the
  # firewall needs them. Resolving names while planning would let a host or a DNS change decide what
  # a certificate contains.
  members = { for name, member in var.members : name => {
    address       = try(member.address, member)
    peer_address  = try(member.peer_address, null)
    dns_name      = try(member.dns_name, null)
    peer_dns_name = try(member.peer_dns_name, null)
    learner       = try(member.learner, null) == true ? true : null
  } }
  addresses   = { for name, member in local.members : name => member.address }
  voters      = { for name, member in local.members : name => coalesce(member.peer_dns_name, member.peer_address, member.dns_name, member.address) if member.learner == null }
  member_sans = { for name, member in local.members : name => concat(compact([member.peer_address, member.dns_name, member.peer_dns_name]), lookup(var.member_sans, name, [])) }

  host_addresses = merge(var.control_planes, local.addresses)
  hosts          = merge(data.host.member, var.hosts)
  data_dir       = coalesce(var.data_dir, "/var/lib/${local.name}")
  snapshot_dir   = coalesce(try(var.snapshots.directory, null), "/var/backups/${local.name}")
  snapshots      = var.snapshots == null ? null : { directory = local.snapshot_dir, unit = "${local.name}-snapshot" }
}
