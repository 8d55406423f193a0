variable "kube_proxy_configuration" {
  type        = map(string)
  default     = {}
  nullable    = false
  description = "The KubeProxyConfiguration fields `mode` and `metricsBindAddress`, such as { mode = \"nftables\", metricsBindAddress = \"0.0.0.0:10249\" }. A change restarts kube-proxy one node at a time, and is rolled back if it fails. A field that is not set here is left alone."

  validation {
    condition     = length(setsubtract(keys(var.kube_proxy_configuration), ["mode", "metricsBindAddress"])) == 0
    error_message = "Quorate manages only `mode` and `metricsBindAddress`. Set other fields with `kubectl -n kube-system edit configmap kube-proxy`. Quorate and upgrades keep them."
  }
  validation {
    condition     = length(var.kube_proxy_configuration) == 0 || length(setintersection(coalesce(var.skip_phases, []), ["addon", "addon/all", "addon/kube-proxy"])) == 0
    error_message = "With these `skip_phases`, kubeadm does not install or upgrade kube-proxy, so Quorate does not configure it. Remove `kube_proxy_configuration`."
  }
  # The resource refuses these too, but its errors cannot point at this input.
  validation {
    condition     = alltrue([for name, value in var.kube_proxy_configuration : contains(["iptables", "nftables", "ipvs"], value) if name == "mode" && value != null])
    error_message = "The mode must be \"iptables\", \"nftables\" or \"ipvs\"."
  }
  validation {
    condition     = alltrue([for name, value in var.kube_proxy_configuration : can(regex("^(0[.]0[.]0[.]0|127[.]0[.]0[.]1|\\[::\\]):[1-9][0-9]{0,4}$", value)) if name == "metricsBindAddress" && value != null])
    error_message = "All nodes share the metricsBindAddress, so it must be 0.0.0.0, [::] or 127.0.0.1, with a port: \"0.0.0.0:10249\"."
  }
}

resource "kube_proxy" "this" {
  count = anytrue([for value in var.kube_proxy_configuration : value != null]) ? 1 : 0

  mode                 = lookup(var.kube_proxy_configuration, "mode", null)
  metrics_bind_address = lookup(var.kube_proxy_configuration, "metricsBindAddress", null)
  nodes                = { for name in keys(var.nodes) : name => local.hosts[name] }
  workers              = { for name in keys(local.workers) : name => local.hosts[name] }

  depends_on = [kubeadm_cluster.this]
}
