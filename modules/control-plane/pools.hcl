# A pool is no resource. Its workers have the same objects as those in `workers`, under their own
# names, so a move to another pool updates a worker and never replaces it.
variable "pools" {
  type        = any
  default     = {}
  nullable    = false
  description = "Groups of workers, by name. Each has `workers`, a map from node name to address, and optionally `labels`, `taints`, `kubelet_flags`, `kubelet_configuration`, `max_unavailable`, `drain_timeout` and `kubelet_version`."

  validation {
    condition     = can(keys(var.pools))
    error_message = "This must be a map from pool name to pool: { web = { workers = { web0 = \"10.0.0.21\" } } }."
  }
  validation {
    condition     = try(length([for name in keys(var.pools) : "pools.${name}" if !try(alltrue([for node in keys(var.pools[name].workers) : tostring(var.pools[name].workers[node]) != null]), false)]) == 0, true)
    error_message = "In ${join(", ", [for name in keys(var.pools) : "pools.${name}" if !try(alltrue([for node in keys(var.pools[name].workers) : tostring(var.pools[name].workers[node]) != null]), false)])}: a pool needs `workers`, a map from node name to address: { workers = { web0 = \"10.0.0.21\" } }."
  }
  validation {
    condition     = try(length(flatten([for name, pool in var.pools : [for field in setsubtract(keys(pool), local.pool_fields) : "pools.${name}.${field}"]])) == 0, true)
    error_message = "In ${join(", ", flatten([for name, pool in var.pools : [for field in setsubtract(keys(pool), local.pool_fields) : "pools.${name}.${field}"]]))}: a pool can have only these fields: ${join(", ", local.pool_fields)}."
  }
  validation {
    condition     = try(length(flatten([for name, pool in var.pools : [for field in ["labels", "kubelet_configuration"] : "pools.${name}.${field}" if !can(merge(try(pool[field], null)))]])) == 0, true)
    error_message = "In ${join(", ", flatten([for name, pool in var.pools : [for field in ["labels", "kubelet_configuration"] : "pools.${name}.${field}" if !can(merge(try(pool[field], null)))]]))}: this must be a map, as in labels = { tier = \"web\" }."
  }
  validation {
    condition     = try(length([for name in keys(var.pools) : "pools.${name}" if !can(regex("^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$", name))]) == 0, true)
    error_message = "In ${join(", ", [for name in keys(var.pools) : "pools.${name}" if !can(regex("^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$", name))])}: the name of a pool may contain only lowercase letters, digits and '-', and at most 63 of them."
  }
  validation {
    condition     = try(length([for name, places in { for node in flatten([keys(var.nodes), keys(var.workers), [for pool in var.pools : keys(pool.workers)]]) : node => node... } : name if length(places) > 1]) == 0, true)
    error_message = "Listed twice: ${join(", ", [for name, places in { for node in flatten([keys(var.nodes), keys(var.workers), [for pool in var.pools : keys(pool.workers)]]) : node => node... } : name if length(places) > 1])}. A node can be in only one of `nodes`, `workers` and the pools. To move a worker, remove it from its previous place in the same change."
  }
  validation {
    condition     = try(length([for name, pool in var.pools : "pools.${name}.kubelet_version" if lookup(pool, "kubelet_version", null) != null && !can(regex("^v?1\\.[0-9]+\\.[0-9]+$", pool.kubelet_version))]) == 0, true)
    error_message = "In ${join(", ", [for name, pool in var.pools : "pools.${name}.kubelet_version" if lookup(pool, "kubelet_version", null) != null && !can(regex("^v?1\\.[0-9]+\\.[0-9]+$", pool.kubelet_version))])}: this must be an exact release, such as 1.36.8."
  }
  validation {
    condition     = try(length([for name, pool in var.pools : "pools.${name}" if var.kubernetes_version == null && lookup(pool, "kubelet_version", null) != null]) == 0, true)
    error_message = "In ${join(", ", [for name, pool in var.pools : "pools.${name}" if var.kubernetes_version == null && lookup(pool, "kubelet_version", null) != null])}: kubelet_version requires kubernetes_version."
  }
  # `data "host"` and the nodes refuse these too, but their errors cannot point at this input.
  validation {
    condition     = try(length(flatten([for name, pool in var.pools : [for node, address in pool.workers : "pools.${name}.workers.${node}" if can(regex("@|^[^:]*:[^:]*$|^\\[|^([0-9]+[.])+0[0-9][0-9.]*$", address))]])) == 0, true)
    error_message = "In ${join(", ", flatten([for name, pool in var.pools : [for node, address in pool.workers : "pools.${name}.workers.${node}" if can(regex("@|^[^:]*:[^:]*$|^\\[|^([0-9]+[.])+0[0-9][0-9.]*$", address))]]))}: write each address without a user, a port, brackets or leading zeros. The user belongs in `host_user`, and an SSH port in your SSH configuration."
  }
}

locals {
  pool_fields = ["workers", "labels", "taints", "kubelet_flags", "kubelet_configuration", "max_unavailable", "drain_timeout", "kubelet_version"]

  workers   = merge(var.workers, [for pool in var.pools : { for name, address in pool.workers : name => tostring(address) }]...)
  addresses = merge(var.nodes, local.workers)

  # By node name: the name of its pool, and the fields that the pool sets.
  pool_names    = merge([for name, pool in var.pools : { for worker in keys(pool.workers) : worker => name }]...)
  pool_settings = { for name, pool in var.pools : name => { for field, value in pool : field => value if field != "workers" && value != null } }
  pool          = { for name in keys(local.addresses) : name => try(local.pool_settings[local.pool_names[name]], {}) }
}

# What applies to each node: the entry of its role, its pool and its own entry. The last one wins.
locals {
  layers = { for name in keys(local.addresses) : name => [
    try(var.node_registration[contains(keys(var.nodes), name) ? "nodes" : "workers"], {}),
    local.pool[name],
    try(var.node_registration[name], {}),
  ] }

  labels   = { for name, layers in local.layers : name => merge([for layer in layers : lookup(layer, "labels", null)]...) }
  kubelets = { for name, layers in local.layers : name => merge([for layer in layers : lookup(layer, "kubelet_configuration", null)]...) }

  # Labels and kubelet settings are merged key by key. Taints and flags are replaced as a whole.
  registration = { for name, layers in local.layers : name => {
    taints        = lookup(merge(layers...), "taints", null)
    kubelet_flags = lookup(merge(layers...), "kubelet_flags", null)
    labels        = length(local.labels[name]) == 0 ? null : local.labels[name]
    kubelet_patch = length(local.kubelets[name]) == 0 ? null : yamlencode(local.kubelets[name])
  } }
}
