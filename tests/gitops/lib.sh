# shellcheck shell=bash
# Sets up a copy of examples/gitops in $work/desk, with directory hosts and an S3 server for the
# states. $1 is the binary. The desk is an operator's checkout, and also the jobs' origin.
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
mkdir "$work/bin" "$work/runners" "$work/hosts" "$work/home"
ln -s "$(realpath "$1")" "$work/bin/quorate"
export PATH=$work/bin:$PATH HOME=$work/home WORK=$work
export GIT_AUTHOR_NAME=ada GIT_AUTHOR_EMAIL=ada@localhost GIT_COMMITTER_NAME=ada GIT_COMMITTER_EMAIL=ada@localhost

"${QUORATE_S3_PYTHON:?}" "$here/../backends/s3_server.py" >"$work/port" &
server=$!
trap 'kill $server; rm -rf "$work"' EXIT
until [ -s "$work/port" ]; do kill -0 "$server"; sleep 0.1; done

# Creates the identity $work/NAME.txt, and prints its recipient.
identity() { (cd "$work" && QUORATE_IDENTITY=$work/$1.txt quorate init) | sed -n 's/^ *\(age1.*\)/\1/p'; }

# The settings of every runner, and the secrets of those that may reach the hosts.
ssh-keygen -q -t ed25519 -N '' -f "$work/key"
cat >"$work/settings" <<END
export AWS_ENDPOINT_URL_S3=http://127.0.0.1:$(cat "$work/port") LOCK_TIMEOUT=0s AWS_EC2_METADATA_DISABLED=true
export QUORATE_ALLOW=root_dir=$work/hosts,etcd_mirror=$work/mirror,bucket=https://s3.invalid/backups/etcd
END
cat >"$work/secrets" <<END
export AWS_ACCESS_KEY_ID=ada AWS_SECRET_ACCESS_KEY=hunter2-s3 SSH_PRIVATE_KEY="$(cat "$work/key")"
END

passed=0
fail() { cat "$work/out"; echo "failed: $*"; exit 1; }
holds() { "$@" >/dev/null 2>&1 || fail "$*"; passed=$((passed + 1)); }
fails() { if "$@" >/dev/null 2>&1; then fail "succeeded: $*"; fi; passed=$((passed + 1)); }
says() { grep -q -- "$1" "${2:-$work/out}" || { cat "${2:-/dev/null}"; fail "not in the output: $1"; }; passed=$((passed + 1)); }
commit() { git add -A && git commit -qm "$1"; }
undo() { git reset -q --hard HEAD~1; }
# Runs a command on a person's machine: as NAME COMMAND...
# shellcheck disable=SC1091 # The files are generated.
as() { (. "$work/settings" && . "$work/secrets" && QUORATE_IDENTITY=$work/$1.txt "${@:2}" >"$work/out" 2>&1); }
files() { (cd "$work/hosts" && find . -type f -exec sha256sum {} + | sort); }
flags_file() { echo "$work/hosts/$1/etc/default/etcd"; }
# Sets an input of the etcd module: set_input NAME VALUE
set_input() { sed -i "/^  $1 *=/d; /^  source *= \"builtin:/a\\  $1 = $2" shared/main.hcl; }
set_quota() { set_input extra_args "{ quota-backend-bytes = $1 }"; }

use_test_backend() {
  sed -i 's/example-etcd-states/states/; s/"eu-central-1"/"us-east-1"\n    use_path_style = true/' "$@"
}

# Adds a release to the mirror, whose binaries never run: add_release VERSION
add_release() (
  release=etcd-v$1-linux-amd64
  mkdir -p "$work/mirror/v$1/$release" && cd "$work/mirror/v$1" || exit
  for binary in etcd etcdctl etcdutl; do echo "$binary $1" >"$release/$binary"; done
  tar -czf "$release.tar.gz" "$release" && sha256sum "$release.tar.gz" >SHA256SUMS
)

# Adds a cluster like the first of its wave: add_cluster WAVE/PATH MEMBER_PREFIX
add_cluster() {
  local up wave=${1%%/*}
  mkdir -p "clusters/$1"
  up=$(realpath --relative-to="clusters/$1" .)
  sed "s|$wave/eu|$1|; s|$wave\([0-9]\)|$2\1|; s|\.\./\.\./\.\.|$up|" \
    "clusters/$wave/eu/main.hcl" >"clusters/$1/cluster.hcl"
  ln -sr "clusters/$wave/recipients.hcl" "clusters/$1"
  holds as ada quorate -C "clusters/$1" init
}

touch "$work/out"
git init -q -b main "$work/desk"
cd "$work/desk" || exit
cp -r "$here/../../examples/gitops/." .
# Only one test needs it, because it has no directory hosts.
mv clusters/prod/kubernetes "$work"
ada=$(identity ada) bob=$(identity bob)
for wave in dev staging prod; do
  sed -i "s/\"age1[^\"]*\"\(.*\)/\"$(identity $wave)\"\1\n\"$ada\",\n\"$bob\", # Bob/" \
    "clusters/$wave/recipients.hcl"
done
add_release 3.6.17
set_input etcd_version '"3.6.17"'
set_input etcd_mirror "\"$work/mirror\""
use_test_backend clusters/*/eu/main.hcl
sed -i "s|host_user .*|transport = \"directory\"\n  root_dir = \"$work/hosts\"|" shared/main.hcl
for wave in dev staging prod; do holds as ada quorate -C "clusters/$wave/eu" init; done
