data "kubernetes_release" "tools" {
  version = "1.34.3"
  arch    = data.host.infra0.arch
}

resource "host_file" "kubectl" {
  host   = data.host.infra0
  path   = "/usr/local/bin/kubectl"
  mode   = "0755"
  source = "${data.kubernetes_release.tools.directory}/kubectl"
  sha256 = data.kubernetes_release.tools.checksums.kubectl
}
