locals {
  # Each is an etcd member and a Kubernetes node. Edit this map to add, replace or remove one.
  machines = { cp0 = "10.77.0.11", cp1 = "10.77.0.12", cp2 = "10.77.0.13" }

  pod_subnet = "10.244.0.0/16" # permanent after the first apply
}

module "etcd" {
  source        = "builtin:etcd-systemd"
  host_user     = "root"
  members       = local.machines
  etcd_version  = "3.6.17"
  etcd_mirror   = "/root/.cache/quorate-lab/mirror-c8b8d94a176d"
  snapshots     = { schedule = "daily", keep = 7 } # add `s3` or `copy` to keep them off the hosts
  data_dir      = "/var/lib/quorate-etcd"          # `kubeadm reset` empties /var/lib/etcd
  unit_settings = { CPUWeight = 10000, IOWeight = 10000, OOMScoreAdjust = -999 }
}

module "preparation" {
  source              = "builtin:host-preparation"
  hosts               = module.kubernetes.hosts
  containerd_version  = "2.3.8"
  runc_version        = "1.6.1"
  cni_plugins_version = "1.10.0"
  runtime_mirror      = "/dev/shm/examples/machines/mirror"
}

module "kubernetes" {
  source             = "builtin:control-plane"
  etcd               = module.etcd
  host_user          = "root"
  nodes              = local.machines
  workers            = { w0 = "10.77.0.14", w1 = "10.77.0.15" }
  kubernetes_version = "1.33.4"
  kubernetes_mirror  = "/dev/shm/examples/machines/mirror"
  encryption_keys    = ["key1"]
  manifests          = { cni = local.flannel } # in cni.hcl

  # The locals are in hardening.hcl.
  files                 = local.files
  # These two settings are only for the lab's cgroup v1.
  kubelet_configuration   = merge(local.kubelet, { failCgroupV1 = false })
  ignore_preflight_errors = ["SystemVerification"]

  cluster_configuration = {
    networking        = { podSubnet = local.pod_subnet }
    apiServer         = local.api_server
    controllerManager = local.controller_manager
    scheduler         = local.scheduler
  }
}
