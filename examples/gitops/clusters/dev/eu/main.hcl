quorate {
  backend "s3" {
    bucket = "example-etcd-states"
    key    = "dev/eu.json"
    region = "eu-central-1"
  }
}

module "etcd" {
  source = "../../../shared"

  members = {
    dev0 = "10.0.2.6"
  }
}

output "endpoints" {
  value = module.etcd.endpoints
}
