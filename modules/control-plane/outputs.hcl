output "ca_certificate_pem" {
  value       = kubeadm_cluster.this.ca_certificate_pem
  description = "The Kubernetes cluster's CA certificate."
}
