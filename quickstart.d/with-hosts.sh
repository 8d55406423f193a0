# shellcheck shell=bash
# The stages on real hosts, and the shell that follows them.

write_configuration() {
  local members=(infra0=10.77.0.10 infra1=10.77.0.11 infra2=10.77.0.12)
  local inputs='  user = "root" # these hosts have no other user'
  if [ "$etcd_version" = "$RELEASE" ]; then
    run quorate init -etcd-mirror=../mirror "${members[@]}"
  else
    # `init` fetches only its own version, and the hosts cannot install a package.
    run quorate init -etcd-package "${members[@]}"
    inputs+="\n  etcd_version = \"$etcd_version\"\n  etcd_mirror = \"../mirror\""
  fi
  edit "/^ *source /a\\$inputs"
  isolated quorate fmt >/dev/null
}

tour_with_hosts() {
  mkdir "$work/prod"
  cd "$work/prod" || exit

  heading "Write a configuration for the hosts"
  write_configuration

  heading "Create the cluster, with mutual TLS and daily snapshots"
  run_briefly quorate apply -auto-approve

  heading "Write a key, and see that nothing is left to change"
  run quorate etcdctl put greeting hello
  run quorate plan -detailed-exitcode

  heading "Review a change as in a pull request, without access to the hosts"
  edit 's/"8h" }/"8h", quota-backend-bytes = 4294967296 }/'
  run_briefly quorate plan -offline

  heading "Roll it out, one member at a time"
  run_briefly quorate apply -auto-approve

  heading "Lose a host"
  run power off infra1
  # If infra1 was the leader, the other members have to elect a new one.
  for _ in 1 2 3; do
    if isolated quorate etcdctl get greeting </dev/null >/dev/null 2>&1; then break; fi
  done
  # An unhealthy member gives status 3.
  run quorate status || [ $? = 3 ]

  heading "Replace it with a new host"
  run power on infra3
  edit 's/infra1 = "10.77.0.11"/infra3 = "10.77.0.13"/'
  run_briefly quorate apply -auto-approve

  heading "Read the key back"
  run quorate etcdctl get greeting
  [ "$(isolated quorate etcdctl get greeting --print-value-only </dev/null)" = hello ] ||
    die "the key is lost."
}

open_shell() {
  heading "The cluster is yours until you leave this shell. Three things to try:"
  cat <<'END'
  power off infra0; quorate status; power on infra0
  ssh infra2 rm /etc/systemd/system/etcd.service; quorate apply
  quorate snapshot save etcd.db; quorate snapshot show etcd.db

The configuration is in main.hcl. For the whole plans and their steps: less -R ~/tour.log
END
  isolated PS1='quickstart$ ' EDITOR="${EDITOR:-vi}" bash --norc -i || true
  echo "Removing the hosts. To create a cluster on your own, see docs/etcd.md."
}
