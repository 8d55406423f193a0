locals {
  # Each is an etcd member and a Kubernetes node. Edit this map to add, replace or remove one.
  machines = { cp0 = "10.0.0.6", cp1 = "10.0.0.7", cp2 = "10.0.0.8" }

  pod_subnet = "10.244.0.0/16" # permanent after the first apply
}

module "etcd" {
  source        = "builtin:etcd-systemd"
  host_user     = "root"
  members       = local.machines
  etcd_version  = "3.6.17"
  snapshots     = { schedule = "daily", keep = 7 } # add `s3` to upload them to a bucket
  data_dir      = "/var/lib/quorate-etcd"          # `kubeadm reset` empties /var/lib/etcd
  unit_settings = { CPUWeight = 10000, IOWeight = 10000, OOMScoreAdjust = -999 }

  # Certificates last ten years, like their CA. Those of a removed machine are revoked.
  certificate_validity_hours = 87600
  revoke_on_removal          = true
}

module "preparation" {
  source              = "builtin:host-preparation"
  hosts               = module.kubernetes.hosts
  containerd_version  = "2.3.8"
  runc_version        = "1.6.1"
  cni_plugins_version = "1.10.0"
}

module "kubernetes" {
  source             = "builtin:control-plane"
  etcd               = module.etcd
  host_user          = "root"
  nodes              = local.machines
  node_registration  = { nodes = { taints = [] } } # the nodes take pods
  kubernetes_version = "1.37.3"
  encryption_keys    = ["key1"]
  users              = { ada = "cluster-admin" }
  manifests          = { cni = local.flannel } # in cni.hcl
  vxlan_firewall     = true

  # The locals are in hardening.hcl.
  files                 = local.files
  kubelet_configuration = local.kubelet
  cluster_configuration = {
    networking        = { podSubnet = local.pod_subnet }
    apiServer         = local.api_server
    controllerManager = local.controller_manager
    scheduler         = local.scheduler

    certificateValidityPeriod = "87600h" # ten years, like the CA
  }
}
