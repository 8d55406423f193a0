"""Compares the running cluster with the configuration, without asking Quorate.

Each check yields a description of every difference that it finds.
"""
import hashlib
import os
import time
from collections.abc import Iterator

import certificates
import etcd
import lab
from cluster import Cluster
from lab import Host
from workload import KEY_PREFIX

SNAPSHOT_TIMER = "etcd-snapshot.timer"


def differences(cluster: Cluster, snapshot_hosts: list[Host]) -> list[str]:
    """Runs all checks. The snapshot job is also run on `snapshot_hosts`, which takes a while."""
    found = []
    for check in (check_health, check_member_list, check_key_counts, check_other_hosts):
        found += _findings(check, cluster)

    for host in cluster.configuration.hosts:
        checks = [check_process, check_certificates, check_revocations, check_firewall, check_timer]
        if host in snapshot_hosts:
            checks.append(check_snapshot_job)
        for check in checks:
            found += [f"{host} {finding}" for finding in _findings(check, cluster, host)]
    return found


def _findings(check, *arguments) -> list[str]:
    try:
        return list(check(*arguments))
    except OSError as error:
        # All faults have healed, so a file or a member that cannot be read is a finding too.
        return [f"failed {check.__name__}: {error}"]


def check_health(cluster: Cluster) -> Iterator[str]:
    """Upstream's etcdctl, which verifies the members' certificates, calls them all healthy."""
    for _attempt in range(2):
        result = cluster.client.etcdctl(cluster.configuration.hosts, "endpoint", "health")
        if result.status == 0:
            return
    yield f"etcdctl endpoint health failed: {result.output[-300:]}"


def check_member_list(cluster: Cluster) -> Iterator[str]:
    expected = [
        etcd.Member(name, f"https://{host.address}:{etcd.PEER_PORT}", is_learner=False)
        for name, host in cluster.configuration.members.items()
    ]
    listed = cluster.client.members(cluster.configuration.hosts[0])
    if sorted(listed) != sorted(expected):
        yield f"the member list is {listed}"


def check_key_counts(cluster: Cluster) -> Iterator[str]:
    """All members belong to one cluster, and have the same number of keys at one revision."""
    hosts = cluster.configuration.hosts
    revision = cluster.client.header(hosts[0]).revision
    views = {}
    for host in hosts:
        header, count = cluster.client.count(host, KEY_PREFIX, revision)
        views[host] = f"{count} keys in cluster {header.cluster_id}"
    if len(set(views.values())) > 1:
        yield f"the members disagree: {views}"


def check_other_hosts(cluster: Cluster) -> Iterator[str]:
    for host in lab.HOSTS:
        if host in cluster.configuration.hosts or not host.processes("etcd"):
            continue
        if cluster.client.is_healthy(host):
            yield f"{host} serves, but is not a member"


def check_process(cluster: Cluster, host: Host) -> Iterator[str]:
    """One etcd runs, with the configured version and flags, and would start again at boot."""
    configuration = cluster.configuration
    runner = cluster.runner
    pids = host.processes("etcd")
    if len(pids) != 1:
        yield f"runs {len(pids)} etcd processes"
        return

    version = cluster.client.version(host)
    if version != configuration.version:
        yield f"runs etcd {version}"

    flags = runner.flags(pids[0])
    for name, value in configuration.flags.items():
        if flags.get(name) != value:
            yield f"runs with {name} = {flags.get(name)} instead of {value}"

    if not _is_enabled(host, runner.unit, "multi-user.target"):
        yield f"would not start {runner.unit} at boot"
    yield from runner.differences(host, pids[0], configuration)


def check_certificates(cluster: Cluster, host: Host) -> Iterator[str]:
    configuration = cluster.configuration
    trusted_count = host.path(cluster.runner.ca_file).read_text().count("BEGIN CERTIFICATE")
    if trusted_count != len(configuration.authorities):
        yield f"trusts {trusted_count} CAs"

    certificate = host.path(cluster.runner.certificate_file)
    issuer = certificates.issuer_name(certificate)
    if issuer != configuration.authorities[0]:
        yield f"has a certificate from {issuer}"

    names = certificates.read_field(certificate, "-ext", "subjectAltName")
    for name in configuration.sans:
        if f"DNS:{name}" not in names:
            yield f"has a certificate without {name}"


def check_revocations(cluster: Cluster, host: Host) -> Iterator[str]:
    """The member rejects the revoked client certificates, and accepts the others."""
    configuration = cluster.configuration
    for certificate in cluster.certificates:
        # After a CA rotation, it is rejected whether it is revoked or not.
        if not certificate.is_signed_by(host.path(cluster.runner.ca_file)):
            continue
        if certificate.serial not in configuration.revoked_serials:
            if not certificate.is_accepted(host, etcd.CLIENT_PORT):
                yield f"rejects {certificate.name}, which is not revoked"
            continue

        ports = [etcd.CLIENT_PORT]
        # The firewall lets only members reach the peer port.
        if configuration.clients is None:
            ports.append(etcd.PEER_PORT)
        for port in ports:
            if certificate.is_accepted(host, port):
                yield f"accepts {certificate.name} on port {port}, although it is revoked"


def check_firewall(cluster: Cluster, host: Host) -> Iterator[str]:
    configuration = cluster.configuration
    rules = host.shell("nft list ruleset")
    if rules.status != 0:
        raise OSError(rules.output)

    is_loaded = "table inet etcd" in rules.output
    if configuration.clients is None:
        if is_loaded:
            yield "still has the firewall"
        return
    if not is_loaded:
        yield "has no firewall"
        return
    member_addresses = [member_host.address for member_host in configuration.hosts]
    for source in member_addresses + configuration.clients:
        if f"saddr {source} accept" not in rules.output:
            yield f"has a firewall that does not admit {source}"


def check_timer(cluster: Cluster, host: Host) -> Iterator[str]:
    """The snapshot timer runs on the configured schedule, or is gone if there is no job."""
    job = cluster.configuration.snapshot_job
    timer = host.shell(f"systemctl show {SNAPSHOT_TIMER} -p ActiveState -p TimersCalendar")
    if timer.status != 0:
        raise OSError(timer.output)

    is_active = "ActiveState=active" in timer.output
    is_enabled = _is_enabled(host, SNAPSHOT_TIMER, "timers.target")
    if job is None:
        if is_active or is_enabled:
            yield "still has the snapshot timer"
        return
    if not is_active:
        yield "has no running snapshot timer"
    if not is_enabled:
        yield "would not start the snapshot timer at boot"
    if f"OnCalendar={job.schedule} " not in timer.output:
        yield f"has another snapshot schedule: {timer.output.strip()}"


def check_snapshot_job(cluster: Cluster, host: Host) -> Iterator[str]:
    """The job saves an intact snapshot in its directory, copies it, and deletes the oldest."""
    job = cluster.configuration.snapshot_job
    if job is None:
        return
    started = time.time()
    # The first run of a rewritten job deletes nothing, and a name has the time in whole seconds.
    start = "systemctl start etcd-snapshot.service"
    result = host.shell(f"{start} && sleep 1 && {start}")
    if result.status != 0:
        yield f"has a snapshot job that fails: {result.output.strip()}"
        return

    # Their names contain the time.
    snapshots = sorted(host.path(job.directory).glob("etcd-*.db"))
    if not snapshots or snapshots[-1].stat().st_mtime < started:
        yield f"has no new snapshot in {job.directory}"
        return
    if len(snapshots) > job.keep:
        yield f"keeps {len(snapshots)} snapshots instead of {job.keep}"

    # A snapshot ends with the SHA-256 of the database before it (etcd's client/v3/snapshot).
    content = snapshots[-1].read_bytes()
    if hashlib.sha256(content[:-32]).digest() != content[-32:]:
        yield f"has saved a corrupt {snapshots[-1].name}"
    if job.copy_to and host.path(job.copy_to).read_bytes() != content:
        yield f"has not copied {snapshots[-1].name} to {job.copy_to}"


def _is_enabled(host: Host, unit: str, target: str) -> bool:
    # The link is absolute, so it cannot be followed from outside the host.
    return os.path.lexists(host.path(f"/etc/systemd/system/{target}.wants/{unit}"))
