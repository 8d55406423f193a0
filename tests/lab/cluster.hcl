# The configuration of `cluster`, which writes each of the other locals to a file of its own.
locals {
  # With the default deadline of 10 seconds, a leader on an overloaded machine exits.
  leader_election = {
    leader-elect-lease-duration = "40s"
    leader-elect-renew-deadline = "30s"
    leader-elect-retry-period   = "5s"
  }

  # Otherwise, open watches delay each restart by 30 seconds.
  fast_restarts = { shutdown-watch-termination-grace-period = "1s" }
}

data "host" "node" {
  for_each = merge(local.nodes, local.workers)

  name    = each.key
  address = each.value
}

module "etcd" {
  source       = "builtin:etcd-systemd"
  members      = { infra0 = "10.77.0.11", infra1 = "10.77.0.12", infra2 = "10.77.0.13" }
  etcd_version = "3.6.17"
  etcd_mirror  = local.etcd_mirror
  extra_args   = { heartbeat-interval = "250", election-timeout = "2500" }
}

module "prepared" {
  source  = "builtin:host-preparation"
  hosts   = data.host.node
  modules = []
  sysctls = { "net.ipv4.ip_forward" = "1" }
  runtime = {
    service = "containerd.service"
    file    = "/etc/containerd/config.toml"
    content = "${file("containerd.toml")}${local.runtime_settings}"
  }
}

module "kubernetes" {
  source                 = "builtin:control-plane"
  etcd                   = module.etcd
  hosts                  = data.host.node
  nodes                  = local.nodes
  workers                = local.workers
  control_plane_endpoint = "10.77.0.1:6443"
  files                  = local.files
  kubelet_configuration  = merge(local.lab_kubelet_configuration, local.kubelet_configuration)

  ignore_preflight_errors = local.ignore_preflight_errors

  cluster_configuration = {
    apiServer = {
      extraArgs    = merge(local.fast_restarts, local.api_server_args)
      extraVolumes = local.api_server_volumes
    }
    controllerManager = { extraArgs = merge(local.leader_election, local.controller_manager_args) }
    scheduler         = { extraArgs = merge(local.leader_election, local.scheduler_args) }
  }
}
