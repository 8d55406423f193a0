variable "hosts" {
  type        = any
  description = "The hosts to prepare, as a map from name to data.host."
}

variable "modules" {
  type        = list(string)
  default     = ["overlay", "br_netfilter"]
  description = "The kernel modules to load, now and at every boot."
}

variable "sysctls" {
  type = map(string)
  default = {
    "net.bridge.bridge-nf-call-iptables"  = "1"
    "net.bridge.bridge-nf-call-ip6tables" = "1"
    "net.ipv4.ip_forward"                 = "1"
  }
  description = "The kernel parameters to set."
}

variable "packages" {
  type        = list(string)
  default     = []
  description = "Additional packages, whose repositories must already be configured. Unless they include a container runtime, a host that has none gets containerd."
}

variable "package_versions" {
  type        = map(string)
  default     = {}
  description = "A map from package name to version."

  validation {
    condition     = length(setsubtract(keys(var.package_versions), var.packages)) == 0
    error_message = "Each name must be in packages."
  }
}

variable "runtime" {
  type        = object({ service = string, file = string, content = string })
  default     = null
  description = "The container runtime's systemd service, and the path and content of its configuration file. The service is restarted when the file changes."
}
