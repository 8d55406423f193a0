# The values that the files in ../etcd-common need.
locals {
  name                   = var.name
  runner_unit            = "kubelet.service"
  certificates_dir       = coalesce(var.certificates_dir, var.name == "etcd" ? "/etc/kubernetes/pki" : "/etc/kubernetes/pki/${var.name}")
  restricts_new_clusters = false
  peer_cas               = []
  stacked_members        = {}
  adopted_peer_ca        = { name = null, certificate_pem = null, chain_pem = null, private_key_pem = null, sign_command = null }
}

locals {
  image       = var.etcd_version == null ? var.image : "registry.k8s.io/etcd:${var.etcd_version}-0"
  ca_file     = "${local.certificates_dir}/etcd/ca.crt"
  client_file = "${local.certificates_dir}/apiserver-etcd-client"
}

# Depends only on the host, so the kubelet can start while certificates are issued. Skips control
# plane hosts, whose kubelet belongs to the Kubernetes node.
resource "kubelet_dropin" "this" {
  for_each = { for name, address in var.members : name => address if coalesce(var.manage_kubelet, var.name == "etcd") && !contains(keys(var.control_planes), name) }

  host                 = local.hosts[each.key]
  kubernetes_version   = var.kubernetes_version
  cgroup_driver        = var.cgroup_driver
  tolerate_cgroup_v1   = var.tolerate_cgroup_v1
  manifests_dir        = var.manifests_dir
  requires_mounts_for  = local.data_dir
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "host_file" "ca" {
  for_each = merge(var.control_planes, var.members)

  host                 = local.hosts[each.key]
  path                 = local.ca_file
  content              = local.ca_certificates
  mode                 = "0644"
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "pki_certificate" "server" {
  for_each = local.addresses

  host                 = local.hosts[each.key]
  ca                   = local.ca
  profile              = var.default_sans ? "server" : "custom"
  common_name          = var.default_sans ? null : each.key
  cert_path            = var.default_sans ? null : "${local.certificates_dir}/etcd/server.crt"
  key_path             = var.default_sans ? null : "${local.certificates_dir}/etcd/server.key"
  name                 = each.key
  address              = each.value
  sans                 = concat(var.default_sans ? [] : [each.value], var.sans, local.member_sans[each.key])
  algorithm            = var.key_algorithm
  validity_hours       = var.certificate_validity_hours
  renew_before_hours   = var.renew_before_hours
  certificates_dir     = local.certificates_dir
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "pki_certificate" "peer" {
  for_each = local.addresses

  host                 = local.hosts[each.key]
  ca                   = local.ca
  profile              = var.default_sans ? "peer" : "custom"
  common_name          = var.default_sans ? null : each.key
  cert_path            = var.default_sans ? null : "${local.certificates_dir}/etcd/peer.crt"
  key_path             = var.default_sans ? null : "${local.certificates_dir}/etcd/peer.key"
  name                 = each.key
  address              = each.value
  sans                 = distinct(concat(var.default_sans ? [] : [each.value], var.sans, local.member_sans[each.key], local.peer_names))
  algorithm            = var.key_algorithm
  validity_hours       = var.certificate_validity_hours
  renew_before_hours   = var.renew_before_hours
  certificates_dir     = local.certificates_dir
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "pki_certificate" "healthcheck_client" {
  for_each = var.members

  host                 = local.hosts[each.key]
  ca                   = local.ca
  profile              = "healthcheck-client"
  algorithm            = var.key_algorithm
  validity_hours       = var.certificate_validity_hours
  renew_before_hours   = var.renew_before_hours
  certificates_dir     = local.certificates_dir
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "pki_certificate" "apiserver_etcd_client" {
  for_each = merge(var.control_planes, var.members)

  host                 = local.hosts[each.key]
  ca                   = local.ca
  profile              = "apiserver-etcd-client"
  algorithm            = var.key_algorithm
  validity_hours       = var.certificate_validity_hours
  renew_before_hours   = var.renew_before_hours
  certificates_dir     = local.certificates_dir
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null
}

resource "etcd_static_pod" "member" {
  for_each = local.members

  host                 = local.hosts[each.key]
  name                 = each.key
  address              = each.value.address
  peer_address         = each.value.peer_address
  dns_name             = each.value.dns_name
  peer_dns_name        = each.value.peer_dns_name
  learner              = each.value.learner
  cluster              = local.voters
  peer_sans            = concat(var.sans, local.member_sans[each.key])
  kubernetes_version   = var.kubernetes_version
  image                = local.image
  certificates_dir     = local.certificates_dir
  trusted_cas          = var.certificate_authorities
  ca_certificate_pem   = local.ca_certificates
  revoked_serials      = local.revoked_serials
  data_dir             = local.data_dir
  client_port          = var.client_port
  peer_port            = var.peer_port
  metrics_port         = var.metrics_port
  listen_on_loopback   = var.listen_on_loopback || contains(keys(var.control_planes), each.key)
  metrics_urls         = var.metrics_urls
  extra_args           = merge(var.extra_args, lookup(var.member_extra_args, each.key, {}), local.peer_flags, local.crl_flags)
  extra_envs           = var.extra_envs
  override_flags       = var.override_flags
  pod_name             = var.name == "etcd" ? null : var.name
  manifests_dir        = var.manifests_dir
  wait_timeout         = var.wait_timeout
  firewall             = local.firewall
  keep_data            = var.keep_data
  keep_existing_config = contains(var.keep_existing_config, each.key) ? true : null

  depends_on = [
    host_file.ca,
    kubelet_dropin.this,
    pki_certificate.healthcheck_client,
    pki_certificate.peer,
    pki_certificate.server,
    pki_crl.this,
    systemd_service.firewall,
  ]
}

resource "etcd_cluster" "this" {
  members   = { for name, member in etcd_static_pod.member : name => member if member.learner != true }
  ca_file   = local.ca_file
  cert_file = "${local.certificates_dir}/etcd/healthcheck-client.crt"
  key_file  = "${local.certificates_dir}/etcd/healthcheck-client.key"
  snapshots = local.snapshots

  snapshots_s3            = try(var.snapshots.s3, null)
  snapshots_copied        = nonsensitive(try(var.snapshots.copy, null) == null ? null : true)
  snapshot_before_changes = var.snapshot_before_changes ? local.snapshot_dir : null
}

# What `kubeadm upgrade` must keep. An adoption changes nothing, so this waits for the first member
# that leaves keep_existing_config.
locals {
  metrics_flags   = { for flag in ["listen-metrics-urls"] : flag => join(",", var.metrics_urls) if length(var.metrics_urls) > 0 }
  member_settings = { data_dir = local.data_dir, extra_args = merge(local.metrics_flags, var.extra_args, local.peer_flags, local.crl_flags) }
}

# Keeps a kubeadm cluster's API servers pointed at the current members.
resource "kubeadm_external_etcd" "this" {
  for_each = toset(length(var.control_planes) > 0 ? ["kubeadm"] : [])

  control_planes          = local.control_planes
  endpoints               = etcd_cluster.this.endpoints
  stacked                 = toset(keys(var.control_planes)) == toset(keys(var.members))
  ca_file                 = local.ca_file
  cert_file               = "${local.client_file}.crt"
  key_file                = "${local.client_file}.key"
  etcd_ca_certificate_pem = local.ca_certificates
  ca                      = local.ca
  member_settings         = length(setsubtract(keys(var.members), var.keep_existing_config)) == 0 ? null : local.member_settings

  depends_on = [host_file.ca, pki_certificate.apiserver_etcd_client, systemd_service.firewall]
}

module "snapshots" {
  source   = "builtin:etcd-snapshots"
  for_each = { for name, address in local.voters : name => merge(var.snapshots, local.snapshots) if var.snapshots != null }

  host       = local.hosts[each.key]
  name       = var.name
  client_url = etcd_static_pod.member[each.key].client_url
  ca_file    = etcd_cluster.this.ca_file
  cert_file  = etcd_cluster.this.cert_file
  key_file   = etcd_cluster.this.key_file
  schedule   = each.value.schedule
  keep       = each.value.keep
  directory  = each.value.directory
  copy       = each.value.copy
  user       = each.value.user
  password   = var.snapshot_password
  image      = etcd_static_pod.member[each.key].image

  s3             = each.value.s3
  s3_credentials = var.snapshot_s3_credentials

  depends_on = [etcd_cluster.this]
}

# A plan shows these values instead of the resources' attributes. See ../etcd-common/README.md.
locals {
  review = {
    "host_file.firewall_service" = {}
  }
}
