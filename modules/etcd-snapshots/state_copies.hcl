# Uploads the copies of the state that Quorate keeps on the host. They are already encrypted and
# signed. This comes first in the job, so that the state reaches the bucket even if etcd is down.
#
# The host cannot rely on reading the bucket, so it keeps a digest of each upload: of the content,
# and of the settings that decide where it went.
locals {
  upload_states = join("", [for s3 in local.buckets : <<-EOT
    upload_states() (
      ${local.rclone_settings}
      remote=s3:${s3.bucket}/${s3.prefix}/state
      digests=${local.quoted.directory}/.uploaded-states
      require_root_only "$digests"
      # rclone deletes its object if the file changes during the upload, so it gets a copy.
      copy=$(mktemp) || exit
      trap 'rm -f -- "$copy"' EXIT
      result=0
      for file in /var/lib/quorate-state/*.state; do
        name=$${file##*/}
        if ! cp -- "$file" "$copy" 2> /dev/null; then
          [ ! -e "$file" ] || { echo "Cannot copy $file to $copy." >&2; result=1; }
          continue
        fi
        digest=$(cat - "$RCLONE_CONFIG" "$copy" <<< "$remote" | sha256sum) || exit
        [ "$digest" != "$(cat -- "$digests/$name" 2> /dev/null)" ] || continue
        # A bucket that does not answer must not keep the snapshot waiting for long.
        timeout 2m rclone copyto --no-check-dest "$copy" "$remote/$name" || exit
        { mkdir -p -- "$digests" && echo "$digest" > "$digests/$name"; } || result=1
      done
      for file in "$digests"/*.state; do
        [ -e "/var/lib/quorate-state/$${file##*/}" ] || rm -f -- "$file"
      done
      exit "$result"
    )
    state_error=
    upload_states || {
      state_error="Cannot upload the state to s3://${s3.bucket}/${s3.prefix}/state/. Check that the credentials may write there."
      echo "<4>$state_error" >&2
    }

  EOT
  ])

  # The job fails only at its end, so that the snapshot is still saved, uploaded and pruned.
  report_states = join("", [for s3 in local.buckets : <<-EOT

    outcome="$PWD/$SNAPSHOT was saved and uploaded. The next run tries the state again."
    [ -z "$state_error" ] || fail "<3>$state_error"
  EOT
  ])
}
