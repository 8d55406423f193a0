"""What differs between members that systemd runs and members in static pods."""
import os
from abc import ABC, abstractmethod
from collections.abc import Iterator
from pathlib import Path

import lab
from configuration import Configuration
from lab import Host


class Runner(ABC):
    """One of Quorate's etcd modules, and what it should leave on a host."""

    module: str
    member_type: str
    # The certificates that `-replace` renews.
    certificate_resources: list[str]
    ca_file: str
    # Its common name is the member's name.
    certificate_file: str
    key_file: str
    # The common names of the clients that Quorate and the snapshot job use, besides the members'.
    client_names: list[str]
    has_user_input: bool
    # The unit that starts the member after a reboot.
    unit: str
    # The module's `wait_timeout`. Quorate's defaults would make each failure take minutes.
    wait_timeout: int
    # The seconds that an operator gives a member to start after its host is back.
    start_seconds: int
    # How many steps an operation has, relative to `Operation.steps`.
    step_ratio: float

    def member_address(self, name: str) -> str:
        return f'module.etcd.{self.member_type}.member["{name}"]'

    @abstractmethod
    def inputs(self) -> dict:
        """Returns the module inputs that never change."""

    @abstractmethod
    def flags(self, pid: int) -> dict[str, str]:
        """Returns the flags of an etcd process, without the leading dashes."""

    @abstractmethod
    def differences(self, host: Host, pid: int, configuration: Configuration) -> Iterator[str]:
        """Describes what is wrong with a member, as far as it is specific to the runner."""


class Systemd(Runner):
    """Members that run an official release as etcd.service."""

    module = "builtin:etcd-systemd"
    member_type = "etcd_service"
    certificate_resources = ["member"]
    ca_file = "/etc/etcd/ca.crt"
    certificate_file = "/etc/etcd/member.crt"
    key_file = "/etc/etcd/member.key"
    client_names = []
    has_user_input = True
    unit = "etcd.service"
    wait_timeout = 40
    start_seconds = 3
    step_ratio = 1

    def inputs(self):
        return {"etcd_mirror": str(lab.artifact("mirror"))}

    def flags(self, pid):
        flags = {}
        for variable in Path(f"/proc/{pid}/environ").read_text().split("\0"):
            name, _, value = variable.partition("=")
            if name.startswith("ETCD_"):
                flags[name.removeprefix("ETCD_").lower().replace("_", "-")] = value
        return flags

    def differences(self, host, pid, configuration):
        binary = os.readlink(f"/proc/{pid}/exe")
        if not binary.endswith(f"/opt/etcd-v{configuration.version}/etcd"):
            yield f"runs {binary}"

        user = _user_name(host, os.stat(f"/proc/{pid}").st_uid)
        if user != (configuration.user or "etcd"):
            yield f"runs as {user}"

        if not host.path("/etc/systemd/system/etcd.service.d/bootstrap-guard.conf").exists():
            yield "has no bootstrap guard"


class StaticPods(Runner):
    """Members that the kubelet runs from a manifest, with kubeadm's paths."""

    module = "builtin:etcd-static-pod"
    member_type = "etcd_static_pod"
    certificate_resources = ["server", "peer"]
    ca_file = "/etc/kubernetes/pki/etcd/ca.crt"
    certificate_file = "/etc/kubernetes/pki/etcd/server.crt"
    key_file = "/etc/kubernetes/pki/etcd/server.key"
    client_names = ["kube-etcd-healthcheck-client", "kube-apiserver-etcd-client"]
    has_user_input = False
    unit = "kubelet.service"
    # The kubelet delays each restart of a container that has failed, by 10 s, 20 s, 40 s and so on.
    wait_timeout = 120
    start_seconds = 45
    step_ratio = 0.65

    def inputs(self):
        return {}

    def flags(self, pid):
        flags = {}
        for argument in Path(f"/proc/{pid}/cmdline").read_text().split("\0"):
            name, _, value = argument.partition("=")
            if name.startswith("--"):
                flags[name.removeprefix("--")] = value
        return flags

    def differences(self, host, pid, configuration):
        manifest = host.path("/etc/kubernetes/manifests/etcd.yaml").read_text()
        if f"etcd:{configuration.version}-0" not in manifest:
            yield "has a manifest with another image"
        # With `new`, a member that has lost its data would bootstrap a second cluster.
        if "--initial-cluster-state=existing" not in manifest:
            yield "has no bootstrap guard"


def data_directory(host: Host) -> Path:
    """Returns where a host's etcd data is on this machine. `init` moves it on a Kubernetes node."""
    of_node = host.path("/var/lib/quorate-etcd")
    return of_node if of_node.exists() else host.path("/var/lib/etcd")


def has_data(host: Host) -> bool:
    """Returns true if the host has a write-ahead log with entries.

    A member that starts without its data can leave a log that has only 256 bytes of metadata.
    """
    for path in data_directory(host).glob("member/wal/*.wal"):
        with path.open("rb") as file:
            if any(file.read(4096)[256:]):
                return True
    return False


def _user_name(host: Host, uid: int) -> str:
    for entry in host.path("/etc/passwd").read_text().splitlines():
        name, _password, entry_uid, *_rest = entry.split(":")
        if int(entry_uid) == uid:
            return name
    return f"UID {uid}"
