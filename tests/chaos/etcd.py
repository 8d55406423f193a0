"""A client for the members, independent of Quorate's.

The field numbers are those of etcd's api/etcdserverpb/rpc.proto. A request that fails raises
OSError.
"""
import contextlib
import ssl
import time
from dataclasses import dataclass
from pathlib import Path

import lab
from grpc_channel import Channel
from lab import Host
from protobuf import Message, encode
from runners import Runner

CLIENT_PORT = 2379
PEER_PORT = 2380


@dataclass(frozen=True)
class Header:
    """Which cluster answered, and its revision at that time."""

    cluster_id: str
    revision: int

    @staticmethod
    def of(response: Message) -> "Header":
        header = response.message(1)
        return Header(cluster_id=f"{header.integer(1):x}", revision=header.integer(3))


@dataclass(frozen=True, order=True)
class Member:
    """An entry of the member list."""

    name: str
    peer_url: str
    is_learner: bool


def tls_context(certificate: Path, key: Path) -> ssl.SSLContext:
    """Returns a context that presents a certificate and accepts any server.

    The writers must also reach a member that should no longer serve, whatever its CA.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.load_cert_chain(certificate, key)
    return context


def put(channel: Channel, key: str) -> Header:
    response = channel.call("/etcdserverpb.KV/Put", encode({1: key, 2: "x"}))
    return Header.of(Message(response))


class Client:
    """Connects to each host with the certificate of that host's member."""

    def __init__(self, runner: Runner):
        self._runner = runner
        self._contexts: dict[Host, ssl.SSLContext] = {}
        self._loaded_files: dict[Host, tuple[bytes, bytes]] = {}

    def connect(self, host: Host, timeout: float) -> Channel:
        context = self._context(host)
        with lab.connect(host, CLIENT_PORT, timeout) as connection:
            return Channel(context.wrap_socket(connection))

    def header(self, host: Host) -> Header:
        """Makes a linearizable read."""
        return Header.of(self._call(host, "KV/Range", {1: "health"}, timeout=8))

    def is_healthy(self, host: Host) -> bool:
        try:
            self.header(host)
        except OSError:
            return False
        return True

    def unhealthy(self, hosts: list[Host], patience: float = 0) -> list[Host]:
        """Returns the hosts that answer no linearizable read within `patience` seconds."""
        deadline = time.monotonic() + patience
        while True:
            hosts = [host for host in hosts if not self.is_healthy(host)]
            if not hosts or time.monotonic() >= deadline:
                return hosts
            time.sleep(1)

    def revisions(self, host: Host, prefix: str) -> dict[str, int]:
        """Returns the revision at which each key with a prefix was last written."""
        keys_only = {8: True}
        response = self._call(host, "KV/Range", _with_prefix(prefix) | keys_only, timeout=30)
        pairs = response.messages(2)
        return {pair.text(1): pair.integer(3) for pair in pairs}

    def count(self, host: Host, prefix: str, revision: int) -> tuple[Header, int]:
        """Returns how many keys with a prefix the member has at a revision."""
        count_only = {9: True}
        response = self._call(host, "KV/Range", _with_prefix(prefix) | {4: revision} | count_only)
        return Header.of(response), response.integer(4)

    def members(self, host: Host, linearizable: bool = True) -> list[Member]:
        response = self._call(host, "Cluster/MemberList", {1: linearizable})
        return [
            Member(name=entry.text(2), peer_url=entry.text(3), is_learner=bool(entry.integer(5)))
            for entry in response.messages(2)
        ]

    def version(self, host: Host) -> str:
        return self._call(host, "Maintenance/Status", {}).text(2)

    def has_authentication(self, host: Host) -> bool:
        return bool(self._call(host, "Auth/AuthStatus", {}).integer(2))

    def enable_authentication(self, host: Host, users: list[str]) -> None:
        """Gives the role root to users who log in by certificate, and enables authentication."""
        no_password = encode({1: True})
        # The role and the users may be left from an earlier attempt. If they could not be added
        # for another reason, the grant fails.
        with contextlib.suppress(OSError):
            self._call(host, "Auth/RoleAdd", {1: "root"})
        for user in ["root", *users]:
            with contextlib.suppress(OSError):
                self._call(host, "Auth/UserAdd", {1: user, 3: no_password})
            self._call(host, "Auth/UserGrantRole", {1: user, 2: "root"})
        self._call(host, "Auth/AuthEnable", {})

    def etcdctl(self, hosts: list[Host], *arguments) -> lab.Result:
        """Runs upstream's etcdctl with the first host's files. It verifies the members."""
        endpoints = ",".join(f"https://{host.address}:{CLIENT_PORT}" for host in hosts)
        return lab.execute(
            *lab.IN_NETWORK,
            "env",
            "no_proxy=*",
            "NO_PROXY=*",
            lab.artifact("etcd") / "3.6.17/etcdctl",
            "--dial-timeout=10s",
            "--command-timeout=10s",
            f"--endpoints={endpoints}",
            f"--cacert={hosts[0].path(self._runner.ca_file)}",
            f"--cert={hosts[0].path(self._runner.certificate_file)}",
            f"--key={hosts[0].path(self._runner.key_file)}",
            *arguments,
        )

    def _call(self, host: Host, method: str, fields: dict, timeout: float = 15) -> Message:
        with self.connect(host, timeout) as channel:
            return Message(channel.call(f"/etcdserverpb.{method}", encode(fields)))

    def _context(self, host: Host) -> ssl.SSLContext:
        certificate = host.path(self._runner.certificate_file)
        key = host.path(self._runner.key_file)
        try:
            files = (certificate.read_bytes(), key.read_bytes())
            if files != self._loaded_files.get(host):
                context = tls_context(certificate, key)
                context.set_alpn_protocols(["h2"])
                self._contexts[host] = context
                self._loaded_files[host] = files
        except OSError:
            # The files are being replaced, or were removed from under a member that may still
            # serve. The last pair that worked is the best guess.
            if host not in self._contexts:
                raise
        return self._contexts[host]


def _with_prefix(prefix: str) -> dict:
    range_end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    return {1: prefix, 2: range_end}
