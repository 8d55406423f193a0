# Three members from an etcd release, with a YAML configuration, snapshots, metrics and a firewall.

locals {
  # API server hosts that are not etcd members.
  api_servers = { master1 = "192.168.1.10" }
}

module "etcd" {
  source    = "builtin:etcd-systemd"
  host_user = "root"

  members = {
    etcd-node1 = "192.168.1.1"
    etcd-node2 = "192.168.1.2"
    etcd-node3 = "192.168.1.3"
  }

  etcd_version  = "3.6.17"
  settings_file = "/etc/etcd/etcd-config.yml"
  ca_file       = "/etc/etcd/ca.crt"
  cert_file     = "/etc/etcd/server.crt"
  key_file      = "/etc/etcd/server.key"
  extra_args    = { initial-cluster-token = "etcd-cluster" }

  snapshots    = { schedule = "*-*-* 02:00:00", keep = 14 }
  metrics_urls = ["http://0.0.0.0:2381"]
  clients      = values(local.api_servers)
}

data "host" "api_server" {
  for_each = local.api_servers

  name    = each.key
  address = each.value
  user    = "root"
}

resource "host_file" "etcd_ca" {
  for_each = data.host.api_server

  host    = each.value
  path    = "/etc/kubernetes/pki/etcd/ca.crt"
  content = module.etcd.ca_certificate_pem
}

resource "pki_certificate" "api_server" {
  for_each = data.host.api_server

  host    = each.value
  ca      = module.etcd.ca
  profile = "apiserver-etcd-client"
}

output "apiserver_flags" {
  value = module.etcd.apiserver_flags
}

output "prometheus_scrape_config" {
  value = module.etcd.prometheus_scrape_config
}
