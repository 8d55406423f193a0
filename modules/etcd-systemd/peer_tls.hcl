# An optional second certificate for peer traffic, and an optional second CA that issues it.
locals {
  has_peer_files       = var.peer_ca_file != null || var.peer_cert_file != null || anytrue([for paths in var.member_certificates : paths.peer_cert_file != null || paths.peer_key_file != null])
  peer_cert_file       = coalesce(var.peer_cert_file, "/etc/etcd/peer.crt")
  peer_key_file        = coalesce(var.peer_key_file, "/etc/etcd/peer.key")
  peer_ca_certificates = "%{for name in local.peer_cas}${trimsuffix(pki_ca.this[name].certificate_pem, "\n")}\n%{endfor}"

  peer_files = {
    for name in keys(var.members) : name => {
      cert_file = coalesce(try(var.member_certificates[name].peer_cert_file, null), local.peer_cert_file)
      key_file  = coalesce(try(var.member_certificates[name].peer_key_file, null), local.peer_key_file)
    } if local.has_peer_files
  }

  # An adopted server certificate may not allow client authentication. A peer certificate must.
  query_with_peer_cert = local.has_peer_files && var.peer_ca_file == null
}

resource "host_file" "trusted_peer_cas" {
  for_each = { for name in keys(var.members) : name => var.peer_ca_file if var.peer_ca_file != null }

  host                 = local.hosts[each.key]
  path                 = each.value
  content              = local.peer_ca_certificates
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "pki_certificate" "member_peer" {
  for_each = local.peer_files

  host                 = local.hosts[each.key]
  ca                   = pki_ca.this[concat(local.peer_cas, var.certificate_authorities)[0]]
  profile              = "custom"
  common_name          = each.key
  sans                 = local.sans[each.key]
  algorithm            = var.key_algorithm
  validity_hours       = var.certificate_validity_hours
  renew_before_hours   = var.renew_before_hours
  cert_path            = each.value.cert_file
  key_path             = each.value.key_file
  owner                = local.user
  group                = local.user
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null

  depends_on = [host_system_user.etcd]
}
