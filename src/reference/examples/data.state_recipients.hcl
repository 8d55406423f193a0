data "state_recipients" "this" {}

output "recipients" {
  value = data.state_recipients.this.public_keys
}
