data "containerd_release" "this" {
  version = "2.3.8"
  arch    = data.host.infra0.arch
}
