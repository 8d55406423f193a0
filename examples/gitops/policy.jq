# Each string that this filter outputs rejects the plan. The input is "quorate show -json".

def is_removed: .change.actions | index("delete");
def stays: .change.actions | inside(["no-op", "update"]);

([.resource_changes[]? | select((.type | test("^etcd_(static_pod|service)$")) and is_removed)] | select(length > 1) |
  "It removes or replaces \(length) members. Change one at a time."),
([.resource_changes[]? | select(.type == "pki_ca")] | group_by([.module_address, .name])[] |
  select(any(is_removed) and (any(stays) | not)) |
  "It removes \(map(select(is_removed).address) | join(", ")), and no other CA stays that members and clients trust."),
(.summary.clusters[] | select(.earlier_data | length > 0) |
  "It creates an empty \(.name), although \(.earlier_data | map(.host) | join(", ")) has data of an earlier cluster.")
