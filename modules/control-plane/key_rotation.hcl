variable "certificate_authorities" {
  type        = list(string)
  default     = ["kubernetes-ca"]
  nullable    = false
  description = "The names of the generations of keys that Kubernetes trusts. Each has a cluster CA, a front proxy CA and a service account key. The first one signs. To rotate the keys, apply three changes in order: append the new name, move it to the front, then remove the old name."

  # The resources refuse these too, but their errors cannot point at this input.
  validation {
    condition     = contains([1, 2], length(var.certificate_authorities)) && length(distinct(var.certificate_authorities)) == length(var.certificate_authorities)
    error_message = "A cluster needs one name, or two different ones during a rotation."
  }
  validation {
    condition     = alltrue([for name in var.certificate_authorities : can(regex("^[A-Za-z0-9_.-]{1,48}$", name))])
    error_message = "A name has up to 48 letters, digits and the characters - _ ."
  }
}

locals {
  has_first_keys          = length(var.certificate_authorities) == 1 && contains(var.certificate_authorities, "kubernetes-ca")
  certificate_authorities = local.has_first_keys ? null : var.certificate_authorities
}

# kubeadm_cluster begins each step of a rotation, and each kubeadm_node follows. This ends it.
resource "kubernetes_key_rotation" "this" {
  count = local.has_first_keys ? 0 : 1

  cluster     = kubeadm_cluster.this
  nodes       = { for name in keys(var.nodes) : name => local.hosts[name] }
  workers     = { for name in keys(local.workers) : name => local.hosts[name] }
  pod_network = lookup(var.manifests, "cni", null)

  depends_on = [kubeadm_node.control_plane, kubeadm_node.worker]
}
