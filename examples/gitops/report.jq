# Turns "quorate status -json" into the cells of a row. The input is [] if that command has failed.

def cell: if . == null or . == "" then "unknown" else gsub("[^\\w ,.:-]"; "") end;
def health($members):
  if $members == [] then "unknown"
  else "\($members | map(select(.is_healthy)) | length) of \($members | length) healthy" end;
def oldest(time): [.clusters[]? | time // "never"] | if index("never") then "never" else min end;

.[0] | [.clusters[]?.members[]] as $members | [
  ([health($members)] + ([.findings[]?.name] | unique) | join(", ")),
  ([$members[].version | select(. != "")] | unique | join(", ")),
  ([.. | .days_left? | numbers] | min | if . then "in \(.) days" else null end),
  oldest(.last_snapshot),
  oldest(.last_proven_restore)
] | map(cell) | join(" | ")
