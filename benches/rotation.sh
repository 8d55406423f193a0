#!/usr/bin/env bash
# Rotates the Kubernetes keys of three shared machines and two workers, with Quorate and with a
# script of Kubernetes' guide (tests/lab/guide-rotation). Each run gets a new cluster.
# Needs root and the lab (tests/lab/setup). Usage: benches/rotation.sh [RUNS]
set -- "${1:-1}"
. "$(dirname "$0")/common.sh"
export LAB=${LAB:-labbench} LAB_HARDENED=0
trap 'tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
eval "$(tests/lab/lab env)"

quorate() { tests/lab/machines operator "$quorate" "$@"; }
once() { "$@" >"$work/run.log" 2>&1 || { cat "$work/run.log" >&2; exit 1; }; }

before() {
  local machines=(h1=root@10.77.0.11 h2=root@10.77.0.12 h3=root@10.77.0.13)
  once tests/lab/machines up 5
  once quorate init "${machines[@]/#/-node=}" \
    -worker h4=root@10.77.0.14 -worker h5=root@10.77.0.15 \
    -etcd-mirror="$(tests/lab/mirror)" -kubernetes-version=1.34.3 \
    -kubernetes-mirror="$LAB_DIR/machines/mirror" -runtime-mirror="$LAB_DIR/machines/mirror"
  once quorate apply -auto-approve
}

rotate() {
  local names start config=$LAB_DIR/machines/work/main.hcl
  for names in '"kubernetes-ca", "new"' '"new", "kubernetes-ca"' '"new"'; do
    sed -i -e '/^certificate_authorities/d' \
      -e "/^module \"kubernetes\" {/a certificate_authorities = [$names]" "$config"
    start=$SECONDS
    quorate apply -auto-approve || return
    echo "$((SECONDS - start)) s  $names"
  done
}

echo "runs: $runs; median (min-max), and the steps of the last run"
ours=$(timed rotate)
echo "Quorate:   $ours"
sed -nE '/^[0-9]+ s  /s/^/  /p' "$work/run.log"
# A step that was held back would be fast.
once quorate plan -detailed-exitcode

guide=$(timed tests/lab/guide-rotation)
echo "the guide: $guide"
sed -nE '/^[0-9]+ s  /s/^/  /p' "$work/run.log"
awk "BEGIN { printf \"ratio:     %.2f (goal: 1)\n\", ${ours%% *} / ${guide%% *} }"
