quorate {
  backend "s3" {
    bucket               = "states"
    key                  = "prod/etcd"
    region               = "eu-central-1"
    encrypt              = true
    use_lockfile         = true
    dynamodb_table       = "locks"
    profile              = "prod"
    endpoints            = { s3 = "https://s3.example" }
    skip_region_validation = true
    acess_key            = "x"
  }
}
