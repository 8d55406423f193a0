resource "kubernetes_user" "ada" {
  name         = "ada"
  cluster_role = "view"
  nodes        = { cp0 = data.host.infra0 }
}
