# install-runtime.sh: follows "Container Runtimes" on a fresh machine. The input of `sh -e` there.
# shellcheck shell=sh
printf '%s\n' overlay br_netfilter > /etc/modules-load.d/k8s.conf
modprobe -a overlay br_netfilter
printf 'net.%s = 1\n' ipv4.ip_forward bridge.bridge-nf-call-iptables \
  bridge.bridge-nf-call-ip6tables > /etc/sysctl.d/k8s.conf
sysctl -p /etc/sysctl.d/k8s.conf
apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install --yes containerd containernetworking-plugins \
  conntrack iptables < /dev/null
mkdir -p /opt/cni/bin
cp /usr/lib/cni/* /opt/cni/bin
containerd config default | sed -e '/SystemdCgroup/s/false/true/' -e 's/pause:[0-9.]*/pause:3.10.1/' \
  > /etc/containerd/config.toml
systemctl restart containerd
