data "runc_release" "this" {
  version = "1.6.1"
  arch    = data.host.infra0.arch
}
