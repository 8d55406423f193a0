resource "kube_proxy" "this" {
  mode                 = "nftables"
  metrics_bind_address = "0.0.0.0:10249"
  nodes                = { cp0 = data.host.infra0 }
}
