variable "etcd" {
  type        = any
  description = "The module of the etcd cluster, such as `module.etcd`."

  validation {
    condition     = try(length(setsubtract(["endpoints", "ca", "ca_certificate_pem"], keys(var.etcd))) == 0, false)
    error_message = "Pass the whole etcd module: etcd = module.etcd."
  }
  # A variable depends on whatever its validations read. On the other inputs, these would make the
  # hosts and the downloads wait for etcd.
  validation {
    condition     = try(length(var.etcd.kubernetes_nodes.stacked) == 0 || toset(keys(var.nodes)) == toset(var.etcd.kubernetes_nodes.stacked), true)
    error_message = "With stacked etcd, the nodes must be the members. To add a node, first convert the members to systemd: remove `stacked = true` from the etcd module, and apply."
  }
  validation {
    condition     = try(length(var.etcd.kubernetes_nodes.stacked) == 0 || var.kubernetes_version == null, true)
    error_message = "With kubernetes_version, Quorate installs and upgrades Kubernetes, which it cannot do while kubeadm runs etcd. First convert the members to systemd: remove `stacked = true` from the etcd module, and apply."
  }
  validation {
    condition     = try(length(setsubtract(keys(var.nodes), var.etcd.kubernetes_nodes.control_planes)) == length(var.nodes), true)
    error_message = "A node cannot also be in `control_planes` of the etcd module, which is for API servers that another tool owns. See docs/adopt-kubernetes.md, \"Move from control_planes to the module\"."
  }
}

variable "nodes" {
  type        = map(string)
  description = "The control plane nodes, as a map from node name to the IP address of its API server. Their kubelets must not run etcd members, unless those are `stacked`."

  validation {
    condition     = !anytrue([for address in var.nodes : strcontains(address, "@")])
    error_message = "An address cannot have a user. Write only the address here, and set host_user = \"root\" in this module."
  }
  validation {
    condition     = length(var.nodes) > 0 && alltrue([for address in var.nodes : strcontains(address, "@") || can(cidrhost("${address}/32", 0))])
    error_message = "A control plane needs at least one node, and each needs an IP address: { cp0 = \"10.0.0.11\" }."
  }
  validation {
    condition     = alltrue([for name in keys(var.nodes) : can(regex("^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$", name))])
    error_message = "A node name may contain only lowercase letters, digits, '-' and '.'."
  }
}

variable "control_plane_endpoint" {
  type        = string
  default     = null
  description = "The address and port of the API servers' load balancer, or a DNS name. It must outlive the nodes, because every kubeconfig contains it. By default, each node reaches the API servers through an HAProxy of its own, on 127.0.0.1:7445. The choice is permanent."
}

variable "workers" {
  type        = map(string)
  default     = {}
  description = "The worker nodes that are in no pool, as a map from node name to address."

  validation {
    condition     = !anytrue([for address in var.workers : strcontains(address, "@")])
    error_message = "An address cannot have a user. Write only the address here, and set host_user = \"root\" in this module."
  }
  validation {
    condition     = length(setsubtract(keys(var.workers), keys(var.nodes))) == length(var.workers)
    error_message = "A node cannot be both a worker and a control plane node."
  }
  # `data "host"` and the nodes refuse these too, but their errors cannot point at this input.
  validation {
    condition     = !anytrue([for address in var.workers : can(regex("^[^:]*:[^:]*$|^\\[", address))])
    error_message = "Write each address without a port or brackets. An SSH port belongs in your SSH configuration, or in a data.host in `hosts`."
  }
  validation {
    condition     = !anytrue([for address in var.workers : can(regex("^([0-9]+[.])+0[0-9][0-9.]*$", address))])
    error_message = "Write each IPv4 address without leading zeros: ssh would read 10.0.0.021 as 10.0.0.17."
  }
  validation {
    condition     = alltrue([for name in keys(var.workers) : length(name) <= 63])
    error_message = "A name is longer than the 63 characters that Kubernetes allows a node."
  }
}

variable "node_registration" {
  type        = any
  default     = {}
  nullable    = false
  description = "The `labels`, `taints`, `kubelet_flags` and `kubelet_configuration` of all `nodes`, of all `workers`, or of one node by its name. With { nodes = { taints = [] } }, the control plane nodes take pods. A node's own entry wins over its pool, which wins over its role. Changed flags are refused on a running node, except for node-labels."

  validation {
    condition     = try(length(setsubtract(keys(var.node_registration), concat(["nodes", "workers"], keys(local.addresses)))) == 0, false)
    error_message = "Each key must be \"nodes\", \"workers\" or the name of a node: { nodes = { taints = [] } }."
  }
  validation {
    condition     = try(alltrue([for entry in var.node_registration : length(setsubtract(keys(entry), ["labels", "taints", "kubelet_flags", "kubelet_configuration"])) == 0]), false)
    error_message = "An entry can have only `taints`, `labels`, `kubelet_flags` and `kubelet_configuration`."
  }
  validation {
    condition     = try(alltrue([for entry in var.node_registration : can(merge(try(entry.labels, null), try(entry.kubelet_configuration, null)))]), true)
    error_message = "`labels` and `kubelet_configuration` must be maps: labels = { tier = \"web\" }."
  }
}

variable "host_user" {
  type        = string
  default     = null
  description = "The SSH user. Defaults to the user in your SSH configuration."
}

variable "hosts" {
  type        = any
  default     = {}
  description = "A map from node name to data.host. By default, each host is derived from the node's address and host_user."

  validation {
    condition     = length(setsubtract(keys(var.hosts), keys(local.addresses))) == 0
    error_message = "Each name in hosts must be in nodes, in workers or in a pool."
  }
}

variable "kubernetes_version" {
  type        = string
  default     = null
  description = "The Kubernetes release, such as 1.37.3. Quorate installs its kubeadm, kubelet and kubectl on all nodes, and raising it upgrades the cluster. If null, you install and upgrade them."

  validation {
    condition     = var.kubernetes_version == null ? true : can(regex("^v?1\\.[0-9]+\\.[0-9]+$", var.kubernetes_version))
    error_message = "kubernetes_version must be an exact release, such as 1.37.3."
  }
}

variable "emulated_version" {
  type        = string
  default     = null
  description = "The exact release that the cluster ran before, one minor version below kubernetes_version. While it is set, only the control plane components run the new release, and the upgrade can be rolled back. Remove it to complete the upgrade."

  validation {
    condition     = var.emulated_version == null ? true : can(regex("^v?1\\.[0-9]+\\.[0-9]+$", var.emulated_version))
    error_message = "emulated_version must be an exact release, such as 1.36.8."
  }

  validation {
    condition     = var.emulated_version == null || var.kubernetes_version != null
    error_message = "emulated_version requires kubernetes_version."
  }
}

variable "kubernetes_mirror" {
  type        = string
  default     = null
  description = "A base URL or a local directory to fetch kubernetes_version from instead of dl.k8s.io. It contains vVERSION/bin/linux/ARCH/kubeadm beside kubeadm.sha256, and likewise kubelet and kubectl."

  validation {
    condition     = var.kubernetes_mirror == null || var.kubernetes_version != null
    error_message = "kubernetes_mirror requires kubernetes_version."
  }
}

variable "cri_socket" {
  type        = string
  default     = null
  description = "The container runtime socket. Set this if kubeadm cannot detect it."
}

variable "cluster_configuration" {
  type        = any
  default     = {}
  description = "Additional ClusterConfiguration fields, such as networking = { podSubnet = \"10.244.0.0/16\" }. Changes to apiServer, controllerManager, scheduler and certificateValidityPeriod reach a running cluster. Other changes are refused."
}

variable "kubelet_configuration" {
  type        = any
  default     = {}
  description = "KubeletConfiguration fields. The cgroup driver defaults to that of the host's container runtime. A change restarts the kubelets, one at a time."
}

variable "files" {
  type        = map(string)
  default     = {}
  description = "Files that flags name, such as an audit policy, as a map from a path on the control plane nodes to its content. A component must mount each in its extraVolumes, and restarts when the file changes. A content is stored in plaintext, unless it is sensitive. If it is null, the file stays as the nodes have it, and is sealed in the state for new nodes."
}

variable "manifests" {
  type        = map(string)
  default     = {}
  nullable    = false
  description = "Kubernetes objects to apply, as a map from a name to YAML. Quorate never deletes one, and refuses a Secret that has data. The manifest `cni` is the pod network: it comes first, and its first apply waits until pods can reach each other."
}

variable "encryption_keys" {
  type        = list(string)
  default     = []
  description = "The names of the keys that encrypt Secrets in etcd, such as [\"key1\"]. Quorate generates and seals a key for each new name. The first key encrypts, and all of them decrypt. The name identity stands for plaintext."
}

variable "existing_ca_fingerprints" {
  type        = list(string)
  default     = null
  description = "To create the control plane with keys that you have placed in /etc/kubernetes/pki on a node, the SHA-256 fingerprints of the certificates in its ca.crt. Without them, the plan refuses a CA that is not in the state. Remove this input once the cluster exists."

  validation {
    condition     = alltrue([for fingerprint in coalesce(var.existing_ca_fingerprints, []) : can(regex("^[0-9a-fA-F]{64}$", replace(fingerprint, ":", "")))])
    error_message = "A fingerprint has 64 hexadecimal digits. To print it, run: openssl x509 -noout -fingerprint -sha256 -in ca.crt"
  }
}

variable "ignore_preflight_errors" {
  type        = list(string)
  default     = []
  description = "The kubeadm preflight checks whose errors are treated as warnings."
}

variable "skip_phases" {
  type        = list(string)
  default     = []
  description = "The kubeadm phases to skip, such as addon/kube-proxy."
}
