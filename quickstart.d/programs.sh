# shellcheck shell=bash
# Gets the binaries of Quorate and etcd.

# The version that `quorate init` writes, and the one to which the recorded cluster upgrades.
RELEASE=3.6.17
NEXT_RELEASE=3.7.4

# Sets $quorate to the path of the binary, and exits if there is none and none can be built.
check_build_tools() {
  if [ -n "${QUORATE_BINARY:-}" ]; then
    quorate=$(type -P "$QUORATE_BINARY") || die "QUORATE_BINARY is not executable: $QUORATE_BINARY"
  else
    has cargo || die "the build needs Rust 1.100 (https://rustup.rs). Or set QUORATE_BINARY."
    require build-essential:cc || die "the build needs a C compiler. Install build-essential" \
      "on Debian or Ubuntu, or run \"xcode-select --install\" on macOS."
    quorate=${CARGO_TARGET_DIR:-$repository/target}/quick/quorate
  fi
  [[ $quorate == /* ]] || quorate=$PWD/$quorate
}

get_quorate() {
  if [ -z "${QUORATE_BINARY:-}" ]; then
    echo "Building Quorate. The first build takes a few minutes."
    # Skip the features that only a release needs.
    (cd "$repository" && cargo build --package quorate --locked --profile quick --no-default-features \
      --target-dir "${quorate%/quick/quorate}") || die "the build failed."
  fi
  ln -s "$quorate" "$work/bin/quorate"
}

# Prints the name of the directory in a release for this machine: release_name VERSION
release_name() { echo "etcd-v$1-linux-$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')"; }

# Each of the three sources creates a directory that is a valid `etcd_mirror`: SOURCE MIRROR

from_release() (
  archive=$(release_name $RELEASE).tar.gz
  mkdir -p "$work/tmp/release/v$RELEASE" && cd "$work/tmp/release/v$RELEASE" || exit
  for file in SHA256SUMS "$archive"; do
    curl -fsSLO --connect-timeout 5 --speed-limit 1000 --speed-time 15 "$url/v$RELEASE/$file" || exit
  done
  sed -i "/$archive\$/!d" SHA256SUMS
  sha256sum --check --quiet SHA256SUMS && publish "$work/tmp/release" "$1"
)

# `go install` rejects `replace` directives, so build etcd as a dependency of an empty module.
from_go_modules() (
  modules=(go.etcd.io/etcd/{server,etcdctl,etcdutl}/v3)
  mkdir "$work/tmp/go" && cd "$work/tmp/go" || exit
  echo 'module tour' >go.mod
  go get "${modules[@]/%/@v$RELEASE}" || exit
  CGO_ENABLED=0 go build -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags='-s -w' \
    -o bin/ "${modules[@]}" || exit
  mv bin/server bin/etcd && pack bin "$1"
)

from_package() {
  unpack "$work/tmp/etcd" etcd-server etcd-client && pack "$work/tmp/etcd/usr/bin" "$1"
}

# Packs binaries like an official release: pack DIRECTORY MIRROR
pack() (
  version=$("$1/etcd" --version | sed -n 's/^etcd Version: //p') || exit
  case $version in 3.[0-3].*) echo "etcd $version is too old for Quorate."; exit 1 ;; esac
  name=$(release_name "$version")
  packed=$(mktemp -d "$work/tmp/mirror.XXXXXX")
  mkdir "$packed/v$version" && mv "$1" "$work/tmp/$name" && cd "$packed/v$version" || exit
  tar -C "$work/tmp" -c "$name" | gzip -1 >"$name.tar.gz" || exit
  sha256sum "$name.tar.gz" >SHA256SUMS && publish "$packed" "$2"
)

# Links $work/mirror to a cached etcd, and sets $etcd_version: use_etcd SOURCE CACHE_NAME ORIGIN
use_etcd() {
  [ -d "$cache/$2" ] || quietly "$1" "$cache/$2" || return
  ln -s "$cache/$2" "$work/mirror"
  etcd_version=$(basename "$cache/$2"/v*)
  etcd_version=${etcd_version#v}
  echo "Using etcd $etcd_version, $3."
}

get_etcd() {
  local url=${ETCD_MIRROR:-https://github.com/etcd-io/etcd/releases/download} key
  key=$(sha256sum <<<"$url")
  use_etcd from_release "etcd-$RELEASE-${key:0:12}" "the release from $url" && return
  echo "etcd's release cannot be downloaded from $url."
  if has go; then
    echo "Building it from its Go modules instead. The first build takes a few minutes."
    use_etcd from_go_modules "etcd-$RELEASE-go" "built from its Go modules" && return
  fi
  use_etcd from_package etcd-package "from the distribution's package, which is older" && return
  cannot "neither a download, Go nor apt provides etcd" "name a mirror of etcd's releases" \
    "ETCD_MIRROR=https://mirror.example.org/etcd ./quickstart"
}
