data "host" "a" {
  transport = "directory"
  root      = "hosts/a"
}

resource "host_file" "env" {
  host    = data.host.a
  path    = "/etc/default/etcd"
  mode    = 493
  content = "ETCD_NAME=a\n"
}
