locals {
  ca              = pki_ca.this[var.certificate_authorities[0]]
  ca_certificates = "%{for name in var.certificate_authorities}${trimsuffix(pki_ca.this[name].certificate_pem, "\n")}\n%{endfor}"
}

resource "pki_ca" "this" {
  for_each = toset(concat(var.certificate_authorities, local.peer_cas))

  common_name     = each.key
  algorithm       = var.key_algorithm
  validity_hours  = var.ca_validity_hours
  certificate_pem = each.key == var.adopted_ca ? var.ca_certificate_pem : each.key == local.adopted_peer_ca.name ? local.adopted_peer_ca.certificate_pem : null
  chain_pem       = each.key == var.adopted_ca ? var.ca_chain_pem : each.key == local.adopted_peer_ca.name ? local.adopted_peer_ca.chain_pem : null
  private_key_pem = each.key == var.adopted_ca ? var.ca_private_key_pem : each.key == local.adopted_peer_ca.name ? local.adopted_peer_ca.private_key_pem : null
  sign_command    = each.key == var.adopted_ca ? var.ca_sign_command : each.key == local.adopted_peer_ca.name ? local.adopted_peer_ca.sign_command : null
  labels          = local.restricts_new_clusters && var.restrict_peers != false && length(var.keep_existing_config) == 0 ? { restrict_peers = "true" } : null

  # A CA keeps its key. A new algorithm takes effect at the next CA rotation.
  lifecycle {
    ignore_changes = [algorithm, labels]
  }
}

# The CAs record whether the cluster was created with a restricted peer port, so that other clusters
# do not get it by default. Certificates keep the name when the restriction is turned off.
#
# A label is used because a module cannot see its state. An existing systemd cluster therefore
# becomes restricted in the last step of a CA rotation, unless it sets `restrict_peers = false`, as
# `adopt` does.
#
# Peers are recognized by one fixed name. A list of member names would restart every member on each
# membership change, and application certificates often contain `localhost`.
locals {
  has_peer_flags = anytrue([for flag in flatten([for flags in concat([var.extra_args], values(var.member_extra_args)) : keys(flags)]) : can(regex("^peer-(cert|client|key|trusted)", flag))])
  labeled_cas    = local.restricts_new_clusters ? [for ca in pki_ca.this : try(ca.labels.restrict_peers, "") == "true"] : [false]
  restrict_peers = coalesce(var.restrict_peers, alltrue(local.labeled_cas) && !local.has_peer_flags)
  peer_names     = local.restrict_peers || anytrue(local.labeled_cas) ? ["peer.etcd.invalid"] : []
  peer_flags     = { for name in local.peer_names : "peer-cert-allowed-hostname" => name if local.restrict_peers }
}

# etcd rejects every connection while this file is missing, so the members depend on it.
resource "pki_crl" "this" {
  for_each = { for name, address in var.members : name => address if local.has_crl }

  host              = local.hosts[each.key]
  path              = local.crl_file
  revoked_serials   = var.revoked_serials
  revoke_on_removal = var.revoke_on_removal ? true : null
}

locals {
  revoked_serials = length(var.revoked_serials) == 0 ? null : sort(var.revoked_serials)
  has_crl         = var.revoke_on_removal || local.revoked_serials != null
  crl_file        = "${dirname(local.ca_file)}/revoked.crl"
  crl_flags       = { for flag in ["client-crl-file", "peer-crl-file"] : flag => local.crl_file if local.has_crl }
}
