variable "host" {
  type        = any
  description = "The data.host of the member."
}

variable "client_url" {
  type        = string
  description = "The member's client URL."
}

variable "ca_file" {
  type        = string
  description = "The path of the etcd CA certificate on the host."
}

variable "cert_file" {
  type        = string
  description = "The path of a client certificate on the host."
}

variable "key_file" {
  type        = string
  description = "The path of the client certificate's private key on the host."
}

variable "user" {
  type        = string
  default     = null
  description = "An etcd user with the role root, if authentication is enabled and the certificate's common name lacks that role."
}

variable "password" {
  type        = string
  default     = null
  sensitive   = true
  description = "The password of `user`. It is stored on the host, in a file that only root can read."

  validation {
    condition     = (var.password == null) == (var.user == null)
    error_message = "The user and the password for snapshots must be set together."
  }
}

variable "binaries_dir" {
  type        = string
  default     = "/usr/bin"
  description = "The directory that contains etcdctl. If it has none, the unit's PATH is searched."
}

variable "image" {
  type        = string
  default     = null
  description = "The etcd image of a static pod member. The job mounts it with containerd and uses its etcdctl."

  validation {
    condition     = var.image == null || (can(regex("^[a-zA-Z0-9][a-zA-Z0-9_.:/@-]*$", var.image)) && var.binaries_dir == "/usr/bin")
    error_message = "The image must be a valid image reference, and cannot be combined with binaries_dir."
  }
}

variable "name" {
  type        = string
  default     = "etcd"
  description = "The prefix of the systemd unit names: NAME-snapshot.service and NAME-snapshot.timer."

  validation {
    condition     = can(regex("^[a-zA-Z0-9][a-zA-Z0-9_.-]*$", var.name))
    error_message = "The name may contain only letters, digits, dots, dashes and underscores."
  }
}

variable "schedule" {
  type        = string
  default     = "daily"
  description = "The snapshot schedule, as a systemd OnCalendar expression."

  validation {
    condition     = can(regex("^[a-zA-Z0-9 *:,./~+_-]+$", var.schedule))
    error_message = "The schedule must be one systemd OnCalendar expression, such as daily or *-*-* 02:00:00."
  }
}

variable "keep" {
  type        = number
  default     = 7
  description = "The number of snapshots to keep on the host."

  validation {
    condition     = var.keep >= 1 && floor(var.keep) == var.keep
    error_message = "The number of snapshots to keep must be a whole number, at least 1."
  }
}

variable "directory" {
  type        = string
  default     = "/var/backups/etcd"
  description = "The directory in which snapshots are saved."

  validation {
    condition     = startswith(var.directory, "/") && startswith(var.binaries_dir, "/")
    error_message = "The snapshot directory and binaries_dir must be absolute paths."
  }
}

variable "copy" {
  type        = string
  default     = null
  description = "A bash command that copies each snapshot off the host. It receives the snapshot on standard input."
}
