# fresh.sh: machines without a runtime or Kubernetes, and their registry. Sourced by `lab`.
# shellcheck shell=bash

# Serves the images of these releases under their real names. Hosts that are reinstalled from now on
# have no image.
registry() { # VERSION...
  local home=$DIR/registry list archives layers
  [ ! -e "$home" ] || die "$LAB already has a registry"
  list=$("$HERE/downloads" images "$@")
  mapfile -t archives <<< "$list"
  if [ -n "${LAB_IMAGES:-}" ]; then archives+=("$LAB_IMAGES"/*.tar); fi
  layers=$("$HERE/downloads" layers "$@")
  with_layers unpack "$layers" > "$DIR/seed"
  mkdir "$home"
  touch "$home/withheld"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry \
    -addext subjectAltName=DNS:registry.k8s.io,DNS:ghcr.io,DNS:registry-1.docker.io,DNS:lab.test \
    -keyout "$home/tls.key" -out "$home/tls.crt" 2> "$home/log"
  setsid nsenter --net="/run/netns/$SW" "$HERE/registry.py" "${archives[@]}" "$NET.1" 443 \
    --tls "$home"/tls.{crt,key} --withheld "$home/withheld" < /dev/null > "$home/log" 2>&1 &
  echo $! > "$DIR/registry.pid"
}

trust_registry() { # ROOT
  echo "$NET.1 registry.k8s.io ghcr.io registry-1.docker.io lab.test" >> "$1/etc/hosts"
  install -m 644 "$DIR/registry/tls.crt" "$1/etc/ssl/certs/lab-registry.pem"
}

# Without CAP_SYS_RESOURCE, a negative OOM score fails every sandbox. containerd has a setting for
# that, but here its configuration is what is being tested.
ignore_negative_oom_scores() { # ROOT
  install -D -m 755 /dev/stdin "$1/usr/lib/lab/runc" <<'X'
#!/bin/sh
for argument; do
  if [ "$previous" = --bundle ]; then
    sed -i -f /usr/lib/lab/config.sed "$argument/config.json"
  fi
  previous=$argument
done
[ ! -x /usr/local/sbin/runc ] || exec /usr/local/sbin/runc "$@"
exec /usr/sbin/runc "$@"
X
  echo 's/"oomScoreAdj":-[0-9]*/"oomScoreAdj":0/' > "$1/usr/lib/lab/config.sed"
  install -D -m 644 /dev/stdin "$1/usr/lib/systemd/system/containerd.service.d/lab.conf" <<'X'
[Service]
Environment=PATH=/usr/lib/lab:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
X
}

# Go programs use most of a lab's CPU time, much of it to collect garbage and to look for work.
# This reaches them in services, SSH sessions and containers.
save_cpu_time() { # ROOT
  printf '[Manager]\nDefaultEnvironment=GOMAXPROCS=1 GOGC=250\n' |
    install -D -m 644 /dev/stdin "$1/etc/systemd/system.conf.d/lab.conf"
  printf '%s\n' GOMAXPROCS=1 GOGC=250 >> "$1/etc/environment"
  echo 's/"env":\[/&"GOMAXPROCS=1","GOGC=250",/' >> "$1/usr/lib/lab/config.sed"
}

# Copies files of a host into a package of its repository, versioned as on pkgs.k8s.io.
repackage() { # hN PACKAGE FILE...
  local root work
  root=$(host_dir "$1")/root
  work=$(host_dir "$1")/package
  install -d -m 755 "$work/DEBIAN"
  ( cd "$root" && cp --parents "${@:3}" "$work" )
  printf '%s\n' "Package: $2" "Version: $(release)-1.1" 'Architecture: all' 'Maintainer: lab' \
    "Description: $2" > "$work/DEBIAN/control"
  dpkg-deb -Znone --build "$work" "$root/srv/packages/$2.deb"
  dpkg-scanpackages --hash sha256 "$root/srv/packages/$2.deb" |
    sed "s,^Filename: .*,Filename: ./$2.deb," >> "$root/srv/packages/Packages"
  rm -r "$work"
}

# Removes the runtime, Kubernetes and their kernel settings, and offers the runtime to apt. Like on
# any machine, modprobe exists; it finds its modules built in.
unprepare() { # hN [packages]: with `packages`, apt also offers kubelet and kubeadm
  local root debs
  root=$(host_dir "$1")/root
  debs=$(LAB_KUBERNETES=$(release) "$HERE/packages" runtime)
  cp "$debs"/*.deb "$root/srv/packages"
  cat "$debs/Packages" >> "$root/srv/packages/Packages"
  if [ "${2:-}" = packages ]; then
    repackage "$1" kubelet usr/bin/kubelet usr/lib/systemd/system/kubelet.service
    repackage "$1" kubeadm usr/bin/kubeadm etc/systemd/system/kubelet.service.d/10-kubeadm.conf
  fi
  ignore_negative_oom_scores "$root"
  if [ -n "${LAB_BUSY:-}" ]; then save_cpu_time "$root"; fi
  if [ -d "$DIR/registry" ]; then trust_registry "$root"; fi
  console "$1" sh -e <<'X'
systemctl --quiet --no-reload disable --now kubelet containerd
rm -rf /etc/containerd /run/containerd /etc/cni /etc/kubernetes /usr/bin/kubelet /usr/bin/kubeadm \
  /usr/lib/systemd/system/kubelet.service /etc/systemd/system/kubelet.service.d
dpkg --purge containerd runc iptables ebtables ethtool socat conntrack
dpkg --install /srv/packages/*kmod*.deb
systemctl daemon-reload
systemctl reset-failed
modules=/lib/modules/$(uname -r)
mkdir -p "$modules"
printf 'kernel/%s.ko\n' overlay br_netfilter nf_tables nft_ct nft_fib_inet vxlan ip_set \
  ip_set_hash_ip ip_set_hash_net xt_NFLOG xt_multiport xt_physdev xt_set > "$modules/modules.builtin"
depmod 2> /dev/null
sysctl -qew net.ipv4.ip_forward=0 net.bridge.bridge-nf-call-iptables=0 \
  net.bridge.bridge-nf-call-ip6tables=0
sync -f /
X
}
