# Installs CRI-O and kubelet on three hosts, then runs etcd on them as static pods.

locals {
  members = { etcd01 = "10.107.88.15", etcd02 = "10.107.88.16", etcd03 = "10.107.88.17" }
  version = "1.34.3"
}

data "host" "etcd" {
  for_each = local.members

  name    = each.key
  address = each.value
  user    = "root"
}

module "prepared" {
  source           = "builtin:host-preparation"
  hosts            = data.host.etcd
  packages         = ["iproute-tc", "cri-o", "kubelet", "kubeadm", "kubectl"]
  package_versions = { kubelet = "${local.version}*", kubeadm = "${local.version}*", kubectl = "${local.version}*" }

  runtime = {
    service = "crio.service"
    file    = "/etc/crio/crio.conf.d/10-cgroup.conf"
    content = "[crio.runtime]\ncgroup_manager = \"systemd\"\n"
  }
}

module "etcd" {
  source             = "builtin:etcd-static-pod"
  members            = local.members
  hosts              = data.host.etcd
  kubernetes_version = local.version
}

output "endpoints" {
  value = module.etcd.endpoints
}
