if crictl info >/dev/null 2>&1; then
    crictl ps --quiet | xargs -r -n 1 -P 0 crictl stop --timeout 10;
    crictl pods --quiet | xargs -r -n 1 crictl rmp --force;
    [ -z "$(crictl ps --quiet)" ];
elif [ -S /run/cri-dockerd.sock ]; then
    docker ps --quiet --filter name=^k8s_ | xargs -r docker stop;
elif ctr version >/dev/null 2>&1; then
    tasks() { ctr -n k8s.io tasks list --quiet; };
    tasks | xargs -r -n 1 ctr -n k8s.io tasks kill;
    for _ in $(seq 10); do [ -z "$(tasks)" ] || sleep 1; done;
    tasks | xargs -r -n 1 ctr -n k8s.io tasks delete --force;
    [ -z "$(tasks)" ];
fi && { ip link delete flannel.1 2>/dev/null || true; }
