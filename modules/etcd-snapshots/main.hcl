locals {
  unit         = "${var.name}-snapshot"
  image_dir    = "/run/${local.unit}-image"
  binaries_dir = var.image == null ? var.binaries_dir : "${local.image_dir}/usr/local/bin"

  # Every command of a sandboxed unit has its own mount namespace, so mount in that of systemd.
  ctr_images = "/usr/bin/nsenter --mount=/proc/1/ns/mnt ctr --namespace=k8s.io images"

  # Inputs enter the script only as single-quoted shell words.
  quoted = { for name, value in {
    directory = var.directory, binaries_dir = local.binaries_dir, url = var.client_url, ca = var.ca_file, cert = var.cert_file, key = var.key_file, user = var.user == null ? "" : var.user
  } : name => "'${replace(value, "'", "'\\''")}'" }

  login = join("", [for file in host_file.password : "ETCDCTL_USER=${local.quoted.user} ETCDCTL_PASSWORD=$(< ${file.path}) "])
}

resource "host_file" "password" {
  count = var.user == null ? 0 : 1

  host    = var.host
  path    = "/etc/${local.unit}.password"
  mode    = "0600"
  content = var.password == null ? "" : var.password
}

# `etcdctl snapshot status` accepts corrupt files, so verify the checksum in the last 32 bytes.
resource "host_file" "script" {
  host    = var.host
  path    = "/etc/${local.unit}.sh"
  mode    = "0700"
  content = <<-EOT
    #!/bin/bash
    set -euo pipefail
    umask 077
    outcome="No snapshot was saved, and no older snapshot was deleted."
    trap '[ $? = 0 ] || echo "$outcome" >&2; rm -f -- "$${partial-}"' EXIT
    fail() { echo "$1" >&2; exit 1; }

    # Fails if a user other than root can modify the path, a directory above it or a link's target.
    require_root_only() {
      local path=$1 target
      while [[ $path == /?* ]]; do
        if [ -L "$path" ] || [ -e "$path" ]; then
          [ -e "$path" ] &&
            [ -z "$(find -H "$path" -maxdepth 0 ! -user root -o -perm /022 2>&1)" ] ||
            fail "Refusing to use $1: $path must be owned by root and writable only by root."
        fi
        if target=$(readlink -- "$path"); then
          [[ $target == /* ]] || target=$${path%/*}/$target
          require_root_only "$target"
        fi
        path=$${path%/*}
      done
    }

    ${local.upload_states}binary=$(PATH=${local.quoted.binaries_dir}:$PATH type -P etcdctl) ||
      fail "etcdctl was not found in the etcd image, the binaries directory or PATH. Install it on this host."
    # The image is mounted read-only, so the owners of its files do not matter.
    [[ $binary == ${local.image_dir}/* ]] || require_root_only "$binary"
    directory=${local.quoted.directory}
    require_root_only "$directory"
    mkdir -p -- "$directory"
    cd -- "$directory"

    endpoint=${local.quoted.url}
    # Proxy settings apply only to the copy command.
    etcdctl() {
      NO_PROXY='*' no_proxy='*' ETCDCTL_ENDPOINTS=$endpoint ETCDCTL_CACERT=${local.quoted.ca} \
        ETCDCTL_CERT=${local.quoted.cert} ETCDCTL_KEY=${local.quoted.key} ${local.login}"$binary" "$@"
    }
    number() { [[ $2 =~ \"$1\":(-?[0-9]+) ]] && echo "$${BASH_REMATCH[1]}" || echo 0; }
    status=$(etcdctl endpoint status -w json)
    db_size=$(number dbSize "$status")
    available=$(df -B 1 --output=avail . | tail -n 1)
    [ "$available" -ge $((2 * db_size)) ] ||
      fail "Not enough disk space in $PWD: $available bytes are free, and twice the database size of $db_size bytes is required."

    # Compares the voters' data, as providers/src/etcd_api/hashkv.rs does. All hosts use the same
    # order, so that jobs which overlap do not keep all members from applying writes.
    declare -A votes=()
    seen=() ahead=0 voters=0 first='' request=0 own='' hashkv=''
    printf -v own_id %x "$(number member_id "$status")"
    while read -r id url; do
      voters=$((voters + 1))
      reply=$(endpoint=$url etcdctl get health --keys-only -w json) && seen+=("$(number revision "$reply")") &&
        reply=$(endpoint=$url etcdctl endpoint hashkv --rev="$request" --command-timeout=10m -w json) || continue
      revision=$request compacted=$(number compact_revision "$reply") hash=$(number hash "$reply")
      [ "$revision" != 0 ] || revision=$(number revision "$reply")
      at="\"revision\":$revision,\"compact_revision\":$compacted"
      [ "$at" = "$${first:=$at}" ] || continue
      [ "$revision" = "$compacted" ] || request=$revision
      votes[$hash]=$(($${votes[$hash]-0} + 1))
      [ "$id" != "$own_id" ] || own=$hash
    done < <(etcdctl member list | sed -nE 's/^([0-9a-f]+), .*, ([^, ]*)[^ ]*, false$/\1 \2/p' | sort)
    differs="<3>The data of this member differs from the majority. Run: quorate status -hashkv"
    # A later linearizable read has a lower revision only if the member has lost writes.
    if reply=$(etcdctl get health --keys-only -w json); then
      for revision in "$${seen[@]}"; do ahead=$((ahead + (revision > $(number revision "$reply")))); done
      [ $((2 * ahead)) -le $voters ] || fail "$differs"
    fi
    for hash in "$${!votes[@]}"; do
      [ -n "$own" ] && [ $((2 * $${votes[$hash]})) -gt $voters ] || continue
      [ "$own" = "$hash" ] || fail "$differs"
      hashkv="{\"hash\":$hash,$first}"
    done
    [ -n "$hashkv" ] || echo "<4>No majority has confirmed the data of this member. The snapshot is unconfirmed." >&2

    SNAPSHOT=etcd-$(date -u +%Y%m%dT%H%M%SZ).db
    export SNAPSHOT
    partial=$PWD/$SNAPSHOT.part
    etcdctl snapshot save "$partial"
    expected=$(tail -c 32 "$partial" | od -An -v -tx1 | tr -d ' \n')
    actual=$(head -c -32 "$partial" | sha256sum | cut -c 1-64)
    [ "$actual" = "$expected" ] || fail "The snapshot is corrupt: its checksum is $actual, expected $expected."
    [ -z "$hashkv" ] || echo "$hashkv" > ".$SNAPSHOT.hashkv"
    sync "$partial"
    mv "$partial" "$SNAPSHOT"
    sync -f .

    outcome="$PWD/$SNAPSHOT was saved, but copying it failed. No older snapshot was deleted."
    (
      ${coalesce(var.copy, "true")}
    ) < "$SNAPSHOT"
    ${local.upload}
    # The first run deletes nothing: a recreated cluster may still need an old snapshot to restore.
    outcome="$PWD/$SNAPSHOT was saved, but deleting older snapshots failed."
    if [ .last-success -nt "$0" ]; then
      printf '%s\0' etcd-*.db | head -z -n -${var.keep} | xargs -0r rm --
    fi
    for file in .etcd-*.hashkv; do [ -e "$${file:1:-7}" ] || rm -f -- "$file"; done
    [ -e .first-success ] || touch .first-success
    touch .last-success
    sync -f .${local.report_states}
  EOT
}

# The sandbox lets the copy command use the network and write outside /usr, /boot and /etc. Only
# mounting the image runs outside it ("+"). Without containerd, the script uses the host's etcdctl.
# It is no stricter, because copy commands write to mounts, caches and home directories.
resource "host_file" "service" {
  host = var.host
  path = "/etc/systemd/system/${local.unit}.service"
  content = <<-EOT
    [Unit]
    Description=Save an etcd snapshot
    StartLimitIntervalSec=0

    [Service]
    Type=oneshot
    User=root
    EnvironmentFile=-/etc/default/${local.unit}
    ExecStart=/bin/bash ${host_file.script.path}
    TimeoutStartSec=6h
    CapabilityBoundingSet=CAP_DAC_READ_SEARCH
    NoNewPrivileges=yes
    ProtectSystem=full
    PrivateDevices=yes
    ProtectClock=yes
    ProtectControlGroups=yes
    ProtectHostname=yes
    ProtectKernelLogs=yes
    ProtectKernelModules=yes
    ProtectKernelTunables=yes
    ProtectProc=invisible
    LockPersonality=yes
    RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX
    RestrictNamespaces=yes
    RestrictRealtime=yes
    RestrictSUIDSGID=yes
    SystemCallArchitectures=native
    SystemCallFilter=@system-service
    SystemCallErrorNumber=EPERM
    UMask=0077
    ${var.image == null ? "" : join("\n", [
  "ExecStartPre=+/bin/mkdir -p ${local.image_dir}",
  "ExecStartPre=-+${local.ctr_images} unmount --rm ${local.image_dir}",
  "ExecStartPre=-+${local.ctr_images} mount ${replace(var.image, "/:[^:/@]+@/", "@")} ${local.image_dir}",
  "ExecStopPost=-+${local.ctr_images} unmount --rm ${local.image_dir}",
])}
  EOT
}

# Runs the job once, so that a broken job fails the apply instead of the first scheduled run.
resource "systemd_service" "job" {
  host       = var.host
  name       = "${local.unit}.service"
  oneshot    = true
  restart_on = merge({ script = host_file.script.sha256, unit = host_file.service.sha256 }, { for file in host_file.password : "password" => file.content }, { for file in host_file.rclone : "s3" => file.content })

  # `quorate status` expects a snapshot that is newer than the timer's stamp file.
  depends_on = [systemd_service.timer]
}

resource "host_file" "timer" {
  host    = var.host
  path    = "/etc/systemd/system/${local.unit}.timer"
  content = <<-EOT
    [Unit]
    Description=Scheduled etcd snapshots

    [Timer]
    OnCalendar=${var.schedule}
    RandomizedDelaySec=10min
    Persistent=true

    [Install]
    WantedBy=timers.target
  EOT
}

resource "systemd_service" "timer" {
  host       = var.host
  name       = "${local.unit}.timer"
  restart_on = { timer = host_file.timer.sha256 }

  # After a lost state, the timer is already running when it is created.
  stop_on_destroy = true

  depends_on = [host_file.service]
}

# A plan shows these values instead of the resources' attributes. See ../etcd-common/README.md.
# Its summary compares `keep` and `keep_days` with their old values.
locals {
  reviewed_connection = merge({ client_url = var.client_url, ca_file = var.ca_file, cert_file = var.cert_file, key_file = var.key_file }, { for name in ["user"] : name => var.user if var.user != null })

  # The endpoint is listed with the script, which has no secret. An offline plan takes rclone's
  # configuration to be unchanged if it lacks the credentials.
  reviewed_upload = merge({ for name in ["endpoint", "bucket", "prefix", "keep_days"] : name => var.s3[name] if var.s3 != null }, { for s3 in local.buckets : "recipients" => local.recipients })

  review = {
    "host_file.rclone"  = { region = try(var.s3.region, null) }
    "host_file.script"  = merge({ for name in ["binaries_dir"] : name => var.binaries_dir if var.image == null }, { copy = var.copy, directory = var.directory, keep = var.keep }, local.reviewed_connection, local.reviewed_upload)
    "host_file.service" = { for image in compact([var.image]) : "image" => image }
    "host_file.timer"   = { schedule = var.schedule }
  }
}
