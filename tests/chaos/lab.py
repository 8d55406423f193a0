"""The lab's hosts, as seen from outside: power, console, files and processes.

Nothing here uses SSH or the hosts' network, so it works during every fault.
"""
import contextlib
import ctypes
import functools
import os
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[1] / "lab"
NAME = os.environ.get("LAB", "chaos")
DIRECTORY = Path(os.environ.get("LAB_TMP", "/dev/shm")) / NAME
NETWORK_NAMESPACE = f"/run/netns/{NAME}-sw"
# The address from which Quorate and the writers connect.
OPERATOR_ADDRESS = "10.77.0.1"
# Runs the rest of a command line inside the lab's network.
IN_NETWORK = ("nsenter", f"--net={NETWORK_NAMESPACE}")
# What the lab's scripts expect from `lab env`.
ENVIRONMENT = os.environ | {
    "LAB": NAME,
    "LAB_HARDENED": "0",
    "LAB_DIR": str(DIRECTORY),
    "LAB_NETNS": NETWORK_NAMESPACE,
    "LAB_SSH_CONFIG": str(DIRECTORY / "ssh_config"),
}

# Unpacking takes a fraction of the time of `apt-get install`, and a run reinstalls many hosts.
INSTALL_NFTABLES = """
for package in nftables libnftables1 libnftnl11 libjansson4; do
  dpkg-deb --fsys-tarfile /srv/packages/${package}_*.deb | tar -x --keep-directory-symlink -C /
done
"""
TIMED_OUT = 124

_libc = ctypes.CDLL(None, use_errno=True)


class LabError(Exception):
    """The lab failed, so the run says nothing about Quorate."""


@dataclass(frozen=True)
class Result:
    """The exit status of a program, and its standard output and error together."""

    status: int
    output: str


def execute(*command, timeout=180) -> Result:
    """Runs a program on this machine. The status is TIMED_OUT if it had to be killed."""
    try:
        done = subprocess.run(
            [str(word) for word in command],
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            timeout=timeout,
        )
    except subprocess.TimeoutExpired:
        return Result(TIMED_OUT, f"timed out after {timeout} s")
    return Result(done.returncode, done.stdout)


def run_script(script: str, *arguments, timeout=300) -> None:
    """Runs a script in tests/lab. Raises LabError if it fails."""
    result = execute(SCRIPTS / script, *arguments, timeout=timeout)
    if result.status != 0:
        raise LabError(f"{script} {' '.join(map(str, arguments))} failed:\n{result.output}")


control = functools.partial(run_script, "lab")


@functools.cache
def artifact(script: str, *arguments: str) -> Path:
    """Returns what a script of the lab builds, such as `mirror`. Builds it if it is not cached."""
    done = subprocess.run([SCRIPTS / script, *arguments], stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        raise LabError(f"tests/lab/{script} failed")
    return Path(done.stdout.strip())


@dataclass(frozen=True, order=True)
class Host:
    """One host of the lab. It need not have a member."""

    number: int

    def __repr__(self):
        return f"h{self.number}"

    @property
    def address(self) -> str:
        return f"10.77.0.1{self.number}"

    def path(self, path: str) -> Path:
        """Returns where an absolute path of the host is on this machine."""
        return DIRECTORY / "hosts" / str(self) / "root" / path.lstrip("/")

    def shell(self, script: str) -> Result:
        """Runs a script as root on the host's console."""
        return execute(SCRIPTS / "lab", "exec", self, "sh", "-ec", script)

    def is_on(self) -> bool:
        try:
            return "populated 1" in (self._cgroup() / "cgroup.events").read_text()
        except OSError:
            return False

    def power_off(self) -> None:
        control("off", self)

    def boot(self) -> None:
        control("boot", self)
        control("ready", self)

    def processes(self, program: str) -> list[int]:
        """Returns the IDs, on this machine, of the host's processes that run a program."""
        found = []
        for directory, _, _ in os.walk(self._cgroup()):
            for pid in _read_if_present(Path(directory, "cgroup.procs")).split():
                if _read_if_present(Path("/proc", pid, "comm")).strip() == program:
                    found.append(int(pid))
        return found

    def signal(self, program: str, signal_number: int) -> None:
        """Sends a signal to the host's processes that run a program."""
        for pid in self.processes(program):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal_number)

    def logs(self) -> str:
        """Returns the recent logs of etcd and Kubernetes, also if the host is off."""
        units = ("-u", "etcd", "-u", "kubelet", "-u", "containerd", "-u", "etcd-snapshot")
        format_options = ("-q", "-o", "short-precise", "-n", 1500)
        text = execute(SCRIPTS / "lab", "journal", self, *units, *format_options).output
        for pod_log in sorted(self.path("/var/log/pods").glob("kube-system_*/*/*.log")):
            last_lines = _read_if_present(pod_log).splitlines()[-1500:]
            text += f"\n==== {pod_log}\n" + "\n".join(last_lines)
        return text

    def _cgroup(self) -> Path:
        cgroups = (DIRECTORY / "hosts" / str(self) / "cgroups").read_text()
        return Path(cgroups.splitlines()[0])


HOSTS = [Host(number) for number in range(1, 6)]


def _read_if_present(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def up() -> None:
    """Starts the hosts. The first time on a machine, this also builds the lab."""
    down()
    control("up", len(HOSTS), timeout=7200)


def down() -> None:
    control("down")


def reinstall(hosts: list[Host]) -> None:
    """Replaces hosts by new machines with the same addresses, on disks that can fill up."""
    for host in hosts:
        control("ramdisk", host)
    control("ready", *hosts)
    for host in hosts:
        result = host.shell(INSTALL_NFTABLES)
        if result.status != 0:
            raise LabError(f"Cannot install nftables on {host}:\n{result.output}")


def connect(host: Host, port: int, timeout: float) -> socket.socket:
    """Opens a TCP connection. It starts inside the lab's network, so it cannot leave the lab."""
    # A socket stays in the namespace in which it was created. The thread has to return, because
    # the lab's commands only work outside.
    with open("/proc/thread-self/ns/net") as outside, open(NETWORK_NAMESPACE) as inside:
        _enter_namespace(inside)
        try:
            connection = socket.socket()
        finally:
            _enter_namespace(outside)
    try:
        connection.settimeout(timeout)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.connect((host.address, port))
    except OSError:
        connection.close()
        raise
    return connection


def _enter_namespace(namespace) -> None:
    if _libc.setns(namespace.fileno(), 0) != 0:
        raise LabError(f"Cannot enter {namespace.name}: {os.strerror(ctypes.get_errno())}")
