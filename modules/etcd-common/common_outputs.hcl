output "endpoints" {
  value       = etcd_cluster.this.endpoints
  description = "The client URLs of all voting members."
}

output "endpoints_csv" {
  value       = join(",", etcd_cluster.this.endpoints)
  description = "The client URLs as one comma-separated string, as etcdctl and API servers take them."
}

output "cluster_id" {
  value       = etcd_cluster.this.cluster_id
  description = "The etcd cluster ID. Null for directory hosts."
}

output "ca" {
  value       = local.ca
  description = "The issuing CA. Pass it to pki_certificate as `ca` to issue additional certificates."
}

output "ca_certificate_pem" {
  value       = local.ca_certificates
  description = "The certificates of all CAs that the members trust. Clients should trust the same bundle."
}

output "certificate_lifetime" {
  value       = { validity_hours = var.certificate_validity_hours, renew_before_hours = var.renew_before_hours }
  description = "For the `control-plane` module, the `validity_hours` and `renew_before_hours` of the API servers' client certificates."
}

output "hosts" {
  value       = local.hosts
  description = "A map from member name to data.host."
}

output "kubernetes_nodes" {
  value       = { stacked = keys(local.stacked_members), control_planes = keys(var.control_planes) }
  description = "For the `control-plane` module, the names of the `stacked` members and of the `control_planes`."
}

output "apiserver_flags" {
  value = [
    "--etcd-servers=${join(",", etcd_cluster.this.endpoints)}",
    "--etcd-cafile=${local.api_server.ca_file}",
    "--etcd-certfile=${local.api_server.cert_file}",
    "--etcd-keyfile=${local.api_server.key_file}",
  ]
  description = "The API server flags for using this cluster, with certificates at the paths that kubeadm uses."
}

output "kubeadm_etcd" {
  value = yamlencode({ etcd = { external = {
    endpoints = etcd_cluster.this.endpoints
    caFile    = local.api_server.ca_file
    certFile  = local.api_server.cert_file
    keyFile   = local.api_server.key_file
  } } })
  description = "The `etcd.external` block of kubeadm's ClusterConfiguration, for the nodes in `control_planes`."
}
