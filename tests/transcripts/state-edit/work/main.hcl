resource "terraform_data" "a" {
  input = 1
}

resource "terraform_data" "b" {
  input            = terraform_data.a.output
  triggers_replace = terraform_data.a.id
}

resource "terraform_data" "many" {
  count = 2
}

module "m" {
  source = "./m"
}
