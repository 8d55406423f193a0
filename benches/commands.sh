#!/usr/bin/env bash
# Times each command on the README's three machines, beside the manual way where there is one. The
# manual way uses SSH connections that are already open. Also counts the SSH sessions and the
# programs that an empty plan and `status` start on one node. The other benchmarks have the commands
# that create, change and restore a cluster.
# Needs root, strace and the lab (tests/lab/setup). Usage: benches/commands.sh [RUNS]
. "$(dirname "$0")/common.sh"
export LAB=${LAB:-labbench} LAB_HARDENED=0
trap 'tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT

# The functions of the manual scripts.
BY_HAND='
  on() { ssh -o ControlMaster=auto -o ControlPath=cm-%C -o ControlPersist=900 "root@10.77.0.1$1" "${@:2}"; }
  kubectl() { on 1 kubectl --kubeconfig=/etc/kubernetes/admin.conf "$@"; }
  etcdctl() {
    on "$1" etcdctl --cacert=/etc/etcd/ca.crt --cert=/etc/etcd/member.crt --key=/etc/etcd/member.key \
      "--endpoints=https://10.77.0.1$1:2379" "${@:2}"
  }'

once() { tests/lab/machines operator "$@" >"$work/run.log" 2>&1 || { cat "$work/run.log" >&2; exit 1; }; }

# Every run is that of a new checkout, as in CI. No command overwrites an earlier result.
before() { rm -rf "$LAB_DIR"/machines/work/{.quorate/*.json,result*,judge.export.yaml}; }

# Prints a row: row 'ARGUMENTS OF QUORATE' [SCRIPT OF THE MANUAL WAY]
row() {
  local arguments ours
  read -ra arguments <<<"$1"
  # As an argument of printf, a failed command would not end the script.
  ours=$(timed "$quorate" "${arguments[@]}")
  printf '%-46s %-28s' "$1" "$ours"
  [ $# = 1 ] || timed bash -ec "$BY_HAND; $2"
  echo
}

sshd_of_h1() {
  local pid
  for pid in $(pgrep -f 'sshd.*listener'); do
    if grep -q "/$LAB/h1/" "/proc/$pid/cgroup"; then echo "$pid"; fi
  done
}

# Prints what a command starts on h1. sshd starts a login shell for each session.
count() {
  before
  : >"$work/strace.log"
  strace -f -e trace=execve -e signal=none -e status=successful -o "$work/programs" \
    -p "$(sshd_of_h1)" 2>"$work/strace.log" &
  until grep -q attached "$work/strace.log"; do kill -0 $! && sleep 0.1; done
  once "$@"
  kill $!
  wait $! || true
  printf '%s sessions, %s programs' "$(grep -c '\["bash", "-c"' "$work/programs")" \
    "$(grep -c execve "$work/programs")"
}

# `snapshot export` pulls kubeadm's etcd image, which the lab's registry lacks.
add_etcd_image() {
  export LAB_IMAGES=$work/images
  mkdir -p "$LAB_IMAGES" "$work/etcd/tmp"
  install -D -t "$work/etcd/usr/local/bin" "$(tests/lab/etcd)"/3.6.17/etcd{,ctl,utl}
  tests/lab/mkimage.py "$work/etcd" "$LAB_IMAGES/etcd.tar" '' registry.k8s.io/etcd:3.6.5-0
}

add_etcd_image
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

once "$quorate" snapshot save saved.db
once "$quorate" plan -out=saved.plan
once bash -ec "$BY_HAND"'; for n in 1 2 3; do on $n true; done'

echo "runs: $runs; median (min-max) of Quorate, and of the manual way"
for command in init validate 'fmt -check' graph output history show 'show saved.plan' 'state list' \
  'state pull' 'explain control-plane' 'plan -offline' plan 'apply -auto-approve' \
  'state reseal' 'cert issue app -out=result' 'kubernetes export-keys result' 'snapshot list' \
  'snapshot show saved.db' 'snapshot diff saved.db' 'snapshot verify saved.db' \
  'snapshot export saved.db -namespace=judge'; do
  row "$command"
done
row status 'etcdctl 1 endpoint status --cluster; etcdctl 1 endpoint health --cluster
  kubectl get nodes; kubectl -n kube-system get pods
  for n in 1 2 3; do on $n kubeadm certs check-expiration; done'
row 'cert list' 'for n in 1 2 3; do on $n kubeadm certs check-expiration; done'
row 'etcdctl endpoint health' 'etcdctl 1 endpoint health --cluster'
row 'kubernetes kubeconfig result' 'on 1 kubeadm kubeconfig user --client-name=ada >result'
row 'snapshot save result.db' 'for n in 1 2 3; do etcdctl $n endpoint hashkv; done
  etcdctl 2 snapshot save /root/manual.db; on 2 cat /root/manual.db >result.db; sync result.db'
row 'defrag -threshold=0 -auto-approve' 'for n in 1 2 3; do etcdctl $n defrag; etcdctl $n endpoint health; done'
row 'restart -auto-approve' 'for n in 1 2 3; do
    on $n systemctl restart etcd; until etcdctl $n endpoint health; do sleep 0.1; done
  done'

for command in plan status; do
  counts=$(count "$quorate" $command)
  echo "$command on one node: $counts"
done

echo "one run each"
runs=1
row 'reboot cp2 -auto-approve'
rm "$LAB_DIR"/machines/work/quorate.state.json*
row 'state recover'
row 'destroy -auto-approve'
