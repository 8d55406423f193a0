"""What `--kubernetes` adds: the README's cluster, its operations and its judge."""
