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
  description = "The etcd cluster ID. Null for simulated hosts (the directory transport)."
}

output "ca_certificate_pem" {
  value       = local.ca_certificates
  description = "The certificates of all CAs that the members trust. Clients should trust the same bundle."
}

output "ca_file" {
  value       = local.ca_file
  description = "The path of the CA certificate on each host."
}

output "apiserver_etcd_client_cert_file" {
  value       = "${local.client_file}.crt"
  description = "The path of the API server's etcd client certificate on each host."
}

output "apiserver_etcd_client_key_file" {
  value       = "${local.client_file}.key"
  description = "The path of the API server's etcd client key on each host."
}

output "hosts" {
  value       = local.hosts
  description = "A map from member name to data.host."
}

output "ca" {
  value       = local.ca
  description = "The issuing CA. Pass it to pki_certificate as `ca` to issue additional certificates."
}
