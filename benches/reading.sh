#!/usr/bin/env bash
# Benchmarks an empty plan and `status` on the README's three machines: the time, and the SSH
# sessions and the programs that each starts on one node. BASELINE names another build of Quorate,
# which is measured on the same cluster.
# Needs root, strace and the lab (tests/lab/setup). Usage: [BASELINE=QUORATE] benches/reading.sh [RUNS]
. "$(dirname "$0")/common.sh"
export LAB=${LAB:-labbench} LAB_HARDENED=0
trap 'tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT

once() { tests/lab/machines operator "$@" >"$work/run.log" 2>&1 || { cat "$work/run.log" >&2; exit 1; }; }

# Every run is that of a new checkout, as in CI.
before() { rm -f "$LAB_DIR"/machines/work/.quorate/*.json; }

sshd_of_h1() {
  local pid
  for pid in $(pgrep -f 'sshd.*listener'); do
    if grep -q "/$LAB/h1/" "/proc/$pid/cgroup"; then echo "$pid"; fi
  done
}

# Prints what a command starts on h1. sshd starts a login shell for each session.
count() {
  before
  strace -f -e trace=execve -e signal=none -e status=successful -o "$work/programs" \
    -p "$(sshd_of_h1)" 2>"$work/strace.log" &
  until grep -q attached "$work/strace.log"; do kill -0 $! && sleep 0.1; done
  once "$@"
  kill $!
  wait $! || true
  printf '%s sessions, %s programs' "$(grep -c '\["bash", "-c"' "$work/programs")" \
    "$(grep -c execve "$work/programs")"
}

tests/lab/lab up 1 >/dev/null 2>&1
eval "$(tests/lab/lab env)"
tests/lab/machines up 3 >/dev/null 2>&1
machines=(cp0=root@10.77.0.11 cp1=root@10.77.0.12 cp2=root@10.77.0.13)
once "$quorate" init "${machines[@]}" "${machines[@]/#/-node=}" \
  -control-plane-endpoint=10.77.0.1:6443 -etcd-mirror="$(tests/lab/mirror)" \
  -kubernetes-version="$LAB_KUBERNETES" -kubernetes-mirror="$LAB_DIR/machines/mirror" \
  -runtime-mirror="$LAB_DIR/machines/mirror"
once "$quorate" apply -auto-approve
tests/lab/machines deploy h1 >/dev/null

echo "runs: $runs; median (min-max)"
for binary in "$quorate" ${BASELINE:+"$(realpath "$BASELINE")"}; do
  echo "$binary"
  for command in plan status; do
    printf '  %-6s  ' $command
    timed "$binary" $command
    printf ', '
    count "$binary" $command
    echo
  done
done
