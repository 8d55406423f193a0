"""The cluster under test, and what its operator remembers from one operation to the next."""
import time
from dataclasses import dataclass

import etcd
import lab
from certificates import ClientCertificate
from configuration import Configuration
from quorate import Observer, Run, Workspace
from runners import Runner
from workload import KEY_PREFIX, EtcdWriters, Workload, Write


class SetupError(Exception):
    """A step failed that runs without a fault, to create the cluster or prepare an operation."""


@dataclass(frozen=True)
class Snapshot:
    """A snapshot that can be restored."""

    # How `quorate restore` names it.
    source: str
    # The configuration at that time.
    configuration: Configuration
    # It contains every write that was acknowledged before this time.
    requested: float


class Cluster:
    """A cluster under load. It lives until the run ends or an operation reaches a dead end."""

    def __init__(self, runner: Runner, workspace: Workspace, configuration: Configuration):
        self.runner = runner
        self.workspace = workspace
        self.configuration = configuration
        self.client = etcd.Client(runner)
        self.snapshots: list[Snapshot] = []
        self.certificates: list[ClientCertificate] = []
        # The keys that a restore has discarded, or that have been reported as lost.
        self.absent_keys: set[str] = set()
        # How many of the workload's writes earlier operations have judged.
        self.judged_writes = 0
        # The cluster ID at the end of the last operation.
        self.id: str | None = None
        self.workload: Workload

    def create(self, max_seconds: float) -> None:
        """Creates three members in a new lab, and starts the writers. Raises SetupError."""
        lab.up()
        self.reinstall(lab.HOSTS)
        self.workspace.clear()
        self.run_or_fail(["init"])
        self.run_or_fail(["apply"])
        self.issue_certificate()
        self._remember_id()
        self.workload = EtcdWriters(self.client, max_seconds)

    def reinstall(self, hosts: list[lab.Host]) -> None:
        """Replaces hosts by new machines with the same addresses."""
        lab.reinstall(hosts)

    def run(self, arguments: list[str], observer: Observer | None = None) -> Run:
        """Runs Quorate with the current configuration."""
        self._configure()
        return self.workspace.run(arguments, observer)

    def run_or_fail(self, arguments: list[str]) -> None:
        run = self.run(arguments)
        if not run.succeeded:
            raise SetupError(f"{run.name} ended with status {run.status}")

    def unhealthy(self, patience: float = 0) -> list[lab.Host]:
        """Returns the configured hosts that answer no linearizable read in time."""
        return self.client.unhealthy(self.configuration.hosts, patience)

    def wait_for(self, host: lab.Host) -> None:
        """Gives a host that is back the time to start."""
        self.client.unhealthy([host], self.runner.start_seconds)

    def serving_id(self) -> str | None:
        """Returns the cluster ID of the first healthy member, if there is one."""
        for host in self.configuration.hosts:
            try:
                return self.client.header(host).cluster_id
            except OSError:
                continue
        return None

    def missing(self, writes: list[Write]) -> list[Write] | None:
        """Returns the writes that the cluster does not have, or None if it cannot be read."""
        for host in self.configuration.hosts * 3:
            try:
                revisions = self.client.revisions(host, KEY_PREFIX)
            except OSError:
                continue
            return [write for write in writes if revisions.get(write.key) != write.revision]
        return None

    def snapshot_from_now(self, source: str) -> Snapshot:
        """Describes a snapshot that is about to be saved."""
        return Snapshot(source, self.configuration.copy(), time.monotonic())

    def issue_certificate(self) -> None:
        name = f"app{len(self.certificates)}"
        self.run_or_fail(["cert", "issue", name])
        self.certificates.append(ClientCertificate.read(self.workspace.directory / name))

    def _configure(self) -> None:
        fixed_inputs = {
            "source": self.runner.module,
            "wait_timeout": self.runner.wait_timeout,
            **self.runner.inputs(),
        }
        self.workspace.write_module(fixed_inputs | self.configuration.inputs())

    def _remember_id(self) -> None:
        self.id = self.serving_id()
        if self.id is None:
            raise SetupError("no member of the new cluster is healthy")
