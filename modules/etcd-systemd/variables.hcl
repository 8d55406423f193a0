## Everyday inputs

variable "etcd_mirror" {
  type        = string
  default     = null
  description = "A base URL or a local directory to fetch etcd_version from instead of GitHub, such as a mirror or a custom build. It must contain vVERSION/SHA256SUMS and vVERSION/etcd-vVERSION-linux-ARCH.tar.gz."

  validation {
    condition     = var.etcd_mirror == null || var.etcd_version != null
    error_message = "etcd_mirror requires etcd_version."
  }
}

## Packages and binaries

variable "packages" {
  type        = list(string)
  default     = ["etcd-server", "etcd-client"]
  description = "The etcd packages to install. The first one determines the etcd version. Use an empty list if the binary is already in binaries_dir."

  validation {
    condition     = var.etcd_version == null || contains(["", "etcd-server etcd-client"], join(" ", var.packages))
    error_message = "etcd_version replaces packages. Remove one of them."
  }
}

variable "package_versions" {
  type        = map(string)
  default     = {}
  description = "A map from package name to version."

  validation {
    condition     = length(setsubtract(keys(var.package_versions), var.packages)) == 0
    error_message = "Each name must be in packages."
  }
  validation {
    condition     = var.etcd_version == null || length(var.package_versions) == 0
    error_message = "etcd_version replaces package_versions. Remove one of them."
  }
}

variable "install_dir" {
  type        = string
  default     = "/opt"
  description = "With etcd_version, the directory on each host in which each release gets a subdirectory. It must allow execution, and only root may be able to change it."

  validation {
    condition     = can(regex("^(/[A-Za-z0-9_.-]+)+$", var.install_dir))
    error_message = "install_dir must be an absolute path without a trailing slash."
  }
  validation {
    condition     = var.install_dir == "/opt" || var.etcd_version != null
    error_message = "install_dir has no effect without etcd_version."
  }
}

variable "binaries_dir" {
  type        = string
  default     = "/usr/local/bin"
  description = "With etcd_version, the directory on each host that gets etcdctl and etcdutl. If the default is read-only, they go to `bin` in install_dir. With `packages = []`, the directory that already contains etcd."

  validation {
    condition     = var.binaries_dir == "/usr/local/bin" || var.etcd_version != null || length(var.packages) == 0
    error_message = "binaries_dir has no effect when etcd is installed from packages. Set etcd_version, or set packages = [] to use binaries that are already on the hosts."
  }
}

variable "binary_version" {
  type        = string
  default     = null
  description = "With `packages = []`, the version of the etcd in binaries_dir, such as 3.5.36. Changing it triggers a rolling restart."

  validation {
    condition     = length(var.packages) > 0 || var.binary_version != null || var.etcd_version != null
    error_message = "Set etcd_version, or set binary_version to the version of the etcd that is already on the hosts."
  }
  validation {
    condition     = var.binary_version == null || var.etcd_version == null
    error_message = "etcd_version replaces binary_version. Remove binary_version."
  }
  validation {
    condition     = var.binary_version == null || var.etcd_version != null || length(var.packages) == 0
    error_message = "binary_version has no effect when etcd is installed from packages. Use package_versions or etcd_version."
  }
}

## The systemd unit

variable "extra_envs" {
  type        = map(string)
  default     = null
  description = "Environment variables other than `ETCD_*`, such as GOMEMLIMIT. Every user of the host can read them."
}

variable "unit_settings" {
  type        = map(string)
  default     = null
  description = "Resource and scheduling directives: AllowedCPUs, CPUAffinity, CPUQuota, CPUSchedulingPolicy, CPUSchedulingPriority, CPUWeight, IOSchedulingClass, IOSchedulingPriority, IOWeight, LimitMEMLOCK, LimitNOFILE, MemoryHigh, MemoryLow, MemoryMax, MemoryMin, MemorySwapMax, Nice, OOMScoreAdjust and TasksMax."
}

## User and file paths

variable "user" {
  type        = string
  default     = null
  description = "The user that etcd runs as. Defaults to etcd. The user and a group of the same name are created if they are missing."
}

variable "settings_file" {
  type        = string
  default     = "/etc/default/etcd"
  description = "The member's configuration file: an environment file, or an etcd YAML configuration file if the name ends in .yml."
}

variable "ca_file" {
  type        = string
  default     = "/etc/etcd/ca.crt"
  description = "The path of the CA certificate on each host."
}

variable "cert_file" {
  type        = string
  default     = "/etc/etcd/member.crt"
  description = "The path of the member certificate on each host."
}

variable "key_file" {
  type        = string
  default     = "/etc/etcd/member.key"
  description = "The path of the member certificate's private key on each host."
}

variable "member_certificates" {
  type        = map(object({ cert_file = string, key_file = string, peer_cert_file = optional(string), peer_key_file = optional(string) }))
  default     = {}
  description = "Overrides cert_file, key_file, peer_cert_file and peer_key_file for individual members, keyed by member name."

  validation {
    condition     = length(setsubtract(keys(var.member_certificates), keys(var.members))) == 0
    error_message = "Each name must be a key of members."
  }
}

## Separate peer certificates

variable "peer_cert_file" {
  type        = string
  default     = null
  description = "The path of a separate peer certificate on each host. By default, peers use cert_file, or /etc/etcd/peer.crt with peer_ca_file."
}

variable "peer_key_file" {
  type        = string
  default     = null
  description = "The path of the peer certificate's private key on each host."

  validation {
    condition     = (var.peer_key_file == null) == (var.peer_cert_file == null)
    error_message = "peer_cert_file and peer_key_file must be set together."
  }
}

variable "peer_ca_file" {
  type        = string
  default     = null
  description = "The path of a separate CA certificate for peers on each host. If it is set, peer_certificate_authorities issue the peer certificates."
}

variable "peer_certificate_authorities" {
  type        = list(string)
  default     = ["etcd-peer-ca"]
  description = "Like certificate_authorities, for peer_ca_file. A name in both lists is the same CA."

  validation {
    condition     = var.peer_ca_file != null ? length(var.peer_certificate_authorities) > 0 : join(" ", var.peer_certificate_authorities) == "etcd-peer-ca"
    error_message = "peer_certificate_authorities requires peer_ca_file, and at least one name."
  }
  validation {
    condition     = length(var.keep_existing_config) == 0 || length(var.peer_certificate_authorities) == 1
    error_message = "Cannot rotate the CA while members keep their existing configuration. Remove them from keep_existing_config and apply first."
  }
}

variable "adopted_peer_ca" {
  type        = string
  default     = "etcd-peer-ca"
  description = "The entry in peer_certificate_authorities that peer_ca_certificate_pem belongs to."

  validation {
    condition     = var.peer_ca_certificate_pem == null || (var.peer_ca_file != null && contains(var.peer_certificate_authorities, var.adopted_peer_ca) && var.adopted_peer_ca != var.adopted_ca)
    error_message = "peer_ca_certificate_pem has no effect. It requires peer_ca_file, and an adopted_peer_ca that is in peer_certificate_authorities and is not adopted_ca."
  }
}

variable "peer_ca_certificate_pem" {
  type        = string
  default     = null
  description = "Like ca_certificate_pem, for the peer CA."

  validation {
    condition     = var.peer_ca_certificate_pem != null || (var.peer_ca_chain_pem == null && var.peer_ca_private_key_pem == null)
    error_message = "peer_ca_chain_pem and peer_ca_private_key_pem require peer_ca_certificate_pem."
  }
}

variable "peer_ca_chain_pem" {
  type        = string
  default     = null
  description = "Like ca_chain_pem, for the peer CA."
}

variable "peer_ca_private_key_pem" {
  type        = string
  default     = null
  sensitive   = true
  description = "Like ca_private_key_pem, for the peer CA."
}

variable "peer_ca_sign_command" {
  type        = string
  default     = null
  description = "Like ca_sign_command, for the peer CA."

  validation {
    condition     = var.peer_ca_sign_command == null || var.peer_ca_certificate_pem != null
    error_message = "peer_ca_sign_command requires peer_ca_certificate_pem."
  }
}

## Kubernetes

variable "stacked" {
  type        = bool
  default     = false
  nullable    = false
  description = "If true, the members are still the static pods of an adopted kubeadm cluster. Quorate renews their certificates, and saves and restores snapshots. Removing the input converts them to systemd, one at a time."

  validation {
    condition     = !var.stacked || var.etcd_version != null
    error_message = "stacked requires the members' version in etcd_version."
  }
  validation {
    condition     = !var.stacked || length(var.keep_existing_config) == 0
    error_message = "Stacked members keep their configuration anyway. Remove keep_existing_config."
  }
}

variable "control_planes" {
  type        = map(string)
  default     = {}
  description = "The control plane nodes of a kubeadm cluster that you manage yourself, as a map from host name to API server address. Each gets the etcd CA and a client certificate, and its API server is kept pointed at the members."

  validation {
    condition     = alltrue([for name, address in var.control_planes : !contains(keys(var.members), name) && !contains(values(local.addresses), address)])
    error_message = "A control plane node cannot have the name or address of a systemd member."
  }
}
