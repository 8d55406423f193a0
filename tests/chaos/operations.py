"""What the operator sets out to do.

Each operation prepares the configuration and the hosts, and returns the command to run. If it is
not possible now, it changes nothing and returns None.
"""
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import changes
import lab
from cluster import Cluster, SetupError, Snapshot
from configuration import MEMBER_NAMES, minor


@dataclass(frozen=True)
class Intent:
    """An operation that is ready to run."""

    arguments: list[str]
    description: str
    # The snapshot that the command saves, or the one that it restores.
    saves: Snapshot | None = None
    restores: Snapshot | None = None
    # A host that was powered off, and that comes back later with its data.
    dead_host: lab.Host | None = None
    # The change cannot work, so the operator will revert it.
    must_fail: bool = False


@dataclass(frozen=True)
class Operation:
    """A kind of operation."""

    prepare: Callable[[Cluster, Random], Intent | None]
    # Its relative frequency.
    weight: float
    # About how many steps it runs with three systemd members. A fault follows any one of them.
    steps: int
    # Whether it has steps for every member, and so more of them with five.
    visits_all_members: bool = True
    # False if it destroys data itself, so that any further loss could leave no copy.
    tolerates_data_loss: bool = True


def applying(change: Callable[[Cluster, Random], str | None]):
    """Returns an operation that edits the configuration and applies it."""

    def prepare(cluster: Cluster, rng: Random) -> Intent | None:
        description = change(cluster, rng)
        if description is None:
            return None
        return Intent(["apply"], description)

    return prepare


def running(*arguments: str):
    """Returns an operation that only runs a command."""
    return lambda _cluster, _rng: Intent(list(arguments), "all members")


def set_bad_flag(cluster: Cluster, _rng: Random) -> Intent:
    cluster.configuration.flags["log-outputs"] = "/nonexistent/etcd.log"
    return Intent(["apply"], "a flag that passes the lint, but makes etcd exit", must_fail=True)


def after_loss(replacement: Callable[[Cluster, Random], str | None]):
    """Returns an operation that powers off the host which a change replaces, and applies it."""

    def prepare(cluster: Cluster, rng: Random) -> Intent | None:
        previous_hosts = set(cluster.configuration.hosts)
        description = replacement(cluster, rng)
        if description is None:
            return None
        (dead_host,) = previous_hosts - set(cluster.configuration.hosts)
        dead_host.power_off()
        return Intent(["apply"], f"{description}, which is off", dead_host=dead_host)

    return prepare


def rebuild_member(cluster: Cluster, rng: Random) -> Intent:
    name = rng.choice(cluster.configuration.names)
    return Intent(["apply", f"-replace={cluster.runner.member_address(name)}"], name)


def renew_certificates(cluster: Cluster, rng: Random) -> Intent:
    if rng.random() < 0.4:
        return Intent(["apply"], changes.sans(cluster, rng))
    options = [
        f'-replace=module.etcd.pki_certificate.{resource}["{name}"]'
        for resource in cluster.runner.certificate_resources
        for name in cluster.configuration.names
    ]
    return Intent(["apply", *options], "all members")


def change_revocations(cluster: Cluster, rng: Random) -> Intent:
    # A new one, because the members may no longer trust the CA of the others.
    cluster.issue_certificate()
    return Intent(["apply"], changes.revocation(cluster, rng))


def enable_authentication(cluster: Cluster, rng: Random) -> Intent | None:
    host = rng.choice(cluster.configuration.hosts)
    try:
        if cluster.client.has_authentication(host):
            return None
        cluster.client.enable_authentication(host, MEMBER_NAMES + cluster.runner.client_names)
    except OSError as error:
        raise SetupError(f"cannot enable authentication on {host}: {error}") from error
    return Intent(["apply"], "enabled outside Quorate")


def save_snapshot(cluster: Cluster, rng: Random) -> Intent:
    snapshot = cluster.snapshot_from_now(_file_name(rng))
    return Intent(["snapshot", "save", snapshot.source], snapshot.source, saves=snapshot)


def restore_local_file(cluster: Cluster, rng: Random) -> Intent:
    """Restores a new snapshot, or one from an earlier operation."""
    current = minor(cluster.configuration.version)
    # The members must run the minor version that wrote the snapshot, or the next one.
    usable = [
        snapshot
        for snapshot in cluster.snapshots
        if current[1] - minor(snapshot.configuration.version)[1] in (0, 1)
    ]
    if usable and rng.random() < 0.4:
        snapshot = rng.choice(usable)
    else:
        snapshot = cluster.snapshot_from_now(_file_name(rng))
        cluster.run_or_fail(["snapshot", "save", snapshot.source])
        cluster.snapshots.append(snapshot)
    return _restore(snapshot)


def restore_file_on_host(cluster: Cluster, rng: Random) -> Intent:
    """Restores what the snapshot job has just saved, or without a job, what etcdctl has."""
    name = rng.choice(cluster.configuration.names)
    host = cluster.configuration.members[name]
    if cluster.configuration.snapshot_job:
        snapshot = cluster.snapshot_from_now("latest")
        result = host.shell("systemctl start etcd-snapshot.service")
    else:
        path = f"/var/backups/{_file_name(rng)}"
        snapshot = cluster.snapshot_from_now(f"{name}:{path}")
        result = cluster.client.etcdctl([host], "snapshot", "save", host.path(path))
    if result.status != 0:
        raise SetupError(f"cannot save a snapshot on {host}: {result.output}")
    return _restore(snapshot)


def restore_from_survivors(cluster: Cluster, rng: Random) -> Intent:
    """Replaces a majority of the hosts by new machines, and recovers from the other members."""
    names = cluster.configuration.names
    lost_names = sorted(rng.sample(names, len(names) // 2 + 1))
    lost_hosts = [cluster.configuration.members[name] for name in lost_names]
    for host in lost_hosts:
        host.power_off()
    cluster.reinstall(lost_hosts)
    arguments = ["restore", f"-exclude-survivor={','.join(lost_names)}"]
    return Intent(arguments, f"{lost_hosts} are new machines")


OPERATIONS = {
    "flag": Operation(applying(changes.flag), weight=3, steps=28),
    "bad_flag": Operation(set_bad_flag, weight=0.7, steps=16),
    "version": Operation(applying(changes.version), weight=5, steps=70),
    "scale": Operation(applying(changes.scale), weight=2, steps=50, visits_all_members=False),
    "replace": Operation(
        applying(changes.replace_member), weight=3, steps=70, visits_all_members=False
    ),
    "replace_dead": Operation(
        after_loss(changes.replace_member),
        weight=2,
        steps=55,
        visits_all_members=False,
        tolerates_data_loss=False,
    ),
    "rebuild": Operation(rebuild_member, weight=2, steps=28, visits_all_members=False),
    "renew": Operation(renew_certificates, weight=2, steps=20),
    "rotate_ca": Operation(applying(changes.rotate_ca), weight=5, steps=24),
    "revocation": Operation(change_revocations, weight=2.5, steps=28),
    "user": Operation(applying(changes.user), weight=2.5, steps=60),
    "firewall": Operation(applying(changes.firewall), weight=2, steps=15),
    "snapshot_job": Operation(applying(changes.snapshot_job), weight=2.5, steps=18),
    "authentication": Operation(enable_authentication, weight=0.7, steps=10),
    "restart": Operation(running("restart"), weight=1.5, steps=12),
    "reboot": Operation(running("reboot"), weight=1.5, steps=12),
    "defrag": Operation(running("defrag", "-threshold=0"), weight=1, steps=11),
    "snapshot": Operation(save_snapshot, weight=1, steps=1),
    "restore_file": Operation(restore_local_file, weight=2.5, steps=85),
    "restore_host": Operation(restore_file_on_host, weight=1.5, steps=85),
    "restore_survivor": Operation(
        restore_from_survivors, weight=2, steps=140, tolerates_data_loss=False
    ),
}


def _restore(snapshot: Snapshot) -> Intent:
    description = f"{snapshot.source}, saved by etcd {snapshot.configuration.version}"
    return Intent(["restore", snapshot.source], description, restores=snapshot)


def _file_name(rng: Random) -> str:
    return f"{rng.getrandbits(32):08x}.db"
