# Each version has its own directory and its own objects. The previous version is therefore removed
# only after the members have restarted, and a rollback only has to restore the unit. It would also
# have to restore a `current` symlink, so there is none.
#
# A custom build is packed as a release and not listed as local files, so all managed binaries take
# one tested path. A member's `binary_sha256` is the pinned checksum, so another build of the same
# version restarts it.
locals {
  release         = var.etcd_version == null ? "" : "${var.etcd_version}${var.install_dir == "/opt" ? "" : var.install_dir}"
  release_members = var.etcd_version == null ? {} : { for name, address in local.services : name => var.etcd_version }
  release_tools   = var.etcd_version == null ? [] : startswith(var.etcd_version, "3.4.") ? ["etcdctl"] : ["etcdctl", "etcdutl"]
  release_files = merge([
    for member, version in local.release_members : { for name in concat(["etcd"], local.release_tools) : "${member}/${local.release}/${name}" => { member = member, version = version, name = name } }
  ]...)
}

# A directory host reports no architecture.
data "etcd_release" "member" {
  for_each = local.release_members

  version = each.value
  arch    = coalesce(local.hosts[each.key].arch, "amd64")
  mirror  = var.etcd_mirror
}

resource "host_directory" "release" {
  for_each = { for member, version in local.release_members : "${member}/${local.release}" => { member = member, version = version } }

  host = local.hosts[each.value.member]
  path = "${var.install_dir}/etcd-v${each.value.version}"
}

resource "host_file" "release" {
  for_each = local.release_files

  host   = local.hosts[each.value.member]
  path   = "${host_directory.release["${each.value.member}/${local.release}"].path}/${each.value.name}"
  mode   = "0755"
  source = "${data.etcd_release.member[each.value.member].directory}/${each.value.name}"
  sha256 = data.etcd_release.member[each.value.member].checksums[each.value.name]

  validate_args   = each.value.name == "etcd" ? ["--version"] : ["version"]
  validate_output = each.value.name == "etcd" ? "etcd Version: ${each.value.version}" : null
}

# Scripts that run the tools of the current release.
resource "host_file" "binary" {
  for_each = { for key, file in local.release_files : "${file.member}/${file.name}" => merge(file, { release = key }) if file.name != "etcd" }

  host    = local.hosts[each.value.member]
  path    = "${var.binaries_dir == "/usr/local/bin" && local.hosts[each.value.member].read_only_usr == true ? "${var.install_dir}/bin" : var.binaries_dir}/${each.value.name}"
  mode    = "0755"
  content = "#!/bin/sh\nexec ${host_file.release[each.value.release].path} \"$@\"\n"
}
