#!/usr/bin/env bash
# Benchmarks plan and apply over SSH on the lab hosts, each against a baseline:
#   quiet plan   vs. parallel `ssh host true` to all three hosts (default key exchange), with 0 and
#                20 ms of added RTT.
#   first apply  vs. the kubeadm guide over multiplexed SSH connections (tests/lab/guide --mux)
#   restore      from a snapshot onto new hosts, vs. the guide plus etcd's restore procedure
#   Kubernetes   etcd plus two control planes, created and rebuilt
#   machines     the README's three fresh machines, vs. tests/lab/guide-three-machines; peak memory
# `etcd` omits the last two, and `machines` runs only the last.
# Needs root, GNU time and the lab (tests/lab/setup). Usage: benches/lab.sh [RUNS [etcd|machines|all]]
set -euo pipefail
cd "$(dirname "$0")/.."
runs=${1:-5}
export LAB=${LAB:-labbench} LAB_HARDENED=0
. benches/binary.sh
work=$(mktemp -d)
trap 'tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
export XDG_CONFIG_HOME=$work/config XDG_RUNTIME_DIR=$work

# Runs a command RUNS times and prints the median and range in seconds. `prepare` is not timed.
timed() {
  local n start times=()
  for n in $(seq "$runs"); do
    prepare >"$work/prepare.log" 2>&1
    start=$(date +%s%N)
    "$@" >"$work/run.log" 2>&1 || { cat "$work/run.log"; exit 1; }
    times+=($(($(date +%s%N) - start)))
  done
  printf '%s\n' "${times[@]}" | sort -n |
    awk '{t[NR]=$1/1e9} END {printf "%.2f s (%.2f-%.2f)\n", t[int((NR+1)/2)], t[1], t[NR]}'
}

prepare() { :; }
inside() { nsenter --net="$LAB_NETNS" "$@"; }
quorate() { inside "$quorate" -C "$work" "$@" -no-color; }
connect() {
  local host
  for host in h1 h2 h3; do inside ssh -F "$work/ssh_config" -o ControlMaster=no "$host" true & done
  wait
}
bare() { tests/lab/lab reset h1 h2 h3; rm -rf "$work"/quorate.state*; }
forget_and_settle() { bare; sleep 2; }

configure() {
  cp "$LAB_SSH_CONFIG" "$work/ssh_config"
  cat >"$work/main.hcl" <<HCL
data "host" "h" {
  for_each    = { infra0 = "$LAB_H1", infra1 = "$LAB_H2", infra2 = "$LAB_H3" }
  name        = each.key
  address     = each.value
  config_file = "$work/ssh_config"
}

module "etcd" {
  source             = "builtin:etcd-static-pod"
  hosts              = data.host.h
  kubernetes_version = "$LAB_KUBERNETES"
  members            = { infra0 = "$LAB_H1", infra1 = "$LAB_H2", infra2 = "$LAB_H3" }
}
HCL
}

# Each run has new machines, and an operator with an empty cache.
three_machines() {
  local machines=(cp0=root@10.77.0.11 cp1=root@10.77.0.12 cp2=root@10.77.0.13)
  eval "$(tests/lab/lab env)"
  prepare() {
    tests/lab/machines up 3
    tests/lab/machines operator "$quorate" init "${machines[@]/#/-node=}" \
      -etcd-mirror="$(tests/lab/mirror)" \
      -kubernetes-version="$LAB_KUBERNETES" -kubernetes-mirror="$LAB_DIR/machines/mirror" \
      -runtime-mirror="$LAB_DIR/machines/mirror"
  }
  printf 'three fresh machines:           '
  timed tests/lab/machines operator time -f %M -a -o "$work/kilobytes" \
    "$quorate" apply -auto-approve -verbose
  # What took ten seconds or more in the last run.
  sed -nE '/complete after ([0-9]+m|[0-9]{2})/s/^/  /p' "$work/run.log"
  echo "peak memory:                    $(($(sort -n "$work/kilobytes" | tail -n 1) / 1024)) MiB"
  prepare() { tests/lab/machines up 3; }
  printf 'the guides, shared connections: '; timed tests/lab/guide-three-machines
  sed -nE '/^[0-9.]+ s  /s/^/  /p' "$work/run.log"
  tests/lab/lab down
}

echo "runs: $runs; median (min-max)"
case ${2:-all} in
  machines) three_machines; exit ;;
  all) three_machines ;;
esac

tests/lab/lab up 3 >/dev/null 2>&1
eval "$(tests/lab/lab env)"
configure
quorate init >/dev/null

prepare() { forget_and_settle; }
printf 'first apply, bare to healthy:   '; timed quorate apply -auto-approve
cp "$work/run.log" "$work/apply.log"
printf 'the guide, shared connections:  '; timed tests/lab/guide --mux

forget_and_settle >/dev/null 2>&1
quorate apply -auto-approve >/dev/null
quorate snapshot save "$work/snapshot.db" >/dev/null
prepare() { tests/lab/lab reset h1 h2 h3; sleep 2; }
printf 'restore, new hosts to healthy:  '; timed quorate restore snapshot.db -confirm=module.etcd -etcdutl="$LAB_ETCD/3.5.16/etcdutl"
printf 'the guide, snapshot restore:    '; timed tests/lab/guide --mux --restore "$work/snapshot.db"

control_planes() {
  cat >>"$work/main.hcl" <<HCL

data "host" "node" {
  for_each    = { master0 = "$LAB_H4", master1 = "$LAB_H5" }
  name        = each.key
  address     = each.value
  config_file = "$work/ssh_config"
}

module "kubernetes" {
  source                  = "builtin:control-plane"
  nodes                   = { master0 = "$LAB_H4", master1 = "$LAB_H5" }
  hosts                   = data.host.node
  control_plane_endpoint  = "$LAB_H4:6443"
  ignore_preflight_errors = ["ImagePull"]
  skip_phases             = ["addon"]
  etcd                    = module.etcd
}
HCL
}

if [ "${2:-all}" != etcd ]; then
  tests/lab/lab up 5 >/dev/null 2>&1
  eval "$(tests/lab/lab env)"
  cp "$work/main.hcl" "$work/etcd-alone"
  control_planes
  prepare() {
    bare
    tests/lab/lab reset h4 h5
    for host in h4 h5; do tests/lab/lab kubernetes $host; done
    sleep 2
  }
  printf 'up to two control planes:       '; timed quorate apply -auto-approve
  quorate snapshot save "$work/kubernetes.db" >/dev/null
  cp "$work/quorate.state.json" "$work/kubernetes.json"
  rebuild() {
    cp "$work/kubernetes.json" "$work/quorate.state.json"
    quorate restore kubernetes.db -confirm=module.etcd
  }
  printf 'the same, after a total loss:   '; timed rebuild
  printf 'the guides, shared connections: '; timed tests/lab/guide --mux --kubernetes
  mv "$work/etcd-alone" "$work/main.hcl"
  # The control planes would compete with the plans below for the CPU.
  tests/lab/lab reset h4 h5 >/dev/null
fi
forget_and_settle >/dev/null 2>&1
quorate apply -auto-approve >/dev/null 2>&1
sed -i /KexAlgorithms/d "$work/ssh_config"
for ms in 0 10; do
  for host in h1 h2 h3; do tests/lab/lab lat $host $ms; done
  prepare() { :; }
  printf 'round trip + %2d ms: connecting alone  ' $((ms * 2)); timed connect
  printf '                    quiet plan        '; timed quorate plan -detailed-exitcode
  printf '                    requests per host '; grep -c '^infra0: Reading' "$work/run.log"
done
