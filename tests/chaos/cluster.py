"""The cluster under test, and what its operator remembers from one operation to the next."""
import time
from dataclasses import dataclass

import etcd
import lab
from certificates import ClientCertificate
from configuration import Configuration
from quorate import Observer, Run, Workspace
from runners import Runner
from workload import Workload


class SetupError(Exception):
    """A step failed that runs without a fault, to create the cluster or prepare an operation."""


@dataclass(frozen=True)
class Snapshot:
    """A snapshot that can be restored."""

    # How `quorate restore` names it.
    source: str
    version: str
    # It contains every write that was acknowledged before this time.
    requested: float


class Cluster:
    """A cluster under load. It lives until the run ends or an operation reaches a dead end."""

    def __init__(self, runner: Runner, workspace: Workspace, version: str, max_seconds: float):
        """Creates three members on new hosts, and starts the writers. Raises SetupError."""
        self.runner = runner
        self.workspace = workspace
        self.configuration = Configuration(version)
        self.client = etcd.Client(runner)
        self.snapshots: list[Snapshot] = []
        self.certificates: list[ClientCertificate] = []
        # The keys that a restore has discarded, or that have been reported as lost.
        self.absent_keys: set[str] = set()
        # How many of the workload's writes earlier operations have judged.
        self.judged_writes = 0

        lab.reinstall(lab.HOSTS)
        workspace.clear()
        self.run_or_fail(["init"])
        self.run_or_fail(["apply"])
        self.issue_certificate()
        # The cluster ID at the end of the last operation.
        self.id = self.serving_id()
        if self.id is None:
            raise SetupError("no member of the new cluster is healthy")
        self.workload = Workload(self.client, max_seconds)

    def run(self, arguments: list[str], observer: Observer | None = None) -> Run:
        """Runs Quorate with the current configuration."""
        fixed_inputs = {
            "source": self.runner.module,
            "wait_timeout": self.runner.wait_timeout,
            **self.runner.inputs(),
        }
        self.workspace.write_module(fixed_inputs | self.configuration.inputs())
        return self.workspace.run(arguments, observer)

    def run_or_fail(self, arguments: list[str]) -> None:
        run = self.run(arguments)
        if not run.succeeded:
            raise SetupError(f"{run.name} ended with status {run.status}")

    def unhealthy(self, patience: float = 0) -> list[lab.Host]:
        """Returns the configured hosts that answer no linearizable read in time."""
        return self.client.unhealthy(self.configuration.hosts, patience)

    def serving_id(self) -> str | None:
        """Returns the cluster ID of the first healthy member, if there is one."""
        for host in self.configuration.hosts:
            try:
                return self.client.header(host).cluster_id
            except OSError:
                continue
        return None

    def stored_revisions(self, prefix: str) -> tuple[etcd.Header, dict[str, int]] | None:
        """Reads the revision of each key with a prefix. Asks each member up to three times."""
        for host in self.configuration.hosts * 3:
            try:
                return self.client.revisions(host, prefix)
            except OSError:
                continue
        return None

    def snapshot_from_now(self, source: str) -> Snapshot:
        """Describes a snapshot that is about to be saved."""
        return Snapshot(source, self.configuration.version, time.monotonic())

    def issue_certificate(self) -> None:
        name = f"app{len(self.certificates)}"
        self.run_or_fail(["cert", "issue", name])
        self.certificates.append(ClientCertificate.read(self.workspace.directory / name))
