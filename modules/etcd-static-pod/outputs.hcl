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
