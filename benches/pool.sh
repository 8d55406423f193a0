#!/usr/bin/env bash
# Upgrades a pool of six workers from Kubernetes 1.33 to 1.34, with Quorate at a `max_unavailable` of
# 50%, and with a script of kubeadm's guide that waits for the workload (tests/lab/guide-upgrade).
# The control plane is upgraded beforehand, and `kubelet_version` takes the pool back between runs.
# Needs root and the lab (tests/lab/setup). Usage: benches/pool.sh [RUNS]
set -- "${1:-1}"
# shellcheck source=benches/common.sh
. "$(dirname "$0")/common.sh"
export LAB=${LAB:-labbench} LAB_HARDENED=0 LAB_KUBERNETES=1.34.3
FROM=1.33.4
WORKERS=(h2 h3 h4 h5 h6 h7)
trap 'tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
eval "$(tests/lab/lab env)"
main=$LAB_DIR/machines/work/main.hcl

quorate() { tests/lab/machines operator "$quorate" "$@"; }
once() { "$@" >"$work/run.log" 2>&1 || { cat "$work/run.log" >&2; exit 1; }; }
declare_version() { sed -i -E "s/($1 *= *)\"[0-9.]+\"/\1\"$2\"/" "$main"; } # INPUT VERSION

create_cluster() {
  local host flags=()
  for host in "${WORKERS[@]}"; do flags+=(-worker "$host=root@10.77.0.1${host#h}"); done
  once tests/lab/machines up 7 $FROM
  once tests/lab/machines balance h1
  once quorate init h1=root@10.77.0.11 -node=h1=root@10.77.0.11 "${flags[@]}" \
    -etcd-mirror="$(tests/lab/mirror)" -kubernetes-version=$FROM \
    -kubernetes-mirror="$LAB_DIR/machines/mirror" -runtime-mirror="$LAB_DIR/machines/mirror"
  local fields="max_unavailable = \"50%\", kubelet_version = \"$FROM\""
  sed -i -e "/^  workers = {/,/^  }/s/^  }/  }, $fields } }/" \
    -e 's/^  workers = {/  pools = { web = { workers = {/' "$main"
  once quorate apply -auto-approve
  once tests/lab/machines deploy h1
  declare_version kubernetes_version $LAB_KUBERNETES
  once quorate apply -auto-approve
}

before() {
  declare_version kubelet_version $FROM
  once quorate apply -auto-approve
  once tests/lab/workload settle
  declare_version kubelet_version $LAB_KUBERNETES
}

create_cluster
echo "runs: $runs; median (min-max), and the order of the last run"
ours=$(timed quorate apply -auto-approve)
echo "Quorate:   $ours"
sed -n '/^Order/,/^Downtime/p' "$work/run.log"
# A postponed upgrade would be fast.
once quorate plan -detailed-exitcode

guide=$(timed tests/lab/guide-upgrade "${WORKERS[@]}")
echo "the guide: $guide"
awk "BEGIN { printf \"ratio:     %.2f (goal: 0.5)\n\", ${ours%% *} / ${guide%% *} }"
