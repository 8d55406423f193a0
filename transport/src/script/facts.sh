version() {
    if [ ! -x "$2" ]; then return 0; fi
    i=$(stat -L -c '%d.%i.%s.%Y.%Z' -- "$2")
    case " $K " in
    *" $1=$i "*) v= ;;
    *)
        # Another user may be able to replace the binary.
        v=
        if [ -O / ] && ! resolve "$2" >/dev/null; then v='setpriv --reuid=65534 --regid=65534 --clear-groups'; fi
        v=$(timeout $((20 * SCALE)) $v "$2" "${3:---version}" ${4:+"$4"} 2>/dev/null </dev/null)
        if [ $? = 124 ]; then printf 'late %s --version\n' "$2"; fi
        ;;
    esac
    printf '%s %s %s\n' "$1" "$i" "${v%%"$NL"*}"
}
# Prints the version of the kubelet on the PATH, and of each that a line of the files "$@" could
# start. Which one the unit does start is decided from the files, without a second round trip.
kubelet_versions() {
    on_path=$(command -v kubelet)
    printf 'kubelet_on_path %s\n' "$on_path"
    pattern='^\s*(ExecStart\s*=)?[^/#;[:alnum:]]*/\S*/kubelet([^-./_[:alnum:]]|$)'
    candidates=$on_path$NL$(grep -ohsE "$pattern" -- "$@")
    for k in $(printf '%s\n' "$candidates" | grep -o '/.*/kubelet' | sort -u); do
        if [ -f "$k" ]; then version "kubelet:$k" "$k"; fi
    done
}
facts() {
    printf '@facts\n'
    # Faster than `ss -l` or /proc/net/tcp, for which the kernel scans all connections.
    l=$(ss -Htnp state listening 2>/dev/null)
    set --
    p=$l
    while [ "$p" != "${p#*pid=}" ]; do
        p=${p#*pid=}
        # A process name can contain `pid=` too.
        case ${p%%,*} in *[!0-9]*) ;; *) set -- "$@" "/proc/${p%%,*}/cgroup" ;; esac
    done
    kubelet_units=
    for d in /lib /usr/lib /usr/local/lib /run /etc; do
        f=$d/systemd/system/kubelet.service
        kubelet_units="$kubelet_units $f $f.d/*.conf"
    done
    for f in /proc/sys/kernel/hostname /etc/machine-id /etc/os-release /proc/net/fib_trie /proc/net/if_inet6 /proc/swaps \
        /etc/containerd/config.toml /etc/docker/daemon.json /etc/crio/crio.conf /etc/crio/crio.conf.d/*.conf \
        $kubelet_units; do
        if [ -r "$f" ]; then set -- "$@" "$f"; fi
    done
    head -v -c 131072 -- "$@" 2>/dev/null | base64 -w 0
    printf '\n'
    for f in /run/containerd/containerd.sock /run/crio/crio.sock /run/cri-dockerd.sock /run/docker.sock; do
        # A runtime that was killed leaves its socket behind.
        if [ -S "$f" ] && grep -q "${f#/run}\$" /proc/net/unix; then printf 'socket %s\n' "$f"; fi
    done
    for f in containerd crio dockerd; do
        if command -v "$f" >/dev/null; then printf 'runtime %s\n' "$f"; fi
    done
    if [ -S /run/containerd/containerd.sock ]; then
        version containerd_version "$(command -v containerd)"
        # The effective configuration, which includes imported files.
        d=$(timeout $((20 * SCALE)) containerd config dump 2>/dev/null </dev/null)
        if [ $? = 1 ] && [ -O / ]; then printf 'rejected containerd\n'; fi
        printf 'containerd %s\n' "$(printf %s "$d" | base64 -w 0)"
    fi
    for f in /etc/kubernetes/*.conf /etc/kubernetes/pki/*.key /etc/kubernetes/pki/etcd/ca.key \
        /etc/kubernetes/quorate-init.yaml /etc/kubernetes/kubeadm-join.yaml \
        /etc/kubernetes/manifests/* /var/lib/etcd/member /var/lib/etcd/*/member; do
        if [ -e "$f" ]; then printf 'there %s\n' "$f"; fi
    done
    printf 'listeners %s\n' "$(printf %s "$l" | base64 -w 0)"
    d=/var/lib/etcd
    if [ ! -d "$d" ]; then d=/var/lib; fi
    d=$(df -Pk "$d" 2>/dev/null)
    printf 'free %s\n' "${d##*"$NL"}"
    if [ -d /run/systemd/system ]; then printf 'init systemd\n'; fi
    if [ -f /sys/fs/cgroup/cgroup.controllers ]; then printf 'cgroup 2\n'; else printf 'cgroup 1\n'; fi
    nearest /usr/local/bin
    # A script that Quorate has put there could not be removed, so its path must not change.
    if [ -w /etc ] && [ ! -w "$p" ] && ! grep -qs '^exec .*/etcd-v' "$p/etcdctl"; then printf 'usr ro\n'; fi
    # Kernels before 6.1 do not have this file.
    read -r m 2>/dev/null </proc/sys/kernel/arch || m=$(uname -m)
    printf 'arch %s\n' "$m"
    kubelet_versions $kubelet_units
    version kubeadm "$(command -v kubeadm)" version -oshort
    version etcd "$(command -v etcd)"
    printf 'clock %s\n' "$(date +%s%N)"
}
