"""Judges a Kubernetes cluster, with kubectl and from the processes and files of its hosts."""
import base64
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import lab
from kubernetes import kubectl
from kubernetes.cluster import KubernetesCluster
from kubernetes.configuration import REGISTRY, KubernetesConfiguration
from kubernetes.operations import FATAL_FLAGS, HARMLESS_FLAGS
from lab import Host
from report import Anomaly

NODES = "/api/v1/nodes"
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
USER_BINDING_PREFIX = "quorate:user:"
CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"
ENCRYPTION_FILE = "/etc/kubernetes/encryption/config.yaml"
# How long Kubernetes may take to settle after the last command, in seconds.
PATIENCE = 60
# The kernel cuts the name of a process to this length.
PROCESS_NAME_LENGTH = 15

Check = Callable[[KubernetesCluster], Iterator[str]]


def anomalies(cluster: KubernetesCluster) -> Iterator[Anomaly]:
    checks: list[tuple[str, Check]] = [
        ("wrong node", _nodes),
        ("unreadable Secret", _secrets),
        ("stale watcher", _watcher),
        ("wrong access", _users),
        ("wrong access", _trusted_authorities),
        ("differs from the configuration", _hosts),
    ]
    for kind, check in checks:
        for detail in _lasting(check, cluster):
            yield Anomaly(kind, detail)
    for command in ("settle", "check"):
        result = lab.execute(lab.SCRIPTS / "workload", command, timeout=900)
        if result.status != 0:
            yield Anomaly("pods do not run", result.output[-6000:])
            return


def judge_nodes(nodes: dict[str, dict], configuration: KubernetesConfiguration) -> Iterator[str]:
    """Compares the Node objects with the configuration."""
    for name in sorted(nodes.keys() - configuration.machines.keys()):
        yield f"{name} is still registered"
    for name in configuration.machines:
        if name not in nodes:
            yield f"{name} is not registered"
            continue
        node = nodes[name]
        conditions = {item["type"]: item["status"] for item in node["status"]["conditions"]}
        if conditions["Ready"] != "True":
            yield f"{name} is not ready"
        if node["spec"].get("unschedulable"):
            yield f"{name} is cordoned"
        for taint in node["spec"].get("taints", []):
            yield f"{name} has the taint {taint['key']}"
        if (CONTROL_PLANE_LABEL in node["metadata"]["labels"]) != (name in configuration.members):
            yield f"{name} has the wrong role"
        version = node["status"]["nodeInfo"]["kubeletVersion"]
        if version != f"v{configuration.release}":
            yield f"{name} runs kubelet {version}"
        max_pods = int(node["status"]["capacity"]["pods"])
        is_pooled = name in configuration.pool
        settings = configuration.kubelet | (configuration.pool_kubelet if is_pooled else {})
        if max_pods != settings.get("maxPods", 110):
            yield f"{name} has maxPods = {max_pods}"
        tier = node["metadata"]["labels"].get("tier")
        if tier != (configuration.pool_labels["tier"] if is_pooled else None):
            yield f"{name} has the tier {tier}"


def _lasting(check: Check, cluster: KubernetesCluster) -> list[str]:
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            problems = list(check(cluster))
        except OSError as error:
            problems = [str(error)]
        if not problems or time.monotonic() >= deadline:
            return problems
        time.sleep(2)


def _nodes(cluster: KubernetesCluster) -> Iterator[str]:
    return judge_nodes(kubectl.objects(NODES), cluster.configuration)


def _secrets(cluster: KubernetesCluster) -> Iterator[str]:
    # A list fails if the API server cannot decrypt any one of them.
    for host in cluster.configuration.hosts:
        if "web" not in kubectl.objects("/api/v1/secrets", server=host):
            yield f"the API server on {host} does not list the workload's Secret"


def _watcher(cluster: KubernetesCluster) -> Iterator[str]:
    names = cluster.workload.stale_names()
    if names:
        yield f"{len(names)} objects, such as {names[0]}"


def _users(cluster: KubernetesCluster) -> Iterator[str]:
    roles = {
        name.removeprefix(USER_BINDING_PREFIX): binding["roleRef"]["name"]
        for name, binding in kubectl.objects(BINDINGS).items()
        if name.startswith(USER_BINDING_PREFIX)
    }
    if roles != cluster.configuration.users:
        yield f"the users are {roles}"


def _trusted_authorities(cluster: KubernetesCluster) -> Iterator[str]:
    configuration = cluster.configuration
    bundles = {
        name: host.path("/etc/kubernetes/pki/ca.crt").read_text()
        for name, host in configuration.machines.items()
    }
    published = kubectl.get("/api/v1/namespaces/judge/configmaps/kube-root-ca.crt")
    bundles["the app"] = published["data"]["ca.crt"]
    certificates = {
        name: frozenset(re.findall("BEGIN CERTIFICATE-+([^-]+)", bundle))
        for name, bundle in bundles.items()
    }
    for name, trusted in certificates.items():
        if len(trusted) != len(configuration.generations):
            yield f"{name} trusts {len(trusted)} CAs"
    if len(set(certificates.values())) != 1:
        yield "the nodes and the app do not trust the same CAs"


def _hosts(cluster: KubernetesCluster) -> Iterator[str]:
    configuration = cluster.configuration
    for name, host in configuration.machines.items():
        for difference in _runtime(configuration, host):
            yield f"{name}: {difference}"
    for name, host in configuration.members.items():
        for difference in [*_member(cluster, host), *_control_plane(cluster, host)]:
            yield f"{name}: {difference}"
    for host in set(lab.HOSTS) - set(configuration.machines.values()):
        for program in ("etcd", "kube-apiserver", "kube-proxy"):
            if host.is_on() and host.processes(program):
                yield f"{host} has left, but runs {program}"


def _runtime(configuration: KubernetesConfiguration, host: Host) -> Iterator[str]:
    hosts_file = host.path(f"/etc/containerd/certs.d/{REGISTRY}/hosts.toml")
    if configuration.registry_password:
        login = base64.b64encode(f"nodes:{configuration.registry_password}".encode()).decode()
        if login not in hosts_file.read_text():
            yield "the registry has another password"
    elif hosts_file.exists():
        yield "the registry still has a password"
    drop_in_files = host.path("/etc/containerd/conf.d").glob("*.toml")
    drop_ins = "".join(file.read_text() for file in drop_in_files)
    limits = [int(limit) for limit in re.findall(r"max_concurrent_downloads = (\d+)", drop_ins)]
    declared = configuration.max_concurrent_downloads
    if limits != ([declared] if declared else []):
        yield f"containerd has max_concurrent_downloads = {limits}"


def _member(cluster: KubernetesCluster, host: Host) -> Iterator[str]:
    configuration = cluster.configuration
    voters = sorted(member.name for member in cluster.client.members(host) if not member.is_learner)
    if voters != configuration.names:
        yield f"the voters are {voters}"
    for pid in host.processes("etcd"):
        yield from cluster.runner.differences(host, pid, configuration)
        if not configuration.flags.items() <= cluster.runner.flags(pid).items():
            yield f"etcd does not have {configuration.flags}"


def _control_plane(cluster: KubernetesCluster, host: Host) -> Iterator[str]:
    configuration = cluster.configuration
    for component, declared in configuration.component_flags.items():
        flags = _flags(host, component)
        harmless = HARMLESS_FLAGS[component]
        if flags.get(harmless) != declared.get(harmless):
            yield f"{component} has --{harmless}={flags.get(harmless)}"
        if flags.get(FATAL_FLAGS[component]) == "nonsense":
            yield f"{component} still has the bad setting"
        manifest = host.path(f"/etc/kubernetes/manifests/{component}.yaml").read_text()
        if f"{component}:v{configuration.release}" not in manifest:
            yield f"{component} has another image"

    flags = _flags(host, "kube-apiserver")
    endpoints = [f"https://{member.address}:2379" for member in configuration.hosts]
    if sorted(flags["etcd-servers"].split(",")) != endpoints:
        yield f"the API server uses {flags['etcd-servers']}"
    keys = re.findall(r"name\W+(key\d+)", host.path(ENCRYPTION_FILE).read_text())
    # After a restore, the keys that the snapshot needs follow the declared ones.
    if cluster.serving_id() != cluster.id_at_last_rewrite:
        keys = keys[: len(configuration.encryption_keys)]
    if keys != configuration.encryption_keys:
        yield f"the encryption keys are {keys}"


def _flags(host: Host, component: str) -> dict[str, str]:
    pids = host.processes(component[:PROCESS_NAME_LENGTH])
    if len(pids) != 1:
        raise OSError(f"{host} runs {len(pids)} processes of {component}")
    command_line = Path(f"/proc/{pids[0]}/cmdline").read_text()
    flags = dict(re.findall(r"\0--([^=\0]+)=([^\0]*)", command_line))
    if not flags:
        raise OSError(f"{component} on {host} has just exited")
    return flags
