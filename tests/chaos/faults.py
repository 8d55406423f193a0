"""What goes wrong while a command runs."""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import etcd
import lab
from lab import Host
from report import Report
from runners import data_directory

# A step that a command has started, such as "  m1: write /etc/etcd/ca.crt".
STEP = re.compile(r"  (?P<member>[mw]\d)\b")


@dataclass(frozen=True)
class CommandFault:
    """A fault of the operator's process."""

    weight: float
    inject: Callable[[subprocess.Popen], None]


@dataclass(frozen=True)
class HostFault:
    """A fault of one host."""

    weight: float
    inject: Callable[[Host], None]
    # None if only Quorate can repair the damage.
    heal: Callable[[Host], None] | None


def press_ctrl_c(process: subprocess.Popen) -> None:
    # A terminal signals the whole process group, which includes ssh.
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGINT)


def press_ctrl_c_twice(process: subprocess.Popen) -> None:
    press_ctrl_c(process)
    time.sleep(0.2)
    press_ctrl_c(process)


def set_partition(host: Host, state: str) -> None:
    """Cuts a host off from the other hosts, or reconnects it. The operator still reaches it."""
    for other in lab.HOSTS:
        if other != host:
            lab.control("part", host, other, state)
            lab.control("part", other, host, state)


def stop_ssh(host: Host) -> None:
    host.shell("systemctl stop ssh")
    # Stopping the unit leaves the open sessions.
    host.signal("sshd", signal.SIGKILL)


def start_ssh(host: Host) -> None:
    host.shell("systemctl start ssh")


def delete_data(host: Host) -> None:
    # A running etcd would write new files, or exit and restart, during the deletion.
    host.signal("etcd", signal.SIGSTOP)
    shutil.rmtree(data_directory(host) / "member", ignore_errors=True)
    host.signal("etcd", signal.SIGKILL)


FAULTS = {
    "kill": CommandFault(weight=5, inject=subprocess.Popen.kill),
    "ctrl_c": CommandFault(weight=1.5, inject=press_ctrl_c),
    "ctrl_c_twice": CommandFault(weight=1.5, inject=press_ctrl_c_twice),
    "power": HostFault(weight=3, inject=Host.power_off, heal=Host.boot),
    "hang": HostFault(
        weight=1.5,
        inject=lambda host: lab.control("freeze", host, "on"),
        heal=lambda host: lab.control("freeze", host, "off"),
    ),
    "partition": HostFault(
        weight=2,
        inject=lambda host: set_partition(host, "on"),
        heal=lambda host: set_partition(host, "off"),
    ),
    "ssh": HostFault(weight=2, inject=stop_ssh, heal=start_ssh),
    "full_disk": HostFault(
        weight=2,
        inject=lambda host: lab.control("fill", host, "on"),
        heal=lambda host: lab.control("fill", host, "off"),
    ),
    "data_loss": HostFault(weight=2, inject=delete_data, heal=None),
}
NO_FAULT = "none"
WEIGHTS = {NO_FAULT: 1} | {name: fault.weight for name, fault in FAULTS.items()}
# The faults that hit an operator who is already recovering from one.
WEIGHTS_DURING_RECOVERY = {"kill": 3, "ctrl_c_twice": 1, "ssh": 1, "power": 1}


class Injection:
    """One fault, which fires just after a random step of a command.

    It never fires if the command ends before that step. A host fault heals by itself after up to
    30 seconds, or earlier with `heal`.
    """

    def __init__(
        self,
        name: str,
        expected_steps: int,
        members: dict[str, Host],
        client: etcd.Client,
        rng: Random,
        report: Report,
    ):
        self.name = name
        self.fired_at: float | None = None
        # The host that was hit, after a host fault.
        self.host: Host | None = None

        self._members = members
        self._client = client
        self._report = report
        # The timers' threads must not draw from `rng`, or a seed would not repeat.
        self._steps_left = rng.randint(1, max(1, expected_steps))
        self._delay = rng.uniform(0, 0.4)
        self._duration = rng.choice([rng.uniform(2, 12), 30])
        self._hits_host_of_step = rng.random() < 0.6
        self._candidates = sorted(set(members.values()))
        rng.shuffle(self._candidates)

        self._is_in_preview = False
        self._lock = threading.Lock()
        self._is_armed = name != NO_FAULT
        self._needs_healing = False
        self._lab_error: lab.LabError | None = None

    @property
    def is_active(self) -> bool:
        """True while a host suffers from a fault that will heal."""
        return self._needs_healing

    def observe(self, process: subprocess.Popen, line: str) -> None:
        """Counts the steps in the command's output."""
        step = STEP.match(line)
        if not step:
            # `restore` lists its steps after a colon, before it has run any of them.
            self._is_in_preview = line.rstrip().endswith(":")
            return
        if self._is_in_preview:
            return
        self._steps_left -= 1
        if self._steps_left == 0:
            self._later(self._delay, lambda: self._fire(process, step["member"], line.strip()))

    def disarm(self) -> None:
        """Waits for a fault that is being injected, and prevents a later one."""
        with self._lock:
            self._is_armed = False

    def heal(self) -> None:
        """Ends the fault. Raises LabError if the lab could not inject or heal it."""
        with self._lock:
            if self._needs_healing:
                self._needs_healing = False
                FAULTS[self.name].heal(self.host)
                self._report.log(f"  {self.name} has healed")
            if self._lab_error:
                raise self._lab_error

    def _fire(self, process: subprocess.Popen, member: str, step: str) -> None:
        with self._lock:
            if not self._is_armed or process.poll() is not None:
                return
            fault = FAULTS[self.name]
            if isinstance(fault, CommandFault):
                fault.inject(process)
                target = "the command"
            else:
                self.host = self._choose_host(member)
                if self.host is None:
                    return
                fault.inject(self.host)
                target = self.host
                if fault.heal:
                    self._needs_healing = True
                    self._later(self._duration, self.heal)
            self.fired_at = time.monotonic()
            self._report.log(f"  FAULT {self.name} hits {target} after: {step[:90]}")

    def _choose_host(self, member_of_step: str) -> Host | None:
        candidates = self._candidates
        if self._hits_host_of_step and member_of_step in self._members:
            candidates = [self._members[member_of_step], *candidates]
        for host in candidates:
            if not host.is_on():
                continue
            if self.name == "data_loss" and not data_directory(host).exists():
                continue
            # No tool could keep the writes of a restored member that has no peer yet.
            if self.name == "data_loss" and self._is_only_voter(host):
                continue
            return host
        return None

    def _is_only_voter(self, host: Host) -> bool:
        try:
            members = self._client.members(host, linearizable=False)
        except OSError:
            return False
        voters = [member for member in members if not member.is_learner]
        return len(voters) == 1

    def _later(self, seconds: float, action: Callable[[], None]) -> None:
        def run():
            try:
                action()
            except lab.LabError as error:
                self._lab_error = error

        timer = threading.Timer(seconds, run)
        timer.daemon = True
        timer.start()
