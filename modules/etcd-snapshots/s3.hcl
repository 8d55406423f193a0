locals {
  buckets  = var.s3 == null ? [] : [var.s3]
  packages = flatten([for s3 in local.buckets : s3.packages == null ? ["age", "rclone"] : s3.packages])

  # Runs before the snapshot is saved. A linearizable read fails on a member with outdated data.
  read_header = var.s3 == null ? "" : "header=$(etcdctl get health --keys-only -w json) || header="

  # Objects are named etcd-TIME-CLUSTER_ID-rREVISION.db.gz.age, which providers/src/etcd/backup
  # relies on. "<3>" marks a line as an error in the journal, so that a failed apply quotes it.
  upload = join("", [for s3 in local.buckets : <<-EOT

    outcome="$PWD/$SNAPSHOT was saved, but uploading it failed. No older snapshot was deleted."
    export LC_ALL=C RCLONE_CONFIG=${host_file.rclone[0].path}
    remote=s3:${s3.bucket}/${s3.prefix}
    [[ $header =~ \"cluster_id\":([0-9]+).*\"revision\":([0-9]+) ]] ||
      fail "<3>The snapshot was not uploaded: the member failed a linearizable read, so its data may be outdated."
    printf -v cluster %x "$${BASH_REMATCH[1]}"
    object=$${SNAPSHOT%.db}-$cluster-r$${BASH_REMATCH[2]}.db.gz.age
    objects=$(rclone lsf --files-only "$remote") || case $? in
      3) fail "<3>The bucket ${s3.bucket} does not exist. Create it, or correct its name." ;;
      *) fail "<3>Cannot list the bucket ${s3.bucket}. Check the endpoint, the region and the credentials." ;;
    esac

    # Newest first. Objects with other names or a time in the future are ignored.
    name_at() { date -u -d "$1" +etcd-%Y%m%dT%H%M%SZ; }
    objects=$(sed -En '/^etcd-[0-9]{8}T[0-9]{6}Z-[0-9a-f]+-r[0-9]+\.db\.gz\.age$/p' <<< "$objects" |
      sort -r | awk -v limit="$(name_at '1 second')" '$0 < limit')
    newest=$(awk -v id="Z-$cluster-" 'index($0, id) && !found++' <<< "$objects")

    # The timers of all hosts fire within 11 minutes. The first run always uploads, as a test.
    is_first_run() { ! [[ .last-success -nt $0 && .last-success -nt $RCLONE_CONFIG ]]; }
    expired=
    if ! is_first_run && [[ $newest > $(cat .last-upload) && $newest > $(name_at '-15 minutes') ]]; then
      echo "Another member has just uploaded $newest."
    else
      [ "$available" -ge $((3 * db_size)) ] ||
        fail "<3>Not enough disk space in $PWD: an upload requires three times the database size of $db_size bytes."
      # A pipe to rclone would leave a truncated object if gzip or age failed.
      partial=$PWD/$object.part
      gzip -1 < "$SNAPSHOT" | age ${join(" ", [for recipient in s3.recipients : "-r ${recipient}"])} > "$partial"
      rclone copyto "$partial" "$remote/$object" ||
        fail "<3>Cannot write to the bucket ${s3.bucket}. Check the permissions of the credentials."
      newest=$object
      is_first_run ||
        expired=$(awk -F - -v limit="$(name_at '-${s3.keep_days} days')" 'seen[$3]++ && $0 < limit' <<< "$objects")
    fi
    # `quorate status` reads the modification time.
    echo "$newest" > .last-upload
    TZ=UTC touch -t "$${newest:5:8}$${newest:14:4}.$${newest:18:2}" .last-upload

    outcome="$PWD/$SNAPSHOT was saved and uploaded, but deleting expired objects failed."
    for name in $expired; do rclone deletefile "$remote/$name"; done
  EOT
  ])
}

resource "host_package" "s3" {
  count = length(local.packages) == 0 ? 0 : 1

  host  = var.host
  names = local.packages
}

# Without keys, rclone uses AWS_* variables or the instance role. It never creates the bucket.
resource "host_file" "rclone" {
  count = length(local.buckets)

  host    = var.host
  path    = "/etc/${local.unit}.rclone.conf"
  mode    = "0600"
  content = <<-EOT
    [s3]
    type = s3
    provider = ${var.s3.endpoint == null ? "AWS" : "Other"}
    endpoint = ${var.s3.endpoint == null ? "" : var.s3.endpoint}
    region = ${var.s3.region}
    no_check_bucket = true
    env_auth = true
    ${var.s3_credentials == null ? "" : "access_key_id = ${var.s3_credentials.access_key}\nsecret_access_key = ${var.s3_credentials.secret_key}"}
  EOT

  depends_on = [host_package.s3]
}
