# Finds $tool in $image or $directory, and passes it to `run`. See tool.rs.
fail() { printf 'Error: Cannot run %s on %s: %s\n' "$tool" "$(uname -n)" "$1" >&2; exit 3; }
cd /
binary=
if [ -n "$image" ] && mount=$(mktemp -d /run/quorate-etcdctl.XXXXXX); then
  images() { ctr --namespace=k8s.io images "$@" </dev/null >/dev/null 2>&1; }
  # containerd stores an image that has a digest without its tag.
  if images mount "$(printf %s "$image" | sed 's/:[^:/@]*@/@/')" "$mount"; then
    # The open file outlives the mount, so nothing is left to clean up while etcdctl runs.
    command exec 3<"$mount/usr/local/bin/$tool" && binary=/proc/self/fd/3
    umount --lazy "$mount"
  fi
  images unmount --rm "$mount"
  rmdir "$mount"
fi
if [ -z "$binary" ]; then
  binary=$(PATH=$directory:/usr/local/bin:/usr/bin command -v "$tool") ||
    fail "it is not in $directory, /usr/bin or a containerd image. Install it on that host."
  resolve "$binary" >/dev/null ||
    fail "a user other than root can replace $binary. Inspect the path with \`namei -l\`."
fi
# Without a terminal, sshd sends no signal when the client disconnects, and `lock` would hold its
# lock forever. tail gets SIGPIPE (status 141) as soon as its output is closed.
{ tail --pid=$$ -s 0.05 -f /dev/null; [ $? != 141 ] || kill $$; } 2>/dev/null &
run "$binary"
