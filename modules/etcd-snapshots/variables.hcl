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

  # It starts with a number, a wildcard, a weekday or a shorthand (systemd, calendarspec.c).
  validation {
    condition     = can(regex("(?i)^ *([0-9*~]|mon|tue|wed|thu|fri|sat|sun|(minute|hour|dai|week|year|quarter|(semi-?|bi-?)?ann?ual)ly)", var.schedule))
    error_message = "systemd does not know this schedule. Write daily, hourly, weekly or another OnCalendar expression, such as Mon *-*-* 02:00:00."
  }

  # OnCalendar has at most a weekday, a date, a time and a time zone (systemd.time(7)).
  validation {
    condition     = !can(regex("^ *[0-9*][0-9*/,-]*( +[^ ]+){4,} *$", var.schedule))
    error_message = "The schedule is a cron expression, but must be a systemd OnCalendar expression. For example, write 0 2 * * * as *-*-* 02:00:00."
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

  validation {
    condition     = var.copy == null ? true : trimspace(var.copy) != ""
    error_message = "The copy command is empty, so no snapshot would leave the host. Set a command, or set copy to null."
  }
}

variable "s3" {
  type = object({
    bucket     = string
    prefix     = string
    recipients = optional(list(string), [])
    region     = optional(string, "us-east-1")
    endpoint   = optional(string)
    keep_days  = optional(number, 30)
    packages   = optional(list(string))
  })
  default     = null
  description = "Uploads snapshots to `prefix` in an S3 `bucket`, compressed and encrypted for the recipients of the state and for any further age `recipients`, and deletes them after `keep_days`. Set `endpoint` for other providers than AWS. `packages` are installed on the host: age and rclone by default."

  validation {
    condition     = var.s3 == null ? true : can(regex("^\\w[\\w.-]* [\\w-]+ \\w[\\w.-]*(/\\w[\\w.-]*)*$", "${var.s3.bucket} ${var.s3.region} ${var.s3.prefix}"))
    error_message = "The bucket, the region and the prefix may contain only letters, digits, dots, dashes and underscores. The prefix may have slashes between its parts, as in etcd/prod."
  }

  validation {
    condition     = try(var.s3.endpoint, null) == null ? true : can(regex("^https?://[^\\s/@]+$", var.s3.endpoint))
    error_message = "The endpoint must be a URL without a path, such as https://s3.example.com."
  }

  validation {
    condition     = var.s3 == null ? true : alltrue([for recipient in var.s3.recipients : can(regex("^age1[a-z0-9]{58}$", recipient))])
    error_message = "The recipients must be age public keys (age1...)."
  }

  validation {
    condition     = var.s3 == null ? true : can(regex("^[1-9][0-9]{0,4}$", var.s3.keep_days))
    error_message = "keep_days must be a whole number from 1 to 99999."
  }
}

variable "s3_credentials" {
  type        = object({ access_key = string, secret_key = string })
  default     = null
  sensitive   = true
  description = "The credentials for `s3`. They are stored on the host, in a file that only root can read. By default, the host's instance role is used."

  validation {
    condition     = var.s3_credentials == null ? true : var.s3 != null && can(regex("^\\S+ \\S+$", "${var.s3_credentials.access_key} ${var.s3_credentials.secret_key}"))
    error_message = "The S3 credentials require s3, and must not be empty or contain whitespace."
  }
}
