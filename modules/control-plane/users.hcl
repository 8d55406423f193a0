variable "users" {
  type        = map(string)
  default     = {}
  nullable    = false
  description = "Who may use the cluster, as a map from a name to a ClusterRole, such as cluster-admin or view. Each can be given a kubeconfig. Removing an entry revokes all kubeconfigs of that user."

  # The resource refuses these too, but its errors cannot point at this input.
  validation {
    condition     = alltrue([for name in keys(var.users) : can(regex("^[A-Za-z0-9_][A-Za-z0-9_.@-]{0,49}$", name))])
    error_message = "A user's name has up to 50 letters, digits and the characters _ . @ -, and starts with a letter, a digit or _."
  }
  validation {
    condition     = alltrue([for role in var.users : can(regex("^[A-Za-z0-9][A-Za-z0-9_.:-]{0,252}$", role))])
    error_message = "Each user needs the name of one ClusterRole: { ada = \"cluster-admin\" }."
  }
}

resource "kubernetes_user" "this" {
  for_each = var.users

  name         = each.key
  cluster_role = each.value
  all_users    = keys(var.users)
  nodes        = { for name in keys(var.nodes) : name => local.hosts[name] }

  depends_on = [kubeadm_cluster.this]
}
