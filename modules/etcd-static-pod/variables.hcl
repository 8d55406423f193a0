## Everyday inputs

variable "kubernetes_version" {
  type        = string
  default     = null
  description = "The Kubernetes version whose kubeadm defaults determine the manifest and the etcd version. Defaults to the version of the hosts' kubelet when the cluster is created. Members that join later get the same version."

  validation {
    condition     = var.kubernetes_version == null ? true : can(regex("^v?1\\.[0-9]+(\\.[0-9]+)?$", var.kubernetes_version))
    error_message = "The Kubernetes version must look like 1.34 or 1.34.1."
  }
}

variable "control_planes" {
  type        = map(string)
  default     = {}
  description = "The control plane nodes of a kubeadm cluster that you manage yourself, as a map from host name to API server address. Each gets the etcd CA and a client certificate, and its API server is kept pointed at the members. With stacked etcd, a node has the name of its member."

  validation {
    condition     = alltrue([for name, address in var.control_planes : try(var.members[name].address, var.members[name], address) == address])
    error_message = "A control plane node and a member with the same name are the same host, so they must have the same address."
  }
  validation {
    condition     = !anytrue([for name in keys(var.control_planes) : try(var.members[name].learner, false) == true])
    error_message = "A control plane node cannot run a learner, because kubeadm expects the member on each node to serve clients."
  }
  validation {
    condition     = length(var.control_planes) == 0 || (var.name == "etcd" && coalesce(var.client_port, 2379) == 2379)
    error_message = "kubeadm supports only one etcd cluster, so control_planes requires `name` to be etcd and the client port to be 2379."
  }
  validation {
    condition     = var.default_sans || length(var.control_planes) == 0 || contains(var.sans, "127.0.0.1")
    error_message = "An API server connects to the member on its host at 127.0.0.1. Add that address to sans, or remove default_sans."
  }
}

## Certificates

variable "certificates_dir" {
  type        = string
  default     = null
  description = "The certificate directory on each host. Defaults to /etc/kubernetes/pki, or /etc/kubernetes/pki/NAME if `name` is not etcd."
}

## Pod and kubelet

variable "name" {
  type        = string
  default     = "etcd"
  description = "The name of the pod and its manifest. A second etcd cluster on the same hosts needs a different name and different ports."

  validation {
    condition     = var.name == "etcd" || length(setsubtract([var.client_port, var.peer_port, var.metrics_port], [null, 2379, 2380, 2381])) == 3
    error_message = "A second etcd cluster on the same hosts needs different ports. Set client_port, peer_port and metrics_port."
  }
}

variable "image" {
  type        = string
  default     = null
  description = "The etcd image. Defaults to the image that kubeadm uses for this Kubernetes version."

  validation {
    condition     = var.etcd_version == null || var.image == null
    error_message = "The image already determines the etcd version. Remove etcd_version or image."
  }
}

variable "extra_envs" {
  type        = map(string)
  default     = {}
  description = "Environment variables for etcd. Requires Kubernetes 1.31 or later."
}

variable "manifests_dir" {
  type        = string
  default     = "/etc/kubernetes/manifests"
  description = "The kubelet's static pod manifest directory on each host."
}

variable "manage_kubelet" {
  type        = bool
  default     = null
  description = "If true, the kubelet is configured to run etcd. Set to false on hosts whose kubelet belongs to a Kubernetes cluster. Defaults to true if `name` is etcd."
}

variable "cgroup_driver" {
  type        = string
  default     = null
  description = "The kubelet's cgroup driver: systemd or cgroupfs. Defaults to the driver that the container runtime reports."

  validation {
    condition     = var.cgroup_driver == null || coalesce(var.manage_kubelet, var.name == "etcd")
    error_message = "cgroup_driver requires manage_kubelet."
  }
}

variable "tolerate_cgroup_v1" {
  type        = bool
  default     = false
  description = "If true, the kubelet starts on a host with cgroup v1, which it refuses by default from Kubernetes 1.35."

  validation {
    condition     = !var.tolerate_cgroup_v1 || coalesce(var.manage_kubelet, var.name == "etcd")
    error_message = "tolerate_cgroup_v1 requires manage_kubelet."
  }
}
