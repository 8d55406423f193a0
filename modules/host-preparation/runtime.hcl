# Installs the declared runtime on each host that has none, and keeps it at its versions.
locals {
  runtime_hosts = [{}, var.hosts][var.containerd_version == null ? 0 : 1]

  registries = {
    for name, registry in var.registries : name => {
      mirrors            = registry.mirrors
      ca_certificate_pem = registry.ca_certificate_pem
      username           = [null, sensitive(registry.username)][nonsensitive(registry.username == null) ? 0 : 1]
      password           = [null, sensitive(registry.password)][nonsensitive(registry.password == null) ? 0 : 1]
    }
  }
}

# A directory host reports no architecture.
data "containerd_release" "this" {
  for_each = local.runtime_hosts

  version = var.containerd_version
  arch    = coalesce(each.value.arch, "amd64")
  mirror  = var.runtime_mirror
}

data "runc_release" "this" {
  for_each = local.runtime_hosts

  version = var.runc_version
  arch    = coalesce(each.value.arch, "amd64")
  mirror  = var.runtime_mirror
}

data "cni_plugins_release" "this" {
  for_each = local.runtime_hosts

  version = var.cni_plugins_version
  arch    = coalesce(each.value.arch, "amd64")
  mirror  = var.runtime_mirror
}

resource "container_runtime" "this" {
  for_each = local.runtime_hosts

  host        = each.value
  containerd  = data.containerd_release.this[each.key]
  runc        = data.runc_release.this[each.key]
  cni_plugins = data.cni_plugins_release.this[each.key]

  # The `hosts` of the module control-plane have the image that follows from its settings.
  sandbox_image    = var.runtime != null ? null : try(each.value.sandbox_image, "registry.k8s.io/pause:3.10.2")
  environment_file = try(host_file.proxy[each.key].path, null)
  restart_on       = try({ proxy = host_file.proxy[each.key].content }, {})
  registries       = [null, local.registries][length(var.registries) == 0 ? 0 : 1]
  drop_ins         = [null, var.runtime_drop_ins][length(var.runtime_drop_ins) == 0 ? 0 : 1]
}
