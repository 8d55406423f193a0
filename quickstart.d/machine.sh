# shellcheck shell=bash
# Finds out whether this machine can run hosts, and starts them. Bash ignores `set -e` in these
# functions, because they are called as conditions.

# Records why no cluster can run, and fails: cannot REASON ADVICE COMMAND
cannot() {
  obstacle=$1 advice=$2 remedy=$3
  return 1
}

is_root() { [ "$(id -u)" = 0 ]; }
has() { command -v "$1" >/dev/null; }

# Like `cannot`, for an obstacle that only another environment removes.
needs_other_machine() {
  cannot "$1" "use a Linux machine, or a privileged container" \
    "docker run --rm -it --privileged -v \"\$PWD:/src\" -e CARGO_TARGET_DIR=/build rust:1.100 /src/quickstart"
}

# Like `cannot`, for a permission that root has, except in a container. root rarely has Cargo.
needs_privileges() {
  if is_root || [ -e /.dockerenv ] || [ -e /run/.containerenv ]; then
    needs_other_machine "$1"
  else
    cannot "$1" "run it as root" "sudo QUORATE_BINARY=$(printf %q "$quorate") ./quickstart"
  fi
}

# Runs a command, and shows the end of its output only if it fails.
quietly() {
  "$@" </dev/null >"$work/output" 2>&1 || { tail -n 15 "$work/output" >&2; return 1; }
}

# Installs the Debian packages of missing programs, or fails with their names in $missing:
# require PACKAGE:PROGRAM...
require() {
  local need
  missing=()
  for need; do has "${need#*:}" || missing+=("${need%%:*}"); done
  [ ${#missing[@]} != 0 ] || return 0
  is_root && has apt-get || return
  echo "Installing ${missing[*]}."
  quietly apt-get update
  DEBIAN_FRONTEND=noninteractive quietly apt-get install -y --no-install-recommends "${missing[@]}"
}

needs_packages() {
  cannot "these packages are missing: $*" "install them, on Debian or Ubuntu with" \
    "sudo apt-get update && sudo apt-get install $* && ./quickstart"
}

# Unpacks Debian packages, and the libraries that they lack here: unpack DIRECTORY PACKAGE...
# Installing a server's package would start it on the machine's own network.
unpack() (
  directory=$1
  shift
  has apt-get || exit
  if is_root; then apt-get update; fi
  cd "$(mktemp -d "$work/tmp/packages.XXXXXX")" || exit
  mapfile -t libraries < <(apt-get install --simulate --no-install-recommends "$@" |
    awk '$1 == "Inst" && $2 ~ /^lib/ && $3 !~ /^\[/ { print $2 }')
  apt-get download "$@" "${libraries[@]}" || exit
  for package in *.deb; do dpkg-deb --extract "$package" root || exit; done
  publish root "$directory"
)

# Moves a directory into the cache, so that an interrupted run leaves no partial one: publish FROM TO
publish() {
  mkdir -p "${2%/*}" && mv "$1" "$2.$$" && rm -rf "$2" && mv "$2.$$" "$2"
}

# Links $work/openssh to the root directory of an SSH server.
find_sshd() {
  local root=/
  if [ ! -x /usr/sbin/sshd ]; then
    root=$cache/openssh
    [ -d "$root" ] || quietly unpack "$root" openssh-server || return
  fi
  ln -s "$root" "$work/openssh"
}

# Prints the cgroup v2 directory of this process, if it may create cgroups there.
writable_cgroup() {
  local top=/sys/fs/cgroup path
  [ -e $top/cgroup.controllers ] || top=$top/unified
  path=$(sed -n 's/^0:://p' /proc/self/cgroup 2>/dev/null) || return
  [ -w "$top$path" ] && [ -w "$top$path/cgroup.procs" ] && echo "$top${path%/}"
}

# The cgroup of a login belongs to root. The user's systemd delegates one for as long as we run.
restart_with_delegated_cgroup() {
  local scope=(systemd-run --user --scope --quiet --collect --property=Delegate=yes)
  if [ -n "${TOUR_HAS_SCOPE:-}" ] || writable_cgroup >/dev/null; then return; fi
  "${scope[@]}" true 2>/dev/null || return 0
  TOUR_HAS_SCOPE=1 exec "${scope[@]}" "$repository/quickstart"
}

check_namespaces() {
  local error
  has unshare || needs_packages util-linux || return
  error=$(unshare --map-root-user --net --pid --fork --mount-proc true 2>&1) && return
  if ! is_root && grep -qsx 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns; then
    needs_privileges "AppArmor forbids user namespaces, as it does by default on Ubuntu"
  elif grep -qsx 0 /proc/sys/user/max_user_namespaces; then
    cannot "user namespaces are disabled" "enable them" \
      "sudo sysctl user.max_user_namespaces=1000 && ./quickstart"
  else
    needs_privileges "namespaces are denied ($error)"
  fi
}

start_hosts() {
  local cgroup
  [ "$(uname -s)" = Linux ] || needs_other_machine "the hosts need Linux" || return
  check_namespaces || return
  cgroup=$(writable_cgroup) || needs_privileges "this user cannot create a cgroup v2" || return
  require systemd:/usr/lib/systemd/systemd iproute2:ip openssh-client:ssh curl:curl ||
    needs_packages "${missing[@]}" || return
  # Only Debian has this program. Its curl does not depend on the certificates.
  require ca-certificates:update-ca-certificates
  find_sshd || needs_packages openssh-server || return

  ln -s "$repository"/quickstart.d/bin/* "$work/bin"
  quietly isolated "$repository/quickstart.d/hosts" create "$cgroup" $$ &&
    quietly isolated power on infra0 infra1 infra2 &&
    quietly isolated ssh infra0 true ||
    needs_privileges "a host failed to start ($(tail -n 1 "$work/output" | tr -d '\r'))" || return
  echo "Started infra0, infra1 and infra2: namespaces with systemd, SSH and a private network."
}
