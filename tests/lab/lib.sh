# lib.sh: helpers sourced by the lab scripts: logging, the artifact cache and the Debian mirror.
# shellcheck shell=bash

CACHE=${QUORATE_CACHE:-$HOME/.cache/quorate-lab}
LAB_SUITE=${LAB_SUITE:-bookworm}
KUBERNETES=${LAB_KUBERNETES:-1.34.3}
NO_MICROMAMBA="Kubernetes comes from conda-forge, which needs micromamba. To install it, see \
https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"

say() { echo "lab: $*" >&2; }
die() { say "$*"; exit 1; }

# Prints mmdebstrap's default mirror. The hook ends the bootstrap before its first download.
default_mirror() {
  local sources
  sources=$(mktemp)
  mmdebstrap --variant=extract --setup-hook="cat \"\$1/etc/apt/sources.list\" > $sources; false" \
    "$LAB_SUITE" /dev/null < /dev/null > /dev/null 2>&1 || true
  grep -Eo -m 1 'https?://[^ ]+' "$sources" || true
  rm "$sources"
}

# Prints LAB_MIRROR, or the Debian mirror that apt uses. On Ubuntu, apt has none.
mirror() {
  if [ -n "${LAB_MIRROR:-}" ]; then echo "$LAB_MIRROR"; return; fi
  local m
  # shellcheck disable=SC2016
  m=$(apt-get indextargets --format '$(REPO_URI) $(ORIGIN) $(LABEL)' 'Created-By: Packages' 2>/dev/null |
      awk '$2 == "Debian" && $3 == "Debian" {print $1; exit}')
  [ -n "$m" ] || m=$(default_mirror)
  [ -n "$m" ] || die "neither apt nor mmdebstrap names a Debian mirror (set LAB_MIRROR)"
  echo "${m%/}"
}

# Creates a scratch directory in /dev/shm if it has enough free space, otherwise in the cache.
scratch() { # NAME NEEDED_MB
  local free
  free=$(df --output=avail -m /dev/shm 2>/dev/null | tail -1)
  if [ "${free:-0}" -gt "$2" ]; then mktemp -d "/dev/shm/$1.XXXXXX"; else mktemp -d "$CACHE/$1.XXXXXX"; fi
}

# Hashes an artifact's recipe, read from stdin, to 12 hex digits.
fingerprint() { sha256sum | cut -c1-12; }

# Prints the path of a cached artifact, building it first if it is missing.
#   cached NAME COMMAND...   runs `COMMAND... OUT`, which creates OUT (a file or a directory)
# The artifact is built under a lock and renamed into place, so partial builds are never used.
# COMMAND is a separate process, so that its `set -e` applies regardless of the caller's context.
cached() {
  local name=$1 out=$CACHE/$1 tmp=$CACHE/.$1.new log=$CACHE/log/$1.log lock start=$SECONDS
  shift
  if [ ! -e "$out" ]; then
    mkdir -p "$CACHE/log"
    exec {lock}> "$CACHE/.$name.lock"
    flock "$lock"
    if [ ! -e "$out" ]; then
      rm -rf "$tmp"
      say "building $name (log: $log)"
      nice -n 10 "$@" "$tmp" > "$log" 2>&1 < /dev/null {lock}>&- || { tail -n 15 "$log" >&2; die "building $name failed"; }
      mv "$tmp" "$out"
      say "built $name in $((SECONDS - start)) s"
    fi
    exec {lock}>&-
  fi
  echo "$out"
}

# Runs apt-get for a given suite with private package lists, leaving the system's lists untouched.
# It ignores the installed packages: apt would prefer a newer one, such as Ubuntu's libc6, and then
# find no source for it.
#   apt_for DIR SUITE TYPES apt-get-arguments...
apt_for() {
  local d=$1 suite=$2 types=$3 m
  shift 3
  m=$(mirror)
  mkdir -p "$d/lists/partial" "$d/archives/partial" "$d/parts"
  printf 'Types: %s\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By: /usr/share/keyrings/debian-archive-keyring.gpg\n' \
    "$types" "$m" "$suite" > "$d/lab.sources"
  apt-get -q -o Dir::Etc::sourcelist="$d/lab.sources" -o Dir::Etc::sourceparts="$d/parts" -o Dir::State::lists="$d/lists" \
    -o Dir::Cache::archives="$d/archives" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= \
    -o Dir::State::status=/dev/null -o APT::Default-Release= \
    -o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false "$@"
}

# Unpack packages of a suite into DIR/root, without installing them.
#   debs DIR SUITE PACKAGE...
debs() {
  local d=$1 suite=$2 f
  shift 2
  apt_for "$d" "$suite" deb update
  ( cd "$d" && apt_for "$d" "$suite" deb download "$@" )
  mkdir -p "$d/root"
  for f in "$d"/*.deb; do dpkg-deb -x "$f" "$d/root"; done
}

# Copies the libc6 files that a Go binary links to. Some suites have moved /lib under /usr.
c_library() { # FROM TO
  local f
  ( cd "$1" && find . \( -name 'ld-linux*' -o -name 'libc.so.6' -o -name 'libresolv.so.2' -o -name 'libpthread.so.0' \
      -o -name 'libdl.so.2' \) -print ) | while read -r f; do
    mkdir -p "$2/$(dirname "${f#./usr/}")"
    cp -L "$1/$f" "$2/${f#./usr/}"
  done
}

# The newest modules need Go 1.26. Go 1.21 and later can download it, unless GOTOOLCHAIN=local.
has_go() {
  case $(go version 2>/dev/null) in
    *' go1.2'[6-9]*|*' go1.'[3-9][0-9]*) ;;
    *' go1.2'[1-5]*) [ "$(go env GOTOOLCHAIN)" != local ] ;;
    *) false ;;
  esac
}

# Builds static binaries from the requirements of the module in the current directory. Debug
# information would only be stripped again.
go_build() { CGO_ENABLED=0 go build -mod=mod -trimpath -buildvcs=false -gcflags=all=-dwarf=false "$@"; }

# Starts a module in the current directory that can build the packages of a Kubernetes release.
# k8s.io/kubernetes finds its staging modules through `replace` directives, which Go ignores in a
# dependency. Each of them is also released on its own, as v0.MINOR.PATCH.
require_kubernetes() { # VERSION
  local module
  go mod init build
  go mod download "k8s.io/kubernetes@v$1"
  sed -n 's|^\s*\(k8s.io/[a-z-]*\) => ./staging/.*|\1|p' \
    "$(go env GOMODCACHE)/cache/download/k8s.io/kubernetes/@v/v$1.mod" |
    while read -r module; do go mod edit -replace "$module=$module@v0.${1#1.}"; done
  go mod edit -require "k8s.io/kubernetes@v$1"
}

# Prints the linker's flags that tell a program of Kubernetes its version.
version_stamp() { # VERSION
  local package
  for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
    printf ' -X %s' "$package".{gitVersion="v$1",gitMajor=1,gitMinor="$(minor "$1")",gitTreeState=clean}
  done
}

minor() { echo "$1" | cut -d. -f2; }

# True for a Kubernetes release that conda-forge lacks. The lab builds it, and runs it on containerd 2.
is_from_source() { [ "$(minor "$1")" -ge 35 ]; }
