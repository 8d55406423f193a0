quorate {
  backend "s3" {
    bucket         = "states"
    key            = "prod/state.json"
    region         = "us-east-1"
    endpoint       = "http://10.77.0.1:8333"
    use_path_style = true
  }
}
