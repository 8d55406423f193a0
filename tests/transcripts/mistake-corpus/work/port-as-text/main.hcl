data "host" "a" {
  address = "10.0.0.6"
  port    = "70000"
}
