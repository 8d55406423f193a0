# Updated in place when "input" changes, and replaced when "triggers_replace" changes.
resource "terraform_data" "release" {
  input            = "3.6.17"
  triggers_replace = ["3.6"]
}
