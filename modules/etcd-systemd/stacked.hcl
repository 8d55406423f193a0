# Until their conversion, stacked members use kubeadm's certificates, which Quorate renews. The
# `control-plane` module has their CA file, because the API servers read it too.
locals {
  stacked_client = {
    ca_file   = "${local.certificates_dir}/etcd/ca.crt"
    cert_file = "${local.certificates_dir}/etcd/healthcheck-client.crt"
    key_file  = "${local.certificates_dir}/etcd/healthcheck-client.key"
  }
  stacked_members = var.stacked ? local.addresses : {}
  stacked_certificates = merge([
    for name in keys(local.stacked_members) : { for profile in ["server", "peer", "healthcheck-client"] : "${name}/${profile}" => { member = name, profile = profile, has_names = profile != "healthcheck-client" } }
  ]...)
}

resource "pki_certificate" "stacked" {
  for_each = local.stacked_certificates

  host                 = local.hosts[each.value.member]
  ca                   = local.ca
  profile              = each.value.profile
  name                 = each.value.has_names ? each.value.member : null
  address              = each.value.has_names ? local.addresses[each.value.member] : null
  sans                 = each.value.has_names ? concat(var.sans, local.member_sans[each.value.member]) : []
  algorithm            = var.key_algorithm
  validity_hours       = var.certificate_validity_hours
  renew_before_hours   = var.renew_before_hours
  keep_existing_config = true
}
