output "ca_certificate_pem" {
  value       = kubeadm_cluster.this.ca_certificate_pem
  description = "The Kubernetes cluster's CA certificate, or both during a rotation."
}

# A private registry may have only the tag that kubeadm lists (`PauseVersion` in its constants).
locals {
  minor_version = try(tonumber(split(".", local.version)[1]), 99)
  pause_tag     = local.minor_version < 31 ? "3.9" : local.minor_version < 34 ? "3.10" : local.minor_version < 36 ? "3.10.1" : "3.10.2"
  sandbox_image = "${try(coalesce(var.cluster_configuration.imageRepository), "registry.k8s.io")}/pause:${local.pause_tag}"
}

output "hosts" {
  value       = { for name, host in local.hosts : name => merge(host, { sandbox_image = local.sandbox_image }) }
  description = "A map from the name of each node and worker to its data.host, with the `sandbox_image` that `host-preparation` gives its runtime."
}

output "api_proxy_configuration" {
  value       = local.endpoint == local.api_proxy_endpoint ? local.api_proxy_configuration : null
  description = "The haproxy.cfg for a worker that you join yourself. Null with `control_plane_endpoint`."
}
