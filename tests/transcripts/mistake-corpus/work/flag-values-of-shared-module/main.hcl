module "prod" {
  source     = "./shared"
  extra_args = { auto-compaction-mode = "weekly", snapshot-count = "lots" }
}
