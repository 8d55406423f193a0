proxy_variables() { grep -aiE '^(export +)?(https?|no)_proxy=' | keyed "$1"; }
# Prints what a Kubernetes node needs. $1 has the names of tools, and $2 those of kernel modules.
inventory() {
    nproc | keyed cpus
    sed -n 's/^MemTotal: *\([0-9]*\) kB/memory_kib \1/p' /proc/meminfo
    nearest /var/lib/containerd
    df -B 1M --output=size -- "$p" | tr -d ' ' | keyed disk_mib
    if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
        printf 'cgroup_v2 controllers: %s\n' "$(cat /sys/fs/cgroup/cgroup.controllers)"
    else
        keyed cgroup_v1 </proc/cgroups
    fi
    systemctl is-active systemd-resolved | keyed resolved
    grep -a ^nameserver /etc/resolv.conf | keyed resolv_conf
    grep -a ^nameserver /run/systemd/resolve/resolv.conf | keyed resolved_conf
    [ -e /run/systemd/container ] || keyed product_uuid </sys/class/dmi/id/product_uuid
    for f in apt-get dnf; do
        if command -v "$f" >/dev/null; then echo "package_manager $f"; fi
    done
    for f in $1; do command -v "$f" >/dev/null || echo "missing_tool $f"; done
    for f in $2; do
        modprobe --dry-run --quiet -- "$f" >/dev/null
        [ $? != 1 ] || echo "missing_module $f"
    done
    keyed selinux </sys/fs/selinux/enforce
    grep -hx kube-apiserver /proc/[0-9]*/comm | keyed process
    # sudo removes the variables of the login, and does not read this file on every distribution.
    proxy_variables proxy </etc/environment
    env | proxy_variables proxy
    ls /opt/cni/bin | keyed cni_plugin
    ls /etc/cni/net.d | keyed cni_configuration
    pid=$(systemctl show --value -p MainPID containerd.service)
    [ "${pid:-0}" != 0 ] || return 0
    echo "containerd_pid $pid"
    tr '\000' '\n' <"/proc/$pid/environ" | proxy_variables containerd_proxy
    timeout $((20 * SCALE)) containerd config dump | keyed containerd_config
    timeout $((20 * SCALE)) ctr --namespace=k8s.io images list --quiet | grep /kube-proxy: | keyed image
}
