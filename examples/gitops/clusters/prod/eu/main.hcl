quorate {
  backend "s3" {
    bucket = "example-etcd-states"
    key    = "prod/eu.json"
    region = "eu-central-1"
  }
}

module "etcd" {
  source = "../../../shared"

  members = {
    prod0 = "10.0.3.6"
    prod1 = "10.0.3.7"
    prod2 = "10.0.3.8"
  }
}

output "endpoints" {
  value = module.etcd.endpoints
}
