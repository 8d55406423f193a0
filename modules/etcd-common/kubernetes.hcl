locals {
  control_planes = { for name, address in var.control_planes : name => { host = local.hosts[name], address = address } }
  api_server = {
    ca_file   = "${local.certificates_dir}/etcd/ca.crt"
    cert_file = "${local.certificates_dir}/apiserver-etcd-client.crt"
    key_file  = "${local.certificates_dir}/apiserver-etcd-client.key"
  }
}

resource "kubeadm_cluster" "this" {
  for_each = toset(var.capture_kubernetes_keys ? ["kubeadm"] : [])

  nodes     = local.control_planes
  endpoints = etcd_cluster.this.endpoints

  depends_on = [kubeadm_external_etcd.this]
}
