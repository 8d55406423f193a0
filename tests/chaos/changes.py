"""Random edits of the configuration.

Each function edits `cluster.configuration` and describes the result. If its edit is not possible
now, it changes nothing and returns None.
"""
from random import Random

import lab
from cluster import Cluster
from configuration import MEMBER_NAMES, NEXT_VERSIONS, Configuration, SnapshotJob

# Flags that are safe at any value a little above these.
HARMLESS_FLAGS = {
    "snapshot-count": 2000,
    "max-request-bytes": 1_600_000,
    "quota-backend-bytes": 3_000_000_000,
}
# In the form in which systemd shows them.
SCHEDULES = ["*-*-* 00:00:00", "*-*-* 02:30:00", "Mon *-*-* 00:00:00"]


def flag(cluster: Cluster, rng: Random) -> str:
    name = rng.choice(list(HARMLESS_FLAGS))
    value = HARMLESS_FLAGS[name] + rng.randint(1, 999)
    cluster.configuration.flags[name] = str(value)
    return f"{name} = {value}"


def version(cluster: Cluster, rng: Random) -> str:
    previous = cluster.configuration.version
    cluster.configuration.version = rng.choice(NEXT_VERSIONS[previous])
    return f"etcd {previous} to {cluster.configuration.version}"


def scale(cluster: Cluster, rng: Random) -> str:
    """Grows the cluster to all five hosts, or else removes two members."""
    configuration = cluster.configuration
    spare_hosts = _spare_hosts(configuration, rng)
    if spare_hosts:
        configuration.members.update(zip(_spare_names(configuration, rng), spare_hosts))
    else:
        for name in rng.sample(configuration.names, 2):
            del configuration.members[name]
    return f"members = {configuration.members}"


def replace_member(cluster: Cluster, rng: Random) -> str | None:
    """Replaces a member by one with another name, on another host."""
    configuration = cluster.configuration
    spare_hosts = _spare_hosts(configuration, rng)
    if not spare_hosts:
        return None
    new_name = _spare_names(configuration, rng)[0]
    old_name = rng.choice(configuration.names)
    old_host = configuration.members.pop(old_name)
    configuration.members[new_name] = spare_hosts[0]
    return f"{new_name} on {spare_hosts[0]} replaces {old_name} on {old_host}"


def rotate_ca(cluster: Cluster, rng: Random) -> str:
    """Takes the next of the three steps of a CA rotation."""
    configuration = cluster.configuration
    configuration.authorities = next_authorities(configuration.authorities, rng)
    return f"certificate_authorities = {configuration.authorities}"


def next_authorities(authorities: list[str], rng: Random) -> list[str]:
    """Returns `certificate_authorities` after the next step of a rotation."""
    issuing, *others = authorities
    if not others:
        # The number in the name tells the later steps which CA is the new one. Its range is wide,
        # because Kubernetes never trusts the name of a reverted step again.
        return [issuing, f"ca-{_generation(issuing) + rng.randint(1, 9999)}"]
    if _generation(issuing) < _generation(others[0]):
        return [*others, issuing]
    return [issuing]


def user(cluster: Cluster, rng: Random) -> str | None:
    if not cluster.runner.has_user_input:
        return None
    current = cluster.configuration.user or "etcd"
    others = [name for name in ("etcd", "etcd2", "root") if name != current]
    cluster.configuration.user = rng.choice(others)
    return f"user = {cluster.configuration.user}"


def firewall(cluster: Cluster, rng: Random) -> str:
    """Installs, changes or removes the firewall."""
    configuration = cluster.configuration
    if configuration.clients and rng.random() < 0.6:
        configuration.clients = None
    else:
        configuration.clients = [lab.OPERATOR_ADDRESS, f"10.9.{rng.randint(0, 99)}.0/24"]
    return f"clients = {configuration.clients}"


def sans(cluster: Cluster, rng: Random) -> str:
    cluster.configuration.sans = [f"etcd{rng.randint(0, 999)}.test"]
    return f"sans = {cluster.configuration.sans}"


def snapshot_job(cluster: Cluster, rng: Random) -> str | None:
    """Installs, changes or removes the snapshot job."""
    configuration = cluster.configuration
    if configuration.snapshot_job and rng.random() < 0.3:
        configuration.snapshot_job = None
        return "no snapshot job"
    job = SnapshotJob(
        keep=rng.randint(1, 3),
        schedule=rng.choice(SCHEDULES),
        directory=rng.choice(["/var/backups/etcd", "/srv/snapshots"]),
        copy_to=rng.choice([None, "/var/backups/copy.db"]),
    )
    if job == configuration.snapshot_job:
        return None
    configuration.snapshot_job = job
    return str(job)


def revocation(cluster: Cluster, rng: Random) -> str | None:
    """Revokes the newest client certificate, or withdraws a revocation."""
    revoked = cluster.configuration.revoked_serials
    if revoked and rng.random() < 0.4:
        serial = revoked.pop(rng.randrange(len(revoked)))
        return f"no longer revoke {serial}"
    newest = cluster.certificates[-1]
    if newest.serial in revoked:
        return None
    revoked.append(newest.serial)
    return f"revoke {newest.name} ({newest.serial})"


# What an operator may change on top of an operation that has failed.
WITH_A_HOST_OFF = [flag, user, sans, snapshot_job]
ALL = [*WITH_A_HOST_OFF, version, scale, replace_member, rotate_ca, firewall, revocation]


def _spare_hosts(configuration: Configuration, rng: Random) -> list[lab.Host]:
    hosts = [host for host in lab.HOSTS if host not in configuration.hosts]
    rng.shuffle(hosts)
    return hosts


def _spare_names(configuration: Configuration, rng: Random) -> list[str]:
    names = [name for name in MEMBER_NAMES if name not in configuration.members]
    rng.shuffle(names)
    return names


def _generation(authority: str) -> int:
    if authority in ("etcd-ca", "kubernetes-ca"):
        return 0
    return int(authority.removeprefix("ca-"))
