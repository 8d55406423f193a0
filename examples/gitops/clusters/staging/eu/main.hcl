quorate {
  backend "s3" {
    bucket = "example-etcd-states"
    key    = "staging/eu.json"
    region = "eu-central-1"
  }
}

module "etcd" {
  source = "../../../shared"

  members = {
    staging0 = "10.0.1.6"
  }
}

output "endpoints" {
  value = module.etcd.endpoints
}
