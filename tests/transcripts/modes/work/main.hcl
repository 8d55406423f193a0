data "host" "a" {
  root = "hosts/a"
}

resource "host_file" "old" {
  host    = data.host.a
  path    = "/etc/motd"
  content = "one"
}

resource "terraform_data" "gone" {
  input = 1
}

resource "terraform_data" "many" {
  count = 2
  input = count.index
}
