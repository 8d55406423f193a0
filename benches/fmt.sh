#!/usr/bin/env bash
# Benchmarks `fmt` against `terraform fmt` on files of 10,000 and 100,000 lines.
# Usage: benches/fmt.sh [RUNS [LINES...]]
# shellcheck source=benches/common.sh
. "$(dirname "$0")/common.sh"

# Prints unformatted blocks of ten lines each.
text() {
  awk -v blocks="$(($1 / 10))" 'BEGIN { for (n = 0; n < blocks; n++) {
    print "resource \"terraform_data\" \"b" n "\" {\ninput = {\nname=\"node-${" n "}\" # its name"
    print "address   = cidrhost( var.network,"n" )\nports=[2379,2380]"
    print "is_leader = " n "==0 ? true:false\n}"
    print "depends_on=[ terraform_data.first ]\n}\n"
  } }'
}

# Restores the unformatted file before each run.
before() {
  cp "$work/untidy" "$work/now.tf"
}

once() {
  "$@" -list=false "$work/now.tf" >/dev/null
}

[ $# -gt 1 ] || set -- "$runs" 10000 100000
for lines in "${@:2}"; do
  text "$lines" >"$work/untidy"
  echo "$lines lines: quorate $(timed "$quorate" fmt)"
  cp "$work/now.tf" "$work/ours.tf"
  command -v terraform >/dev/null || continue
  echo "$lines lines: terraform $(timed terraform fmt)"
  cmp "$work/now.tf" "$work/ours.tf"
done
