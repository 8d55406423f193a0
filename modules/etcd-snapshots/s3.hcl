# Hosts upload with rclone, because curl's single PUT is limited to 5 GB. They compress with gzip,
# which is on every host, and whose decoder Quorate already contains.
#
# Every host uploads. If a host skipped after another's upload, a planted object could fake that.
#
# Retention is by age. With a count, the test uploads of a few applies or some planted objects would
# expire every older backup.
#
# Snapshots are not signed. The hosts would hold the signing key beside the bucket's credentials, so
# a signature would only exclude other writers, as a bucket policy does.
locals {
  buckets  = var.s3 == null ? [] : [var.s3]
  packages = flatten([for s3 in local.buckets : s3.packages == null ? ["age", "rclone"] : s3.packages])

  # Whoever can use the state for a rebuild must be able to read the snapshot that it needs.
  recipients    = distinct(flatten([for s3 in local.buckets : concat(data.state_recipients.this[0].public_keys, s3.recipients)]))
  no_recipients = "fail \"<3>The snapshot cannot be encrypted, because the recipients of the state were unknown. Apply again with the state's age identity.\"\n"

  # A write-only key cannot read an object back. rclone before 1.54 rejects the flag --s3-no-head,
  # but ignores its variable.
  rclone_settings = join("", [for file in host_file.rclone : "export LC_ALL=C RCLONE_CONFIG=${file.path} RCLONE_S3_NO_HEAD=true"])

  # Objects are named etcd-TIME-CLUSTER_ID-rREVISION.db.gz.age, which operations/src/backup
  # relies on. "<3>" marks a line as an error in the journal, so that a failed apply quotes it.
  upload = join("", [for s3 in local.buckets : <<-EOT

    outcome="$PWD/$SNAPSHOT was saved, but uploading it failed. No older snapshot was deleted."
    ${length(local.recipients) == 0 ? local.no_recipients : ""}${local.rclone_settings}
    remote=s3:${s3.bucket}/${s3.prefix}
    printf -v cluster %x "$(number cluster_id "$status")"
    revision=$(number revision "$status")
    object=$${SNAPSHOT%.db}-$cluster-r$revision.db.gz.age
    objects=$(rclone lsf --files-only "$remote") || case $? in
      3) fail "<3>The bucket ${s3.bucket} does not exist. Create it, or correct its name." ;;
      *) echo "This host cannot list the bucket, so it deletes no expired objects."; objects= ;;
    esac
    [ "$available" -ge $((3 * db_size)) ] ||
      fail "<3>Not enough disk space in $PWD: an upload requires three times the database size of $db_size bytes."

    # The manifest is the comment in a gzip header (RFC 1952), which replaces gzip's own ten bytes.
    # A pipe to rclone would leave a truncated object if gzip or age failed.
    partial=$PWD/$object.part
    {
      printf '\037\213\010\020\0\0\0\0\0\003'
      printf '{"endpoint":%s,"url":"%s","cluster_id":"%s","revision":%s,"sha256":"%s","hashkv":%s}\0' \
        '${replace(jsonencode(s3.endpoint), "'", "\\u0027")}' "s3://${s3.bucket}/${s3.prefix}/$object" "$cluster" "$revision" \
        "$(sha256sum < "$SNAPSHOT" | cut -c 1-64)" "$${hashkv:-null}"
      gzip -1n < "$SNAPSHOT" | tail -c +11
    } | age ${join(" ", [for recipient in local.recipients : "-r ${recipient}"])} > "$partial"
    rclone copyto --no-check-dest --multi-thread-streams=0 "$partial" "$remote/$object" ||
      fail "<3>Cannot write to the bucket ${s3.bucket}. Check the endpoint, the region and the credentials."
    # `quorate status` reads the modification time.
    touch -r "$SNAPSHOT" .last-upload

    # The newest object of each cluster ID stays. Other names, and times in the future, are ignored.
    outcome="$PWD/$SNAPSHOT was saved and uploaded, but deleting expired objects failed."
    name_at() { date -u -d "$1" +etcd-%Y%m%dT%H%M%SZ; }
    if [[ .last-success -nt $0 && .last-success -nt $RCLONE_CONFIG ]]; then
      expired=$(sed -En '/^etcd-[0-9]{8}T[0-9]{6}Z-[0-9a-f]+-r[0-9]+\.db\.gz\.age$/p' <<< "$objects" | sort -r |
        awk -F - -v now="$(name_at '1 second')" -v limit="$(name_at '-${s3.keep_days} days')" '$0 < now && seen[$3]++ && $0 < limit')
      for name in $expired; do
        rclone deletefile "$remote/$name" || { echo "This host cannot delete expired objects."; break; }
      done
    fi
  EOT
  ])
}

data "state_recipients" "this" {
  count = length(local.buckets)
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
