resource "kubernetes_manifest" "monitoring" {
  name     = "monitoring"
  nodes    = { cp0 = data.host.infra0 }
  manifest = yamlencode({ apiVersion = "v1", kind = "Namespace", metadata = { name = "monitoring" } })
}
