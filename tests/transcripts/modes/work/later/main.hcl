data "host" "a" {
  root = "hosts/a"
}

resource "host_file" "new" {
  host    = data.host.a
  path    = "/etc/motd"
  content = "one"
}

resource "terraform_data" "many" {
  count = 2
  input = count.index
}
