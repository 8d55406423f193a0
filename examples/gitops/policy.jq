# Each string that this filter outputs rejects the plan. The input is "quorate show -json".
# Quorate itself refuses what would lose quorum, so these rules are about what it would only report.

# The clusters of the other waves may be small from the start.
def needs_three_voters: $wave == "prod";

def is_removed: .change.actions | index("delete");
def stays: .change.actions | inside(["no-op", "update"]);

# Counts the voting members of a module, with `side` as .before or .after. A plan has no change for
# a member on an unreachable host, which stays as it is.
def voters($name; side):
  [.resource_changes[]? | select(.type | test("^etcd_(static_pod|service)$")) |
    select(.address | startswith("lost_host") | not) |
    select((.module_address // "etcd") == $name) |
    select(.change | side | . != null and .learner != true) | .address] +
  [.unreached_hosts[]?.objects[] |
    select(ltrimstr("\($name).") | test("^etcd_(static_pod|service)\\."))] |
  unique | length;

# This judges the resulting cluster, whichever kinds of change lead to it.
def too_small:
  (.summary.clusters[] | select(all(.changes[]; .kind != "stop_managing")) | .name) as $name |
  voters($name; .after) as $voters |
  select($voters < 3) |
  select(needs_three_voters or $voters < voters($name; .before)) |
  "The cluster would have fewer than three voting members, which tolerate no failure.";

def hides_earlier_data:
  .summary.clusters[].earlier_data | select(length > 0) |
  "It creates an empty cluster, although \(map(.host) | join(", ")) has data of an earlier cluster.";

def removes_last_ca:
  [.resource_changes[]? | select(.type == "pki_ca")] | group_by([.module_address, .name])[] |
  select(any(is_removed) and (any(stays) | not)) |
  "It removes \(map(select(is_removed).address) | join(", ")), " +
    "and no other CA stays that members and clients trust.";

# The apply needs an identity that is a recipient both before and after it.
def swaps_recipients:
  .summary.recipients | select(.added != [] and .removed != []) |
  "Add and remove recipients in two pull requests, so that the pipeline can apply each.";

select($operation != "destroy") | too_small, hides_earlier_data, removes_last_ca, swaps_recipients
