data "cni_plugins_release" "this" {
  version = "1.10.0"
  arch    = data.host.infra0.arch
}
