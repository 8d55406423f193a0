#!/usr/bin/env bash
# Upgrades three shared machines and a worker from Kubernetes 1.33 to 1.34, with Quorate and with a
# script of kubeadm's guide (tests/lab/guide-upgrade). Each run gets a new cluster with the workload.
# Needs root and the lab (tests/lab/setup). Usage: benches/upgrade.sh [RUNS]
set -- "${1:-1}"
. "$(dirname "$0")/common.sh"
export LAB=${LAB:-labbench} LAB_HARDENED=0 LAB_KUBERNETES=1.34.3
FROM=1.33.4
trap 'tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
eval "$(tests/lab/lab env)"

quorate() { tests/lab/machines operator "$quorate" "$@"; }
once() { "$@" >"$work/run.log" 2>&1 || { cat "$work/run.log" >&2; exit 1; }; }

before() {
  local machines=(h1=root@10.77.0.11 h2=root@10.77.0.12 h3=root@10.77.0.13)
  once tests/lab/machines up 4 $FROM
  once quorate init "${machines[@]}" "${machines[@]/#/-node=}" -worker h4=root@10.77.0.14 \
    -control-plane-endpoint=10.77.0.1:6443 -etcd-mirror="$(tests/lab/mirror)" \
    -kubernetes-version=$FROM -kubernetes-mirror="$LAB_DIR/machines/mirror" \
    -runtime-mirror="$LAB_DIR/machines/mirror"
  once quorate apply -auto-approve
  once tests/lab/machines deploy h1
  sed -i "s/$FROM/$LAB_KUBERNETES/" "$LAB_DIR/machines/work/main.hcl"
}

echo "runs: $runs; median (min-max), and the parts of the last run"
ours=$(timed quorate apply -auto-approve -verbose)
echo "Quorate:   $ours"
sed -nE '/complete after ([0-9]+m|[0-9]{2})/s/^/  /p' "$work/run.log"
# A postponed upgrade would be fast.
once quorate plan -detailed-exitcode

guide=$(timed tests/lab/guide-upgrade)
echo "the guide: $guide"
sed -nE '/^[0-9.]+ s  /s/^/  /p' "$work/run.log"
awk "BEGIN { printf \"ratio:     %.2f (goal: 1)\n\", ${ours%% *} / ${guide%% *} }"
