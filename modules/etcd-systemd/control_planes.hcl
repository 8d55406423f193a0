resource "host_file" "apiserver_etcd_ca" {
  for_each = var.control_planes

  host    = local.hosts[each.key]
  path    = local.api_server.ca_file
  content = local.ca_certificates
}

resource "pki_certificate" "apiserver_etcd_client" {
  for_each = var.control_planes

  host               = local.hosts[each.key]
  ca                 = local.ca
  profile            = "apiserver-etcd-client"
  algorithm          = var.key_algorithm
  validity_hours     = var.certificate_validity_hours
  renew_before_hours = var.renew_before_hours
}

# Keeps a kubeadm cluster's API servers pointed at the current members.
resource "kubeadm_external_etcd" "this" {
  for_each = toset(length(var.control_planes) > 0 ? ["kubeadm"] : [])

  control_planes          = local.control_planes
  endpoints               = etcd_cluster.this.endpoints
  etcd_ca_certificate_pem = local.ca_certificates

  depends_on = [host_file.apiserver_etcd_ca, pki_certificate.apiserver_etcd_client, systemd_service.firewall]
}
