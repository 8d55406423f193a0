variable "size" {
  type = number
}

variable "names" {
  type = list(string)
}

locals {
  greeting = "good day"
}

resource "terraform_data" "all" {
  input = var.size
}

output "greeting" {
  value = "${local.greeting}, ${join(" and ", var.names)}"
}

resource "terraform_data" "each" {
  for_each = toset(var.names)
  input    = "${each.key}: ${terraform_data.all.output}"
}

output "each" {
  value = [for n in var.names : "${n}=${terraform_data.each[n].output}"]
}
