# Saves a snapshot of the member with the data directory $data in $to, and keeps the last three.
# $hashkv is empty unless a majority has confirmed the data. The input is the password, if any.
stop() { printf '%s\n' "$1" >&2; exit 1; }
run() {
  umask 077
  [ -z "$ETCDCTL_USER" ] || { ETCDCTL_PASSWORD=$(cat); export ETCDCTL_PASSWORD; }
  case $(realpath -m -- "$to")/ in "$(realpath -m -- "$data")"/*) stop "$to is in the data directory." ;; esac
  mkdir -p -- "$to" || exit
  resolve "$to" >/dev/null || stop "A user other than root can change $to or a directory above it."
  cd -- "$to" || exit
  rm -f -- before-change-*.part
  trap 'rm -f -- before-change-*.part' EXIT
  size=$(stat -L -c %s -- "$data/member/snap/db") || exit
  [ "$(df -B 1 --output=avail . | tail -n 1)" -ge $((2 * size)) ] ||
    stop "$to needs twice the database size of $size bytes free, so that the disk stays usable."
  name=before-change-$(date -u +%Y%m%dT%H%M%SZ).db
  NO_PROXY='*' no_proxy='*' "$1" --command-timeout=$((10 * 60 + size / 1000000))s snapshot save "$name.part" || exit
  [ "$(head -c -32 "$name.part" | sha256sum | cut -c 1-64)" = "$(tail -c 32 "$name.part" | od -vAn -tx1 | tr -dc 0-9a-f)" ] ||
    stop "The snapshot does not match its checksum."
  [ -z "$hashkv" ] || printf '%s\n' "$hashkv" >".$name.hashkv" || exit
  sync -- "$name.part" && mv -- "$name.part" "$name" || exit
  printf '%s\n' before-change-*.db | grep -vxF "$name" | head -n -2 |
    while read -r old; do rm -f -- "$old" ".$old.hashkv"; done
  sync -f .
}
