# Installs containerd and kubelet on three Debian hosts, then runs etcd on them as static pods.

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
  packages         = ["containerd", "kubelet", "kubeadm"]
  package_versions = { kubelet = "${local.version}*", kubeadm = "${local.version}*" }

  runtime = {
    service = "containerd.service"
    file    = "/etc/containerd/config.toml"
    content = <<-EOT
      version = 2

      [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "registry.k8s.io/pause:3.10.1"

      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
        runtime_type = "io.containerd.runc.v2"

      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
        SystemdCgroup = true
    EOT
  }
}

module "etcd" {
  source             = "builtin:etcd-static-pod"
  members            = local.members
  hosts              = data.host.etcd
  etcd_version       = "3.6.17"
  kubernetes_version = local.version
}

output "endpoints" {
  value = module.etcd.endpoints
}
