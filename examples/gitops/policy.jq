# Each string that this filter outputs rejects the plan. The input is "quorate show -json".
# Quorate itself refuses what would lose quorum, so these rules are about what it would only report.

def is_removed: .change.actions | index("delete");
def stays: .change.actions | inside(["no-op", "update"]);
def members: [.resource_changes[]? | select(.type | test("^etcd_(static_pod|service)$"))];

select($operation != "destroy") |
(. as $plan | .summary.clusters[] | select(any(.changes[]; .kind == "remove_member")) | .name as $name |
  $plan | members | map(select((.module_address // "etcd") == $name and .change.after != null)) |
  select(length < 3) | "It shrinks \($name) to fewer than three members, which tolerate no failure."),
(.summary.clusters[] | select(.earlier_data | length > 0) |
  "It creates an empty \(.name), although \(.earlier_data | map(.host) | join(", ")) has data of an earlier cluster."),
([.resource_changes[]? | select(.type == "pki_ca")] | group_by([.module_address, .name])[] |
  select(any(is_removed) and (any(stays) | not)) |
  "It removes \(map(select(is_removed).address) | join(", ")), and no other CA stays that members and clients trust.")
