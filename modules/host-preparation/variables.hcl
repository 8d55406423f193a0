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
    "fs.inotify.max_user_instances"       = "8192"
    "fs.inotify.max_user_watches"         = "1048576"
    "net.bridge.bridge-nf-call-iptables"  = "1"
    "net.bridge.bridge-nf-call-ip6tables" = "1"
    "net.ipv4.ip_forward"                 = "1"
  }
  description = "The kernel parameters to set. All pods of a node share the limits of inotify, whose defaults are too low for that."
}

variable "containerd_version" {
  type        = string
  default     = null
  description = "The release of containerd, such as 2.3.8. Quorate installs it on each host that has no container runtime, and raising it upgrades those hosts one at a time. If null, you install the runtime."

  validation {
    condition     = (var.containerd_version == null) == (var.runc_version == null) && (var.containerd_version == null) == (var.cni_plugins_version == null)
    error_message = "Set containerd_version, runc_version and cni_plugins_version together."
  }
  validation {
    condition     = var.containerd_version == null || length([for name in var.packages : name if can(regex("^(containerd|cri-o|docker|moby)", name))]) == 0
    error_message = "packages has a container runtime too. Declare the runtime in only one way."
  }
  validation {
    condition     = var.containerd_version == null || try(var.runtime.service, "containerd.service") == "containerd.service"
    error_message = "runtime configures another service than containerd.service. Remove the three versions."
  }
}

variable "runc_version" {
  type        = string
  default     = null
  description = "The release of runc, such as 1.6.1."
}

variable "cni_plugins_version" {
  type        = string
  default     = null
  description = "The release of the standard CNI plugins, such as 1.10.0. A host with its own runtime gets those that it lacks."
}

variable "runtime_mirror" {
  type        = string
  default     = null
  description = "A base URL or a local directory to fetch those three releases from instead of github.com. It contains OWNER/PROJECT/releases/download/vVERSION, with the official files."

  validation {
    condition     = var.runtime_mirror == null || var.containerd_version != null
    error_message = "runtime_mirror requires containerd_version."
  }
}

variable "proxy" {
  type        = object({ http_proxy = optional(string), https_proxy = optional(string), no_proxy = optional(string) })
  default     = null
  description = "The proxy for Quorate's containerd and for the package manager. A URL with a password is sensitive."

  validation {
    condition     = var.proxy == null ? true : alltrue([for value in values(var.proxy) : value == null ? true : can(regex("^[\\[\\]A-Za-z0-9._~:/,*@%+=-]*$", value))])
    error_message = "A value may contain no spaces or quotes. Percent-encode the special characters of a password."
  }
}

variable "registries" {
  type = map(object({
    mirrors            = optional(list(string))
    ca_certificate_pem = optional(string)
    username           = optional(string)
    password           = optional(string)
  }))
  default     = {}
  description = "The mirrors, the CA and the credentials of each image registry, by the host and port in the names of its images. A change restarts nothing."

  validation {
    condition     = length(var.registries) == 0 || (var.containerd_version != null && var.runtime == null)
    error_message = "registries configures only the containerd that Quorate installs. Set containerd_version, and move the settings of runtime to runtime_drop_ins."
  }
}

variable "runtime_drop_ins" {
  type        = map(string)
  default     = {}
  description = "More settings of containerd, as TOML documents by name. A change restarts containerd on one host at a time, and is rolled back if it fails."

  validation {
    condition     = length(var.runtime_drop_ins) == 0 || (var.containerd_version != null && var.runtime == null)
    error_message = "runtime_drop_ins configures only the containerd that Quorate installs. Set containerd_version, and move the settings of runtime to a drop-in."
  }
}

variable "packages" {
  type        = list(string)
  default     = []
  description = "Additional packages, whose repositories must already be configured.  They are installed with apt or dnf."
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
