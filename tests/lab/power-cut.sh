# power-cut.sh: power cuts that lose the page cache, which `lab off` keeps. Sourced by `lab`.
# shellcheck shell=bash

# The long commit interval stands for a cut that comes before ext4's own commit, every 5 s.
mount_disk() { mount -o loop,commit=3600 "$1/root.img" "$1/writable"; }

on_disk() { # hN: reinstall the host, with its writable layer on an ext4 image
  local d
  d=$(host_dir "$1")
  discard "$1"
  mkdir -p "$d/writable"
  truncate -s 4G "$d/root.img"
  mkfs.ext4 -q "$d/root.img"
  mount_disk "$d"
  furnish "$1"
  sync -f "$d/writable"
  # The network namespace holds the firewall rules and the routes.
  unplug "$1"
  plug "$1"
  boot "$1"
}

power_cut() { # hN...: stop the hosts at once, and keep only what has reached their disks
  local n d disks=()
  for n in "$@"; do
    disks+=("$(host_dir "$n")/writable")
    mountpoint -q "${disks[-1]}" || die "$n has no disk of its own (run 'lab ondisk $n' first)"
    freeze "$n" on
  done
  # EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, as in the crash tests of xfstests.
  python3 -c 'import fcntl, os, struct, sys
for disk in sys.argv[1:]:
    fcntl.ioctl(os.open(disk, os.O_RDONLY), 0x8004587D, struct.pack("I", 2))' "${disks[@]}"
  for n in "$@"; do
    d=$(host_dir "$n")
    off "$n"
    umount "$d/root" "$d/writable"
    # Another mount namespace may still hold the old file system, so the host boots from a copy.
    cp --sparse=always "$d/root.img" "$d/cut.img"
    mv "$d/cut.img" "$d/root.img"
    mount_disk "$d"
    mount_root "$n"
  done
}
