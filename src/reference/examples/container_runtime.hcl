resource "container_runtime" "this" {
  host = data.host.infra0
}
