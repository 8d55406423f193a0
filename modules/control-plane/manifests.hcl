# Quorate applies these after all other changes, so that one which fails holds up nothing.
resource "kubernetes_manifest" "this" {
  for_each = var.manifests

  name     = each.key
  manifest = each.value
  nodes    = { for name in keys(var.nodes) : name => local.hosts[name] }
  workers  = { for name in keys(local.workers) : name => local.hosts[name] }

  depends_on = [kubeadm_cluster.this]
}
