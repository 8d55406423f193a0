resource "container_runtime" "this" {
  host          = data.host.infra0
  containerd    = data.containerd_release.this
  runc          = data.runc_release.this
  cni_plugins   = data.cni_plugins_release.this
  sandbox_image = "registry.k8s.io/pause:3.10.2"
}
