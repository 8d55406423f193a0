quorate {
  backend "s3" {
    bucket = "example-etcd-states"
    key    = "prod/kubernetes.json"
    region = "eu-central-1"
  }
}
