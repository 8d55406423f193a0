"""Runs the binary under test, as an operator would, and keeps a transcript of each command."""
import json
import os
import re
import shlex
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import lab
from report import Report

# The seconds after which a command counts as hung, and is killed.
TIME_LIMIT = 900

# The options that each command needs here. Faults are timed by the steps that -verbose prints.
UNATTENDED_OPTIONS = {
    "apply": ["-verbose", "-auto-approve"],
    "restart": ["-verbose", "-auto-approve"],
    "reboot": ["-verbose", "-auto-approve"],
    "defrag": ["-auto-approve"],
    "restore": ["-verbose", "-confirm=module.etcd"],
}

# Receives the process and each line that it prints, at once.
Observer = Callable[[subprocess.Popen, str], None]


@dataclass(frozen=True)
class Run:
    """A command that has ended. Times are those of time.monotonic()."""

    # The name of its transcript.
    name: str
    # Without the unattended options.
    arguments: list[str]
    # Negative after a signal, and None if the command hung.
    status: int | None
    output: str
    started: float
    ended: float

    @property
    def command(self) -> str:
        return self.arguments[0]

    @property
    def succeeded(self) -> bool:
        return self.status == 0

    @property
    def errors(self) -> list[str]:
        """The summaries of its errors. They are logged and compared, but never interpreted."""
        return sorted(set(re.findall(r"^│ Error: (.*)", self.output, re.MULTILINE)))

    def events(self) -> list[dict]:
        """Returns the events of a command with -json."""
        return [json.loads(line) for line in self.output.splitlines() if line.startswith("{")]


class Workspace:
    """The operator's machine: a working directory, a home directory and the binary."""

    def __init__(self, binary: Path, root: Path, report: Report):
        self._report = report
        self.directory = root / "work"
        for name in ("bin", "home", "run", "tmp", "work"):
            (root / name).mkdir(mode=0o700)

        # A copy, because a build may replace the binary during a long run.
        self._binary = shutil.copy(binary, root / "bin/quorate")
        # An ssh that knows the lab lets main.hcl look like a user's.
        ssh = root / "bin/ssh"
        ssh_command = shlex.join([shutil.which("ssh"), "-F", str(lab.DIRECTORY / "ssh_config")])
        ssh.write_text(f'#!/bin/sh\nexec {ssh_command} "$@"\n')
        ssh.chmod(0o755)

        self._environment = {
            "PATH": f"{root / 'bin'}:{os.environ['PATH']}",
            "HOME": str(root / "home"),
            "XDG_RUNTIME_DIR": str(root / "run"),
            "TMPDIR": str(root / "tmp"),
            "NO_COLOR": "1",
        }

    def clear(self) -> None:
        """Deletes the configuration, the state and the saved snapshots."""
        shutil.rmtree(self.directory)
        self.directory.mkdir()

    def write_module(self, inputs: dict) -> None:
        attributes = "".join(f"  {name} = {json.dumps(value)}\n" for name, value in inputs.items())
        (self.directory / "main.hcl").write_text(f'module "etcd" {{\n{attributes}}}\n')

    def run(self, arguments: list[str], observer: Observer | None = None) -> Run:
        command, *given = arguments
        unattended = UNATTENDED_OPTIONS.get(command, [])
        # A command that Quorate printed may have these options already.
        options = [option for option in given if option not in unattended]
        arguments = [command, *options]

        transcript = self._report.new_transcript(command)
        configuration = "".join(file.read_text() for file in self.directory.glob("main.hcl"))
        transcript.write_text(f"{configuration}\n$ quorate {shlex.join(arguments)}\n")

        started = time.monotonic()
        process = subprocess.Popen(
            [*lab.IN_NETWORK, self._binary, command, *unattended, *options],
            cwd=self.directory,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
            # Its own process group, which is what Ctrl-C signals.
            start_new_session=True,
        )
        lines = []
        reader = threading.Thread(
            target=_read_output, args=(process, lines, transcript, observer), daemon=True
        )
        reader.start()
        try:
            status = process.wait(TIME_LIMIT)
        except subprocess.TimeoutExpired:
            status = None
        finally:
            process.kill()
            process.wait()
        ended = time.monotonic()
        # An ssh process that outlives a killed command can keep the pipe open.
        reader.join(3)

        run = Run(transcript.name, arguments, status, "".join(lines), started, ended)
        summary = f"quorate {shlex.join(arguments)}: status {status} after {ended - started:.0f} s"
        self._report.log(f"  [{run.name}] " + "; ".join([summary, *run.errors]))
        return run


def _read_output(
    process: subprocess.Popen, lines: list[str], transcript: Path, observer: Observer | None
) -> None:
    started = time.monotonic()
    with process.stdout, transcript.open("a", buffering=1) as file:
        for line in process.stdout:
            lines.append(line)
            file.write(f"{time.monotonic() - started:6.1f} {line}")
            if observer:
                observer(process, line)
