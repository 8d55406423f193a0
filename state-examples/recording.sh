# shellcheck shell=bash
# What the recording scripts share. Sourcing it starts a temporary lab with COUNT fresh machines and
# an S3 server, and changes to an empty working directory.
#
# Usage: . recording.sh QUORATE COUNT
binary=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
version=$("$binary" version | sed 's/^Quorate v//')
scripts=$PWD/tests/lab
mirror=$("$scripts/mirror")
weed=$("$scripts/seaweedfs")
endpoint=http://10.77.0.1:8333

export LAB=examples
work=$(mktemp -d)
# shellcheck disable=SC2034 # The scripts use these.
examples=$PWD/state-examples/$version identity=$work/home/.config/quorate/identity.txt
trap 'jobs -p | xargs -r kill -KILL; "$scripts/lab" down; rm -rf "$work"' EXIT
"$scripts/lab" up 1
eval "$("$scripts/lab" env)"
"$scripts/machines" up "$2" "$LAB_PREVIOUS_KUBERNETES"
in_lab=(nsenter --net="$LAB_NETNS")

mkdir "$work"/{bin,home,prod,s3}
printf '#!/bin/sh\nexec /usr/bin/ssh -F %s "$@"\n' "$LAB_SSH_CONFIG" >"$work/bin/ssh"
chmod +x "$work/bin/ssh"

quorate() {
  "${in_lab[@]}" env -i PATH="$work/bin:$PATH" HOME="$work/home" USER=ops QUORATE_TIMEOUT_SCALE=3 \
    AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=secret "$binary" "$@"
}

# Sends a signed request to the S3 server: s3 PATH [OPTION]...
s3() {
  "${in_lab[@]}" curl -sSf --retry 60 --retry-delay 2 --retry-all-errors --noproxy '*' \
    --aws-sigv4 aws:amz:us-east-1:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -u backup:secret \
    "$endpoint/$1" "${@:2}"
}

# Writes the README's configuration for the previous release of Kubernetes: init [OPTION]...
init() {
  quorate init -node cp0=root@10.77.0.11 -node cp1=root@10.77.0.12 -node cp2=root@10.77.0.13 \
    -etcd-mirror="$mirror" -kubernetes-version="$LAB_PREVIOUS_KUBERNETES" \
    -kubernetes-mirror="$LAB_DIR/machines/mirror" -runtime-mirror="$LAB_DIR/machines/mirror" "$@"
  [ "$(stat -fc %T /sys/fs/cgroup)" != cgroup2fs ] || return 0
  sed -i -e '/^  kubelet_configuration /{r /dev/stdin' -e 'd}' main.hcl <<END
  # These two settings are only for the lab's cgroup v1.
  kubelet_configuration   = merge(local.kubelet, { failCgroupV1 = false })
  ignore_preflight_errors = ["SystemVerification"]

END
}

# Replaces a directory of examples with these files: keep DIRECTORY FILE...
keep() {
  rm -rf "$1"
  install -D -m 644 -t "$@"
  echo "Recorded $1."
}

cd "$work/s3" || exit
echo '{"identities": [{"name": "backup", "actions": ["Admin"],
  "credentials": [{"accessKey": "backup", "secretKey": "secret"}]}]}' >s3.json
# tests/hosts/s3_server.rs says why the server needs a /tmp of its own.
"${in_lab[@]}" env -i PATH="$PATH" unshare --mount --propagation=slave \
  sh -c 'exec 3<"$0" && mount --bind . /tmp && cd /tmp && exec /dev/fd/3 "$@"' "$weed" \
  server -dir=. -ip=10.77.0.1 -s3 -s3.config=s3.json -volume.max=100 -master.telemetry=false \
  -master.volumeSizeLimitMB=64 >/dev/null 2>&1 &
cd "$work/prod" || exit
