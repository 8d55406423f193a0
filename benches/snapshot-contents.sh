#!/usr/bin/env bash
# Benchmarks `snapshot show` and `diff` against `sha256sum` plus `etcdutl snapshot status` of etcd
# 3.6. Needs Go, GNU time, and 2.8 GB in $TMPDIR for the default of a million keys.
# Usage: benches/snapshot-contents.sh [QUORATE [KEYS [RUNS]]]
[ $# = 0 ] || QUORATE=$(realpath "$1")
keys=${2:-1000000}
set -- "${3:-3}"
# shellcheck source=benches/common.sh
. "$(dirname "$0")/common.sh"
etcdutl=$(tests/lab/etcd)/3.6.17/etcdutl

cp benches/snapshot-contents/generate.go "$work"
cd "$work"
echo 'module generate' >go.mod
go get go.etcd.io/bbolt@v1.4.3 2>go.log || { cat go.log >&2; exit 1; }
go build -mod=mod
./generate a.db "$keys" 1
./generate b.db "$keys" 2

# Runs a command once, and appends its seconds and its peak memory in KiB to NAME.times.
measure() {
  command time --append --output="$1.times" --format='%e %M' "${@:2}" >"$1.out"
}

# The commands take turns, so that a change in the machine's load affects all of them.
for _ in $(seq "$runs"); do
  # shellcheck disable=SC2016
  measure baseline sh -c 'sha256sum a.db && "$0" snapshot status a.db' "$etcdutl"
  measure show "$quorate" snapshot show a.db
  measure diff "$quorate" snapshot diff a.db b.db
done
grep -q "in $keys keys" show.out
grep -q "$((keys / 100)) added, $((keys / 100)) changed, $((keys / 100)) deleted" diff.out

median() { sort -n "$1.times" | awk '{ seconds[NR] = $1 } END { print seconds[int((NR + 1) / 2)] }'; }
peak() { sort -n -k 2 "$1.times" | awk 'END { printf "%.0f", $2 * 1024 / 1e6 }'; }

# Prints a command beside its goals: row NAME RATIO
row() {
  awk -v name="snapshot $1" -v goal="$2" -v seconds="$(median "$1")" -v memory="$(peak "$1")" \
    -v baseline="$(median baseline)" 'BEGIN {
      ratio = seconds / (baseline > 0 ? baseline : 0.01)
      printf "%-20s %7.2f s %6d MB  %.2fx  goal of %.1fx and 300 MB: %s\n", name, seconds, memory,
        ratio, goal, (ratio <= goal && memory < 300 ? "met" : "NOT met")
    }'
}

echo "$(($(wc -c <a.db) / 1000000)) MB in $keys keys; the median time and peak memory of $runs runs"
# etcdutl maps the file, which counts as its memory.
printf '%-20s %7.2f s %6d MB\n' "sha256sum + etcdutl" "$(median baseline)" "$(peak baseline)"
row show 1.0
row diff 2.5
