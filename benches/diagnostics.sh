#!/usr/bin/env bash
# Measures how long `validate` takes to report many errors in one large file, compared with
# `terraform validate`: 10,000 lines with 1, 300 and 2,000 undeclared references, and a single
# 10,000-line block with 300 and 3,000. Terraform times out after 90 s per case.
# It has to be killed then, because it ignores SIGTERM while it reports errors.
# Usage: benches/diagnostics.sh [RUNS [LINES]]
# shellcheck source=benches/common.sh
. "$(dirname "$0")/common.sh"
lines=${2:-10000}

# Prints five-line blocks, of which $1 contain an error.
blocks() {
  awk -v wrong="$1" -v count=$((lines / 5)) 'BEGIN { for (n = 0; n < count; n++) {
    name = n * wrong % count < wrong ? "missing" n : "known"
    printf "resource \"terraform_data\" \"r%d\" {\n  input = {\n    value = local.%s\n  }\n}\n", n, name }
    printf "locals {\n  known = 1\n}\n" }'
}

# Prints a single block with $1 errors.
dense() {
  awk -v wrong="$1" -v count="$lines" 'BEGIN { printf "locals {\n  known = 1\n"; for (n = 0; n < count; n++)
    printf "  l%d = local.%s\n", n, n * wrong % count < wrong ? "missing" n : "known"; printf "}\n" }'
}

# Runs a command that is expected to fail.
once() {
  "$@" >"$work/out" 2>&1 || true
}

case_of() {
  local name=$1 text=$2
  mkdir -p "$work/$name"
  printf '%s\n' "$text" >"$work/$name/main.hcl"
  cp "$work/$name/main.hcl" "$work/$name/main.tf"
  printf '%-28s quorate %s, %s messages' "$name" "$(timed "$quorate" -C "$work/$name" validate)" \
    "$(grep -c 'Error:' "$work/out" || true)"
  grep -q 'local.missing' "$work/out"
  printf '; -json %s' "$(timed "$quorate" -C "$work/$name" validate -json)"
  if command -v terraform >/dev/null; then
    printf '; terraform %s' "$(cd "$work/$name" && runs=1 timed timeout --foreground -s KILL 90 terraform validate -no-color)"
  fi
  printf '\n'
}

case_of blocks-1 "$(blocks 1)"
case_of blocks-300 "$(blocks 300)"
case_of blocks-2000 "$(blocks 2000)"
case_of one-block-300 "$(dense 300)"
case_of one-block-3000 "$(dense 3000)"
