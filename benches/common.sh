# Shared setup, sourced by the benchmarks in this directory. Sets `runs`, `quorate` (the binary) and
# `work` (a temporary directory that is removed on exit).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
runs=${1:-5}
. benches/binary.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Make Terraform ignore the user's CLI configuration and skip its update check.
: >"$work/cli.tfrc"
export TF_CLI_CONFIG_FILE=$work/cli.tfrc CHECKPOINT_DISABLE=1

# Runs `once` RUNS times with the given arguments and prints the median and range in seconds. If
# `before` is defined, it is called before each run and is not timed.
timed() {
  local n start times=()
  for n in $(seq "$runs"); do
    if declare -F before >/dev/null; then before; fi
    start=$(date +%s%N)
    once "$@"
    times+=($(($(date +%s%N) - start)))
  done
  printf '%s\n' "${times[@]}" | sort -n |
    awk '{t[NR]=$1/1e9} END {printf "%.3f s (%.3f-%.3f)", t[int((NR+1)/2)], t[1], t[NR]}'
}
