#!/usr/bin/env bash
# Measures time and memory for the first apply and for a no-op plan on 1, 10 and 100 benches/fleet
# hosts with 15 small files each, compared with pyinfra and Ansible. Finally repeats the first apply
# with one host that hangs after connecting.
# Needs root and the lab (tests/lab/setup). Usage: benches/many-hosts.sh [HOSTS...]
set -euo pipefail
cd "$(dirname "$0")/.."
export LAB=${LAB:-labmany} LAB_HARDENED=0
. benches/binary.sh
peers=${QUORATE_CACHE:-$HOME/.cache/quorate-lab}/peers
[ -x "$peers/bin/ansible" ] || { python3 -m venv "$peers" && "$peers/bin/pip" install -q pyinfra==3.10.0 ansible-core==2.19.15; }
work=$(mktemp -d)
trap 'benches/fleet down; tests/lab/lab down >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
export XDG_CONFIG_HOME=$work/config XDG_RUNTIME_DIR=$work
# Tune Ansible as its users do: 25 forks and pipelining. It needs Python on the hosts.
export LAB_PKGS=python3 ANSIBLE_HOME=$work/ansible ANSIBLE_FORKS=25 ANSIBLE_PIPELINING=1 ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3
export ANSIBLE_SSH_ARGS="-F $work/ssh_config -o ControlMaster=auto -o ControlPersist=60s"

# timed NAME COMMAND...: prints the time and peak memory. The command must exit with status $ends.
ends=0
timed() {
  local name=$1 code=0
  shift
  nsenter --net="$LAB_NETNS" /usr/bin/env time -f '%e s, %U+%S s of CPU, %M kB' -o "$work/time" "$@" >"$work/log" 2>&1 || code=$?
  [ $code = "$ends" ] || { cat "$work/log"; exit 1; }
  printf '  %-22s %s\n' "$name" "$(tail -n 1 "$work/time")"
}

configure() { # HOSTS
  cat >"$work/main.hcl" <<HCL
locals {
  hosts = { for n in range(1, $1 + 1) : "h\${n}" => "10.77.1.\${n}" }
  files = { for pair in setproduct(keys(local.hosts), range(15)) : "\${pair[0]}-\${pair[1]}" => pair }
}

data "host" "h" {
  for_each    = local.hosts
  name        = each.key
  address     = each.value
  config_file = "$work/ssh_config"
}

resource "host_file" "f" {
  for_each = local.files
  host     = data.host.h[each.value[0]]
  path     = "/etc/fleet-\${each.value[1]}"
  content  = "file \${each.value[1]} of \${each.value[0]}\n"
}
HCL
  printf 'hosts = [("10.77.1.%%d" %% n, {"ssh_config_file": "%s"}) for n in range(1, %d)]\n' "$work/ssh_config" $(($1 + 1)) >"$work/inventory.py"
  cat >"$work/deploy.py" <<'PY'
from io import StringIO
from pyinfra import host
from pyinfra.operations import files
for n in range(15):
    files.put(name=f"file {n}", src=StringIO(f"file {n} of {host.name}\n"), dest=f"/etc/peer-{n}")
PY
  seq -f '10.77.1.%g' "$1" >"$work/inventory"
  cat >"$work/playbook.yml" <<'YAML'
- hosts: all
  gather_facts: false
  tasks:
    - copy:
        content: "file {{ item }} of {{ inventory_hostname }}\n"
        dest: /etc/ansible-{{ item }}
      loop: "{{ range(15) | list }}"
YAML
}

tests/lab/lab up --bare 1 >/dev/null 2>&1
eval "$(tests/lab/lab env)"
[ $# != 0 ] || set -- 1 10 100
for count in "$@"; do
  echo "$count hosts"
  benches/fleet up "$count"
  cp "$LAB_DIR/fleet/ssh_config" "$work"
  configure "$count"
  rm -f "$work"/quorate.state*
  "$quorate" -C "$work" init >/dev/null
  timed "first apply" "$quorate" -C "$work" apply -auto-approve
  timed "quiet plan" "$quorate" -C "$work" plan
  timed "pyinfra, first" "$peers/bin/pyinfra" -y "$work/inventory.py" "$work/deploy.py"
  timed "pyinfra, nothing to do" "$peers/bin/pyinfra" -y "$work/inventory.py" "$work/deploy.py"
  timed "Ansible, first" "$peers/bin/ansible-playbook" -i "$work/inventory" "$work/playbook.yml"
  timed "Ansible, nothing to do" "$peers/bin/ansible-playbook" -i "$work/inventory" "$work/playbook.yml"
  benches/fleet down
  [ "$count" != 1 ] || continue
  benches/fleet up "$count"
  benches/fleet hang "$count"
  rm -rf "$work"/quorate.state*
  ends=3 timed "first apply, one hangs" "$quorate" -C "$work" apply -auto-approve
  [ "$("$quorate" -C "$work" state list | grep -c host_file)" = $((15 * (count - 1))) ] || { cat "$work/log"; exit 1; }
  benches/fleet down
done
