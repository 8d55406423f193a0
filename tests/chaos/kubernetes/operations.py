"""What the operator of a Kubernetes cluster sets out to do.

The functions follow the conventions of the etcd modules `changes` and `operations`.
"""
import dataclasses
import re
import time
from random import Random

import changes
import lab
import operations
from cluster import SetupError
from configuration import MEMBER_NAMES
from kubernetes import kubectl
from kubernetes.cluster import KubernetesCluster
from kubernetes.configuration import NEW_RELEASE, WORKER_NAMES
from operations import Intent, Operation, after_loss, applying

RESTART_COMMAND = re.compile(r"kubectl (-n \S+ rollout restart .+)")
RESTART_SECONDS = 300
# For each component, a flag that is safe at any value from 100 to 250.
HARMLESS_FLAGS = {
    "kube-apiserver": "max-requests-inflight",
    "kube-controller-manager": "kube-api-burst",
    "kube-scheduler": "kube-api-burst",
}
# For each component, a flag that makes it exit with the value "nonsense".
FATAL_FLAGS = {
    "kube-apiserver": "enable-admission-plugins",
    "kube-controller-manager": "controllers",
    "kube-scheduler": "tls-min-version",
}


def setting(cluster: KubernetesCluster, rng: Random) -> str:
    component = rng.choice([*HARMLESS_FLAGS, "kubelet"])
    value = rng.randint(100, 250)
    if component == "kubelet":
        cluster.configuration.kubelet["maxPods"] = value
        return f"maxPods = {value}"
    cluster.configuration.component_flags[component][HARMLESS_FLAGS[component]] = str(value)
    return f"{component} --{HARMLESS_FLAGS[component]}={value}"


def bad_setting(cluster: KubernetesCluster, rng: Random) -> Intent:
    component = rng.choice([*FATAL_FLAGS, "kubelet"])
    if component == "kubelet":
        cluster.configuration.kubelet["cpuManagerPolicy"] = "nonsense"
    else:
        cluster.configuration.component_flags[component][FATAL_FLAGS[component]] = "nonsense"
    return Intent(["apply"], f"a setting that makes {component} exit", must_fail=True)


def renew(cluster: KubernetesCluster, rng: Random) -> Intent:
    names = _some(cluster.configuration.names, rng)
    nodes = [f'module.kubernetes.kubeadm_node.control_plane["{name}"]' for name in names]
    return Intent(["apply", *(f"-replace={node}" for node in nodes)], ", ".join(names))


def rotate_key(cluster: KubernetesCluster, rng: Random) -> str:
    """Takes the next of the three steps of docs/reconfigure-kubernetes.md#rotate-the-key."""
    configuration = cluster.configuration
    encrypting, *others = configuration.encryption_keys
    if not others:
        # The number in the name tells the later steps which key is the new one.
        configuration.encryption_keys.append(f"key{_generation(encrypting) + rng.randint(1, 9)}")
    elif _generation(encrypting) < _generation(others[0]):
        configuration.encryption_keys.reverse()
    else:
        _rewrite_secrets()
        cluster.id_at_last_rewrite = cluster.id
        configuration.encryption_keys = [encrypting]
    return f"encryption_keys = {configuration.encryption_keys}"


def rotate_ca(cluster: KubernetesCluster, rng: Random) -> str:
    """Takes the next of the three steps of docs/rotate-keys.md."""
    configuration = cluster.configuration
    signing = configuration.generations[0]
    configuration.generations = changes.next_authorities(configuration.generations, rng)
    if configuration.generations[0] != signing:
        _restart_named_pods(cluster)
    return f"certificate_authorities of Kubernetes = {configuration.generations}"


def user(cluster: KubernetesCluster, rng: Random) -> str:
    """Adds a user, changes their role, or revokes them."""
    users = cluster.configuration.users
    current = users.pop("bob", None)
    role = rng.choice([role for role in (None, "view", "edit") if role != current])
    if role:
        users["bob"] = role
    return f"users = {users}"


def runtime(cluster: KubernetesCluster, rng: Random) -> str:
    """Changes the password of a registry, or a setting that restarts containerd."""
    configuration = cluster.configuration
    if rng.random() < 0.5:
        configuration.registry_password = f"password-{rng.getrandbits(32)}"
        return "a new password for the registry"
    configuration.max_concurrent_downloads = rng.randint(4, 99)
    return f"max_concurrent_downloads = {configuration.max_concurrent_downloads}"


def pool(cluster: KubernetesCluster, rng: Random) -> str | None:
    """Changes the pool's label or a setting of its kubelets, or moves a worker in or out."""
    configuration = cluster.configuration
    if not configuration.workers:
        return None
    if not configuration.pool or rng.random() < 0.3:
        configuration.pooled ^= {rng.choice(sorted(configuration.workers))}
        return f"the pool has {configuration.pool}"
    if rng.random() < 0.5:
        configuration.pool_labels["tier"] = f"web{rng.randint(0, 999)}"
        return f"the pool's labels = {configuration.pool_labels}"
    configuration.pool_kubelet["maxPods"] = rng.randint(30, 99)
    return f"the pool's kubelets have {configuration.pool_kubelet}"


def lose_state(cluster: KubernetesCluster, _rng: Random) -> Intent:
    for file in cluster.workspace.directory.glob("quorate.state.json*"):
        file.unlink()
    return Intent(["state", "recover"], "the state is deleted")


def upgrade(cluster: KubernetesCluster, _rng: Random) -> str | None:
    if cluster.configuration.release == NEW_RELEASE or cluster.configuration.is_rotating:
        return None
    cluster.configuration.release = NEW_RELEASE
    cluster.run_or_fail(["init"])
    return f"Kubernetes {NEW_RELEASE}"


def reboot(cluster: KubernetesCluster, rng: Random) -> Intent:
    names = _some(sorted(cluster.configuration.machines), rng)
    return Intent(["reboot", *names], ", ".join(names))


def replace_machine(cluster: KubernetesCluster, rng: Random) -> str | None:
    members = cluster.configuration.members
    host = _fresh_machine(cluster, rng)
    if host is None:
        return None
    new_name = rng.choice([name for name in MEMBER_NAMES if name not in members])
    old_name = rng.choice(cluster.configuration.names)
    old_host = members.pop(old_name)
    members[new_name] = host
    return f"{new_name} on {host} replaces {old_name} on {old_host}"


def reinstall_machine(cluster: KubernetesCluster, rng: Random) -> Intent:
    name, host = rng.choice(sorted(cluster.configuration.machines.items()))
    cluster.reinstall([host])
    return Intent(["apply"], f"{name} on {host}")


def worker(cluster: KubernetesCluster, rng: Random) -> str | None:
    """Adds a worker, or removes one."""
    workers = cluster.configuration.workers
    name = rng.choice(WORKER_NAMES)
    if name in workers:
        return f"{name} on {workers.pop(name)} leaves"
    host = _fresh_machine(cluster, rng)
    if host is None:
        return None
    workers[name] = host
    return f"{name} on {host} joins"


def rebuild(cluster: KubernetesCluster, rng: Random) -> Intent:
    """Restores onto new machines. With a snapshot from before the upgrade, that is its rollback."""
    configuration = cluster.configuration
    changes_address = rng.random() < 0.5
    intent = operations.restore_local_file(cluster, rng)
    lost_hosts = configuration.hosts
    release = intent.restores.configuration.release
    if release != configuration.release:
        configuration.release = release
        lost_hosts += configuration.workers.values()
        cluster.snapshots = [intent.restores]
        cluster.run_or_fail(["init"])
    replacement = after_loss(replace_machine)(cluster, rng) if changes_address else None
    if replacement:
        lost_hosts.remove(replacement.dead_host)
        text = f"{intent.description}, while {replacement.description}"
        intent = dataclasses.replace(intent, description=text, dead_host=replacement.dead_host)
    for host in lost_hosts:
        host.power_off()
    cluster.reinstall(lost_hosts)
    return dataclasses.replace(intent, description=f"{intent.description}, as {release}")


OPERATIONS = {
    "setting": Operation(applying(setting), weight=4, steps=40),
    "bad_setting": Operation(bad_setting, weight=2, steps=15),
    "renew": Operation(renew, weight=2, steps=20),
    "rotate_key": Operation(applying(rotate_key), weight=4, steps=40),
    "rotate_ca": Operation(applying(rotate_ca), weight=3, steps=120),
    "user": Operation(applying(user), weight=2, steps=2, visits_all_members=False),
    "runtime": Operation(applying(runtime), weight=2, steps=20),
    "pool": Operation(applying(pool), weight=3, steps=8, visits_all_members=False),
    "lose_state": Operation(lose_state, weight=1.5, steps=1, visits_all_members=False),
    "upgrade": Operation(applying(upgrade), weight=2, steps=120),
    "reboot": Operation(reboot, weight=2.5, steps=12),
    "replace": Operation(applying(replace_machine), weight=2, steps=130, visits_all_members=False),
    "replace_dead": Operation(
        after_loss(replace_machine),
        weight=1.5,
        steps=120,
        visits_all_members=False,
        tolerates_data_loss=False,
    ),
    "reinstall": Operation(
        reinstall_machine, weight=1.5, steps=80, visits_all_members=False, tolerates_data_loss=False
    ),
    "worker": Operation(applying(worker), weight=3, steps=25, visits_all_members=False),
    "etcd_flag": Operation(applying(changes.flag), weight=1.5, steps=28, visits_all_members=False),
    "etcd_version": Operation(
        applying(changes.version), weight=1.5, steps=70, visits_all_members=False
    ),
    "etcd_ca": Operation(applying(changes.rotate_ca), weight=2, steps=40, visits_all_members=False),
    "snapshot": Operation(operations.save_snapshot, weight=1, steps=1, visits_all_members=False),
    "restore": Operation(operations.restore_local_file, weight=2, steps=100),
    "rebuild": Operation(rebuild, weight=1.5, steps=250, tolerates_data_loss=False),
}


def _some(names: list[str], rng: Random) -> list[str]:
    return sorted(rng.sample(names, rng.randint(1, len(names))))


def _generation(key: str) -> int:
    return int(key.removeprefix("key"))


def _rewrite_secrets() -> None:
    try:
        secrets = kubectl.run("get", "secrets", "-A", "-o", "json")
        kubectl.run("replace", "--validate=false", "-f", "-", stdin=secrets)
    except OSError as error:
        raise SetupError(f"cannot rewrite the Secrets: {error}") from error


def _restart_named_pods(cluster: KubernetesCluster) -> None:
    """Runs the commands that the plan of step 2 prints, and waits until it names no pod."""
    try:
        for arguments in RESTART_COMMAND.findall(cluster.run(["plan"]).output):
            kubectl.run(*arguments.split())
    except OSError as error:
        raise SetupError(f"cannot restart the pods: {error}") from error
    deadline = time.monotonic() + RESTART_SECONDS
    while RESTART_COMMAND.search(cluster.run(["plan"]).output):
        if time.monotonic() > deadline:
            raise SetupError("the plan still names pods that were restarted")


def _fresh_machine(cluster: KubernetesCluster, rng: Random) -> lab.Host | None:
    spare_hosts = [host for host in lab.HOSTS if not host.is_on()]
    if not spare_hosts:
        return None
    host = rng.choice(spare_hosts)
    cluster.reinstall([host])
    return host
