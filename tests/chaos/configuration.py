"""The inputs of the etcd module that the operator changes."""
import copy
from dataclasses import dataclass, field

from lab import HOSTS, Host

MEMBER_NAMES = [f"m{number}" for number in range(1, 9)]

# The versions in the lab, oldest first, and those to which each can change in one apply. A
# repeated version is chosen more often.
NEXT_VERSIONS = {
    "3.5.16": ["3.5.36"],
    "3.5.36": ["3.5.16", "3.6.17", "3.6.17"],
    "3.6.17": ["3.5.36", "3.7.4"],
    "3.7.4": ["3.6.17"],
}


def minor(version: str) -> tuple[int, ...]:
    """Returns (3, 6) for 3.6.17."""
    return tuple(int(part) for part in version.split(".")[:2])


def closest_version(version: str) -> str:
    """Returns this version if the lab has it, or else the lab's newest of that minor version."""
    if version in NEXT_VERSIONS:
        return version
    patches = [available for available in NEXT_VERSIONS if minor(available) == minor(version)]
    return patches[-1]


@dataclass(frozen=True)
class SnapshotJob:
    """The module's `snapshots` input."""

    keep: int = 2
    schedule: str = "*-*-* 00:00:00"
    directory: str = "/var/backups/etcd"
    # The file that the job's `copy` command writes on the same host, if it has such a command.
    copy_to: str | None = None

    def as_input(self) -> dict:
        value = {"keep": self.keep, "schedule": self.schedule, "directory": self.directory}
        if self.copy_to:
            value["copy"] = f"cat > {self.copy_to}"
        return value


@dataclass
class Configuration:
    """What main.hcl says. None leaves an input out."""

    version: str
    members: dict[str, Host] = field(default_factory=lambda: dict(zip(MEMBER_NAMES[:3], HOSTS)))
    # With a low snapshot count, a member that was down needs a Raft snapshot to catch up.
    flags: dict[str, str] = field(
        default_factory=lambda: {"auto-compaction-retention": "8h", "snapshot-count": "2000"}
    )
    user: str | None = None
    clients: list[str] | None = None
    authorities: list[str] = field(default_factory=lambda: ["etcd-ca"])
    sans: list[str] = field(default_factory=list)
    snapshot_job: SnapshotJob | None = SnapshotJob()
    revoked_serials: list[str] = field(default_factory=list)

    @property
    def names(self) -> list[str]:
        return sorted(self.members)

    @property
    def hosts(self) -> list[Host]:
        return sorted(self.members.values())

    @property
    def machines(self) -> dict[str, Host]:
        """All configured hosts, by name."""
        return self.members

    def copy(self) -> "Configuration":
        return copy.deepcopy(self)

    def inputs(self) -> dict:
        inputs = {
            "etcd_version": self.version,
            "members": {name: self.members[name].address for name in self.names},
            "extra_args": self.flags,
            "user": self.user,
            "clients": self.clients,
            "certificate_authorities": self.authorities,
            "sans": self.sans,
            "snapshots": self.snapshot_job.as_input() if self.snapshot_job else None,
            "revoked_serials": self.revoked_serials,
        }
        return {name: value for name, value in inputs.items() if value is not None}
