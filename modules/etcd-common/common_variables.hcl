# The reference groups the inputs by the headings that start with ##.

## Everyday inputs

variable "members" {
  type        = any
  description = "The etcd members, as a map from name to IP address. Instead of the address, an entry can be an object with `address` and any of `peer_address` (on a separate peer network), `dns_name` and `peer_dns_name` (advertised instead of the addresses), and `learner = true` (a permanent learner)."

  validation {
    condition     = try(length(keys(var.members)), 0) > 0
    error_message = "A cluster needs at least one member, in a map such as { infra0 = \"10.0.0.6\" }. To delete a cluster, run `quorate destroy -target=module.NAME`. To stop managing it, replace the module with a `removed` block."
  }
  validation {
    condition     = alltrue([for member in var.members : can(cidrhost("${try(member.address, member)}/32", 0)) || can(cidrhost("${try(member.address, member)}/128", 0))])
    error_message = "Each member address must be an IP address, such as 10.0.0.6. etcd cannot listen on a hostname. To advertise one, write { address = \"10.0.0.6\", dns_name = \"etcd0.example.com\" }."
  }
  validation {
    condition     = alltrue([for member in var.members : length(setsubtract(try(keys(member), []), ["address", "peer_address", "dns_name", "peer_dns_name", "learner"])) == 0 && contains([true, false], try(coalesce(member.learner), false))])
    error_message = "A member can have only the attributes address, peer_address, dns_name, peer_dns_name and learner, which is true or false."
  }
  validation {
    condition     = try(alltrue([for all in [flatten([for member in var.members : distinct(compact([try(member.address, member), try(member.peer_address, null), try(member.dns_name, null), try(member.peer_dns_name, null)]))])] : length(distinct(all)) == length(all)]), true) || !anytrue([for member in var.members : can(member.address)])
    error_message = "Members cannot share an address or a DNS name. Put a load balancer's name in sans."
  }
}

variable "host_user" {
  type        = string
  default     = null
  description = "The SSH user. Defaults to the user in your SSH configuration."
}

variable "etcd_version" {
  type        = string
  default     = null
  description = "The etcd version, such as 3.6.17. Changing it triggers a rolling upgrade. With systemd, Quorate uploads that release, and the default is the distribution's package. A static pod runs the image registry.k8s.io/etcd:VERSION-0, and the default is the version that kubeadm uses."

  validation {
    condition     = var.etcd_version == null || can(regex("^3\\.([4-9]|[1-9][0-9])\\.(0|[1-9][0-9]*)$", var.etcd_version))
    error_message = "Write the etcd version as MAJOR.MINOR.PATCH without a leading v, such as 3.6.17. It must be 3.4 or later."
  }
  validation {
    condition     = var.etcd_version == null || length(var.keep_existing_config) == 0 || local.runner_unit == "kubelet.service"
    error_message = "Members that keep their existing configuration also keep their binaries. Remove them from keep_existing_config and apply first."
  }
}

variable "snapshots" {
  type = object({
    schedule  = optional(string, "daily")
    keep      = optional(number, 7)
    directory = optional(string)
    copy      = optional(string)
    user      = optional(string)
    s3 = optional(object({
      bucket     = string
      prefix     = string
      recipients = optional(list(string), [])
      region     = optional(string, "us-east-1")
      endpoint   = optional(string)
      keep_days  = optional(number, 30)
      packages   = optional(list(string))
    }))
  })
  default     = null
  description = "Scheduled snapshots on every member's host: `schedule` (a systemd OnCalendar expression), `keep` (how many to retain), `directory`, `s3` (a bucket for encrypted copies, as in `etcd-snapshots`), `copy` (a command that copies each snapshot off the host), and `user` (an etcd user, with `snapshot_password`). Destroying the cluster does not delete the snapshots."

  # etcd-snapshots has the same rule, but its error cannot point at this argument.
  validation {
    condition     = !can(regex("^ *[0-9*][0-9*/,-]*( +[^ ]+){4,} *$", var.snapshots.schedule))
    error_message = "The schedule is a cron expression, but must be a systemd OnCalendar expression. For example, write 0 2 * * * as *-*-* 02:00:00."
  }
}

variable "clients" {
  type        = list(string)
  default     = null
  description = "The addresses and networks that may connect to etcd, in addition to the members and the `control_planes`. By default, no firewall is installed. Requires nftables on the hosts."

  validation {
    condition     = var.clients == null ? true : alltrue([for client in var.clients : can(cidrhost(client, 0)) || can(cidrhost("${client}/32", 0))])
    error_message = "Each client must be an IP address or a CIDR block, such as 10.0.1.0/24."
  }
}

variable "extra_args" {
  type        = map(string)
  default     = {}
  description = "Additional etcd flags for all members, without the leading dashes."
}

variable "metrics_urls" {
  type        = list(string)
  default     = []
  description = "The URLs that serve metrics and health checks, such as http://0.0.0.0:2381. Defaults to the loopback address."
}

variable "sans" {
  type        = list(string)
  default     = []
  description = "Additional subject alternative names for the server and peer certificates, such as a virtual IP."
}

variable "certificate_authorities" {
  type        = list(string)
  default     = ["etcd-ca"]
  description = "The names of the CAs that members trust. The first one issues certificates. To rotate the CA, apply three changes in order: append the new name, move it to the front, then remove the old name."

  validation {
    condition     = length(var.certificate_authorities) > 0 && length(distinct(var.certificate_authorities)) == length(var.certificate_authorities)
    error_message = "A cluster needs at least one CA, and CA names must be unique."
  }
}

variable "revoked_serials" {
  type        = set(string)
  default     = []
  nullable    = false
  description = "The serial numbers of the certificates that the members reject, as `quorate cert list` shows them. A change restarts the members one at a time."

  validation {
    condition     = length(var.revoked_serials) == 0 || length(var.keep_existing_config) == 0
    error_message = "A member in keep_existing_config would still accept revoked certificates. Remove all names from that list."
  }

  validation {
    condition     = length(var.revoked_serials) == 0 || !anytrue([for flag in flatten([for flags in concat([var.extra_args], values(var.member_extra_args)) : keys(flags)]) : can(regex("-crl-file$", flag))])
    error_message = "The members have their own CRL flags. Remove those flags, and add the serial numbers from their files to revoked_serials."
  }
}

## Hosts

variable "hosts" {
  type        = any
  default     = {}
  description = "A map from member name to data.host. By default, each host is derived from the member's address, host_user and transport."

  validation {
    condition     = length(setsubtract(keys(var.members), keys(var.hosts))) == 0 || length(setsubtract(keys(var.hosts), keys(local.host_addresses))) == 0
    error_message = "The names in members and hosts do not match. Only in members: ${join(", ", setsubtract(keys(var.members), keys(var.hosts)))}. Only in hosts: ${join(", ", setsubtract(keys(var.hosts), keys(var.members)))}."
  }
  validation {
    condition     = var.transport == "ssh" || length(var.hosts) == 0 || length(setsubtract(keys(local.host_addresses), keys(var.hosts))) > 0
    error_message = "transport has no effect when hosts lists every host. Set it in the data.host blocks instead."
  }
  validation {
    condition     = var.root_dir == "hosts" || (var.transport == "directory" && length(setsubtract(keys(var.members), keys(var.hosts))) > 0)
    error_message = "root_dir requires transport = \"directory\", and does not apply to the entries of hosts."
  }
}

variable "transport" {
  type        = string
  default     = "ssh"
  description = "How to reach the hosts: ssh, or directory to only write their files to local directories."
}

variable "root_dir" {
  type        = string
  default     = "hosts"
  description = "For the directory transport, the directory that holds one subdirectory per member."
}

## Network

variable "client_port" {
  type        = number
  default     = null
  description = "The client port. Defaults to 2379. It cannot change once the members run."
}

variable "peer_port" {
  type        = number
  default     = null
  description = "The peer port. Defaults to 2380. It cannot change once the members run."
}

variable "metrics_port" {
  type        = number
  default     = null
  description = "The port for metrics and health checks, on the loopback address. Defaults to 2381."

  validation {
    condition     = var.metrics_port == null || length(var.metrics_urls) == 0 ? true : anytrue([for url in var.metrics_urls : endswith(url, ":${var.metrics_port}")])
    error_message = "metrics_port has no effect, because metrics_urls replaces the default URL. Use this port in one of the URLs."
  }
}

variable "listen_on_loopback" {
  type        = bool
  default     = false
  description = "If true, members also listen for clients on the loopback address."
}

variable "restrict_peers" {
  type        = bool
  default     = null
  description = "If true, the peer port accepts only member certificates, and rejects the client certificates of applications. Defaults to true for clusters that etcd-systemd creates, and otherwise to false."

  validation {
    condition     = var.restrict_peers != true || !local.has_peer_flags
    error_message = "The members have their own peer TLS flags, which restrict_peers does not override. Remove those flags or restrict_peers."
  }
}

## Flags and timeouts

variable "member_extra_args" {
  type        = map(map(string))
  default     = {}
  description = "Additional etcd flags for individual members, keyed by member name. These take precedence over extra_args."

  validation {
    condition     = length(setsubtract(keys(var.member_extra_args), keys(var.members))) == 0
    error_message = "Each name must be a key of members."
  }
}

variable "override_flags" {
  type        = list(string)
  default     = []
  description = "The flags in extra_args that may override values derived from other inputs, or open a listener that requires no certificate."
}

variable "wait_timeout" {
  type        = number
  default     = null
  description = "The timeout of every wait for a member, in seconds without progress. By default, it is 30 to 300, depending on the wait."
}

## Data and backups

variable "data_dir" {
  type        = string
  default     = null
  description = "The etcd data directory on each host. Defaults to /var/lib/etcd, or /var/lib/NAME for a static pod with another `name`."
}

variable "keep_data" {
  type        = bool
  default     = false
  description = "If true, a removed member's data directory is left in place. Otherwise it is renamed, and destroy deletes it."
}

variable "capture_kubernetes_keys" {
  type        = bool
  default     = false
  description = "If true, each apply seals the Kubernetes CAs, service account key, encryption configuration and kubeadm settings of the `control_planes` in the state. Turning it off deletes them from the state."

  validation {
    condition     = !var.capture_kubernetes_keys || length(var.control_planes) > 0
    error_message = "capture_kubernetes_keys requires control_planes. The control-plane module always captures its keys."
  }
}

variable "snapshot_before_changes" {
  type        = bool
  default     = true
  description = "If true, one member's host saves a snapshot in the snapshot directory before a new etcd version, user or data directory, before an upgrade of Kubernetes, and before destroy. It keeps the last three."
}

variable "snapshot_password" {
  type        = string
  default     = null
  sensitive   = true
  description = "The password of `snapshots.user`, for a cluster with authentication in which the client certificate lacks the role root."

  validation {
    condition     = (var.snapshot_password == null) == (try(var.snapshots.user, null) == null)
    error_message = "snapshot_password and snapshots.user must be set together."
  }
}

variable "snapshot_s3_credentials" {
  type        = object({ access_key = string, secret_key = string })
  default     = null
  sensitive   = true
  description = "The credentials with which the hosts upload to `snapshots.s3`. By default, they use their instance role."

  validation {
    condition     = var.snapshot_s3_credentials == null || try(var.snapshots.s3, null) != null
    error_message = "snapshot_s3_credentials has no effect without snapshots.s3."
  }
}

## Certificates

variable "key_algorithm" {
  type        = string
  default     = "RSA-2048"
  description = "The algorithm for all keys: RSA-2048, RSA-3072, RSA-4096, ECDSA-P256, ECDSA-P384 or Ed25519."

  validation {
    condition     = contains(["RSA-2048", "RSA-3072", "RSA-4096", "ECDSA-P256", "ECDSA-P384", "Ed25519"], var.key_algorithm)
    error_message = "The key algorithm must be RSA-2048, RSA-3072, RSA-4096, ECDSA-P256, ECDSA-P384 or Ed25519."
  }
}

variable "ca_validity_hours" {
  type        = number
  default     = 87600
  description = "The validity period of a new CA, in hours."
}

variable "certificate_validity_hours" {
  type        = number
  default     = 8760
  description = "The validity period of a new certificate, in hours."
}

variable "revoke_on_removal" {
  type        = bool
  default     = false
  nullable    = false
  description = "If true, removing a member or a control plane node revokes its etcd certificates, without a restart. Changing this input restarts the members one at a time."

  validation {
    condition     = !var.revoke_on_removal || length(var.keep_existing_config) == 0
    error_message = "A member in keep_existing_config would still accept revoked certificates. Remove all names from that list."
  }

  validation {
    condition     = !var.revoke_on_removal || length(local.stacked_members) == 0
    error_message = "Stacked members keep kubeadm's settings, and would still accept revoked certificates. Convert them first: remove `stacked`."
  }

  validation {
    condition     = !var.revoke_on_removal || !anytrue([for flag in flatten([for flags in concat([var.extra_args], values(var.member_extra_args)) : keys(flags)]) : can(regex("-crl-file$", flag))])
    error_message = "The members have their own CRL flags. Remove those flags, and add the serial numbers from their files to revoked_serials."
  }
}

variable "renew_before_hours" {
  type        = number
  default     = null
  description = "Renew certificates this many hours before they expire. Defaults to 30% of their validity period."
}

variable "default_sans" {
  type        = bool
  default     = true
  description = "If false, certificates omit the member name, localhost and the loopback addresses, which a CA with name constraints may not permit."
}

variable "member_sans" {
  type        = map(list(string))
  default     = {}
  description = "Additional subject alternative names for individual members, keyed by member name."

  validation {
    condition     = length(setsubtract(keys(var.member_sans), keys(var.members))) == 0
    error_message = "Each name must be a key of members."
  }
}

## Existing CA and adoption

variable "keep_existing_config" {
  type        = list(string)
  default     = []
  description = "Adopted members that keep their existing configuration. Their units or manifests, settings, certificates and kubelets are not changed until you remove them from this list."

  validation {
    condition     = length(setsubtract(var.keep_existing_config, keys(var.members))) == 0
    error_message = "Each name must be a key of members."
  }
  validation {
    condition     = length(var.keep_existing_config) == 0 || length(var.certificate_authorities) == 1
    error_message = "Cannot rotate the CA while members keep their existing configuration. Remove them from keep_existing_config and apply first."
  }
}

variable "adopted_ca" {
  type        = string
  default     = "etcd-ca"
  description = "The entry in certificate_authorities that ca_certificate_pem and ca_private_key_pem belong to."

  validation {
    condition     = var.ca_certificate_pem == null || contains(var.certificate_authorities, var.adopted_ca)
    error_message = "ca_certificate_pem has no effect, because certificate_authorities does not list adopted_ca. Set adopted_ca to the name of your CA. If that CA was rotated out, remove ca_certificate_pem, and ca_private_key_pem or ca_sign_command."
  }
}

variable "ca_certificate_pem" {
  type        = string
  default     = null
  description = "The certificate of an existing CA. By default, a new CA is generated."
}

variable "ca_chain_pem" {
  type        = string
  default     = null
  description = "For an intermediate CA, its certificate and any others below the root, which goes in ca_certificate_pem. The members trust the root, and present this chain."

  validation {
    condition     = var.ca_chain_pem == null || var.ca_certificate_pem != null
    error_message = "ca_chain_pem requires the root certificate in ca_certificate_pem."
  }
}

variable "ca_private_key_pem" {
  type        = string
  default     = null
  sensitive   = true
  description = "The private key of an existing CA, or of the first certificate in ca_chain_pem. It is stored encrypted in the state and never copied to a host."
}

variable "ca_sign_command" {
  type        = string
  default     = null
  description = "In place of ca_private_key_pem, the name of a sign_command block, which signs the certificates with a CA whose key stays outside Quorate."

  validation {
    condition     = var.ca_sign_command == null || var.ca_certificate_pem != null
    error_message = "ca_sign_command requires the certificate of its CA in ca_certificate_pem."
  }
}
