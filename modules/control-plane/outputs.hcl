output "ca_certificate_pem" {
  value       = kubeadm_cluster.this.ca_certificate_pem
  description = "The Kubernetes cluster's CA certificate."
}

output "hosts" {
  value       = local.hosts
  description = "A map from the name of each node and worker to its data.host."
}
