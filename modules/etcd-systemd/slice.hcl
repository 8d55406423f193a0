locals {
  weights = var.unit_settings == null ? "" : join("", [for name, value in var.unit_settings : "${name}=${value}\n" if endswith(name, "Weight") && value != null])
}

# A weight counts only among siblings, and the member is alone in its slice. It is the slice that
# competes with pods and other services.
resource "host_file" "slice" {
  for_each = { for name, address in local.services : name => address if local.weights != "" && !contains(var.keep_existing_config, name) }

  host    = local.hosts[each.key]
  path    = "/etc/systemd/system/etcd.slice"
  content = "[Slice]\n${local.weights}"
}
