# Stages the declared release on every node. Nothing starts these files: the kubeadm resources copy
# them to /usr/local/bin when a node is set up or has its turn.
locals {
  # During a soak period, the cluster keeps the emulated version. Only the control plane components
  # run the new release.
  version           = var.emulated_version == null ? var.kubernetes_version : var.emulated_version
  emulating_version = var.emulated_version == null ? null : var.kubernetes_version

  release_nodes   = local.version == null ? {} : { for name, address in local.addresses : name => trimprefix(local.version, "v") }
  emulating_nodes = local.emulating_version == null ? {} : { for name, address in local.addresses : name => trimprefix(local.emulating_version, "v") }

  # A worker whose pool has a `kubelet_version` gets that release too.
  pinned_nodes = { for name, pool in local.pool : name => trimprefix(pool.kubelet_version, "v") if contains(keys(pool), "kubelet_version") }

  staged_releases = merge(
    { for node, version in local.pinned_nodes : "${node}/${version}" => { node = node, version = version, role = "pinned" } },
    { for node, version in local.release_nodes : "${node}/${version}" => { node = node, version = version, role = "node" } },
    { for node, version in local.emulating_nodes : "${node}/${version}" => { node = node, version = version, role = "emulating" } },
  )
  staged_files = merge([
    for key, release in local.staged_releases : { for name in keys(local.version_args) : "${key}/${name}" => merge(release, { name = name }) }
  ]...)

  version_args = {
    kubeadm = ["version", "-o", "short"]
    kubelet = ["--version"]
    kubectl = ["version", "--client"]
  }

  # A plan shows these values instead of the resources' attributes. See ../etcd-common/README.md.
  review = {
    "host_file.api_proxy"        = { api_servers = local.api_servers }
    "host_file.api_proxy_joined" = { api_servers = local.api_servers }
    "host_file.api_proxy_reload" = {}
    "host_file.api_proxy_unit"   = {}
    "host_file.staged"           = { source = coalesce(var.kubernetes_mirror, "https://dl.k8s.io/release") }

    "host_file.vxlan_firewall"      = {}
    "host_file.vxlan_firewall_unit" = {}
  }
}

# A directory host reports no architecture.
data "kubernetes_release" "node" {
  for_each = local.release_nodes

  version = each.value
  arch    = coalesce(local.hosts[each.key].arch, "amd64")
  mirror  = var.kubernetes_mirror
}

data "kubernetes_release" "emulating" {
  for_each = local.emulating_nodes

  version = each.value
  arch    = coalesce(local.hosts[each.key].arch, "amd64")
  mirror  = var.kubernetes_mirror
}

data "kubernetes_release" "pinned" {
  for_each = local.pinned_nodes

  version = each.value
  arch    = coalesce(local.hosts[each.key].arch, "amd64")
  mirror  = var.kubernetes_mirror
}

locals {
  downloads = { node = data.kubernetes_release.node, emulating = data.kubernetes_release.emulating, pinned = data.kubernetes_release.pinned }
}

resource "host_directory" "staged" {
  for_each = local.staged_releases

  host = local.hosts[each.value.node]
  path = "/opt/kubernetes-v${each.value.version}"
}

resource "host_file" "staged" {
  for_each = local.staged_files

  host   = local.hosts[each.value.node]
  path   = "${host_directory.staged["${each.value.node}/${each.value.version}"].path}/${each.value.name}"
  mode   = "0755"
  source = "${local.downloads[each.value.role][each.value.node].directory}/${each.value.name}"
  sha256 = local.downloads[each.value.role][each.value.node].checksums[each.value.name]

  validate_args   = local.version_args[each.value.name]
  validate_output = each.value.name == "kubeadm" ? "v${each.value.version}" : null
}
