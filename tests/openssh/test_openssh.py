"""Faults on the operator's side of SSH. Run these tests with tests/openssh/run."""

import http.server
import itertools
import os
import pty
import re
import socket
import subprocess
import tempfile
import threading
import time
import unittest
from pathlib import Path

QUORATE = os.environ["QUORATE"]
SSHD = os.environ["SSHD"]
PORTS = itertools.count(2201)
CLOSED_PORT = 1

# Holds each step that installs a file, for as long as the file `hold` exists.
SLOW_MV = """#!/bin/sh
touch {dir}/held
for _ in $(seq 1200); do [ -e {dir}/hold ] || break; sleep 0.1; done
exec /bin/mv "$@"
"""

HOSTS = """
data "host" "all" {{
  count       = {count}
  name        = "node${{count.index}}"
  address     = "node${{count.index}}"
  config_file = "{dir}/config"
}}
resource "host_file" "all" {{
  count   = {count}
  host    = data.host.all[count.index]
  path    = "{dir}/file${{count.index}}"
  content = "x"
}}
"""

MEMBERS = """
module "etcd" {
  source  = "builtin:etcd-systemd"
  members = { a = "127.0.0.2", b = "127.0.0.3", c = "127.0.0.4" }
}
"""


def wait_until(condition, what):
    for _ in range(1200):
        if condition():
            return
        time.sleep(0.1)
    raise AssertionError(f"timed out: {what}")


def is_listening(port):
    """Connecting would earn a penalty from sshd, so this reads the kernel's table."""
    return f":{port:04X} 00000000:0000 0A" in Path("/proc/net/tcp").read_text()


class StateHandler(http.server.BaseHTTPRequestHandler):
    """A state backend with a lock, which outlives the process that has taken it."""

    def reply(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def do_GET(self):
        self.reply(200 if self.server.state else 404, self.server.state)

    def do_POST(self):
        self.server.state = self.body()
        self.reply(200)

    def do_LOCK(self):
        holder = self.body()
        if self.server.holder:
            self.reply(423, self.server.holder)
            return
        self.server.holder = holder
        self.reply(200)

    def do_UNLOCK(self):
        self.body()
        self.server.holder = None
        self.reply(200)

    def log_message(self, *_):
        pass


class Workspace(unittest.TestCase):
    """A jump host with OpenSSH's defaults, and one sshd that stands for all other hosts."""

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        self.env = {"PATH": os.environ["PATH"], "HOME": directory.name, "TERM": "xterm"}
        for key in ["host", "user", "other"]:
            keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.dir / key]
            subprocess.run(keygen, check=True)
        (self.dir / "bin").mkdir()
        (self.dir / "bin/mv").write_text(SLOW_MV.format(dir=self.dir))
        (self.dir / "bin/mv").chmod(0o755)
        # Each host would have its own lock file, but here they would wait for each other.
        (self.dir / "bin/flock").symlink_to("/bin/true")
        self.jump_port = self.serve("jump", "")
        settings = f"MaxStartups 500\nSetEnv PATH={self.dir}/bin:/usr/bin:/bin"
        self.node_port = self.serve("node", settings)

    def serve(self, name, settings):
        port = next(PORTS)
        config = self.dir / f"{name}.conf"
        config.write_text(
            f"ListenAddress 127.0.0.1:{port}\nHostKey {self.dir}/host\nPidFile none\n"
            f"AuthorizedKeysFile {self.dir}/user.pub\nStrictModes no\nLogLevel VERBOSE\n"
            f"PasswordAuthentication no\nKbdInteractiveAuthentication no\n{settings}\n"
        )
        sshd = subprocess.Popen([SSHD, "-D", "-f", config, "-E", self.dir / f"{name}.log"])
        self.addCleanup(sshd.wait)
        self.addCleanup(sshd.terminate)
        wait_until(lambda: is_listening(port), "sshd listens")
        with (self.dir / "known_hosts").open("a") as known_hosts:
            known_hosts.write(f"[127.0.0.1]:{port} {(self.dir / 'host.pub').read_text()}")
        return port

    def configure(self, count, nodes="", jump="", jump_key="user", node_key="user", hcl=""):
        (self.dir / "config").write_text(
            f"Host jump\n{jump}\nPort {self.jump_port}\nIdentityFile {self.dir}/{jump_key}\n"
            f"Host node*\n{nodes}\nPort {self.node_port}\nIdentityFile {self.dir}/{node_key}\n"
            "Host *\nHostName 127.0.0.1\nUser root\nIdentitiesOnly yes\n"
            f"KexAlgorithms curve25519-sha256\nUserKnownHostsFile {self.dir}/known_hosts\n"
        )
        (self.dir / "main.hcl").write_text(HOSTS.format(count=count, dir=self.dir) + hcl)

    def quorate(self, arguments, status, prefix=()):
        """Returns the output, without the line breaks within messages."""
        done = subprocess.run(
            [*prefix, QUORATE, *arguments.split()],
            cwd=self.dir,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            timeout=1800,
            check=False,
        )
        self.assertEqual(done.returncode, status, done.stdout[-4000:])
        return done.stdout.replace("\n│ ", " ")

    def logins(self, server):
        return (self.dir / f"{server}.log").read_text().count("Connection from ")


class JumpHost(Workspace):
    def test_all_hosts_are_reached_through_a_default_sshd(self):
        self.configure(24, "ProxyJump jump\nConnectTimeout 60")
        self.assertIn("24 to add", self.quorate("plan", 0))
        self.assertEqual(self.logins("jump"), 24)
        self.assertNotIn("MaxStartups", (self.dir / "jump.log").read_text())

    def test_wrong_key_is_tried_once_and_locks_nobody_out(self):
        routes = {
            "ProxyJump jump": "the jump host jump failed",
            f"ProxyCommand ssh -F {self.dir}/config -W %h:%p jump": "its ProxyCommand failed",
        }
        for runs, (route, cause) in enumerate(routes.items(), start=1):
            self.configure(5, route, jump_key="other")
            printed = self.quorate("plan", 3)
            self.assertIn("Jump host rejected the login", printed)
            self.assertIn(cause, printed)
            self.assertEqual(self.logins("jump"), runs)
        self.configure(5, "ProxyJump jump")
        self.quorate("plan", 0)

    def test_wrong_key_of_a_host_is_tried_once_and_not_blamed_on_the_jump_host(self):
        self.configure(1, "ProxyJump jump", node_key="other")
        self.assertIn("SSH authentication failed", self.quorate("plan", 3))
        self.assertEqual(self.logins("node"), 1)

    def test_each_failure_names_the_machine_that_caused_it(self):
        closed = f"Port {CLOSED_PORT}"
        no_forwarding = f"Port {self.serve('strict', 'AllowTcpForwarding no')}"
        for nodes, jump, summary in [
            ("", "UserKnownHostsFile /dev/null", "Key of the jump host unknown"),
            ("", closed, "Jump host unreachable"),
            ("", no_forwarding, "Jump host forbids forwarding"),
            (closed, "", "Host unreachable"),
        ]:
            with self.subTest(summary):
                self.configure(2, f"ProxyJump jump\n{nodes}", jump)
                self.assertIn(f": {summary}", self.quorate("plan", 3))

    def test_silent_jump_host_is_named(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            self.configure(3, "ProxyJump jump\nConnectTimeout 1", f"Port {silent.getsockname()[1]}")
            self.assertIn("Jump host unreachable", self.quorate("plan", 3))

    def test_jump_that_takes_six_seconds_works(self):
        slow = f"ProxyCommand sh -c 'sleep 6; exec ssh -F {self.dir}/config -W %h:%p jump'"
        self.configure(3, slow)
        self.assertIn("3 to add", self.quorate("plan", 0))


class OpenFiles(Workspace):
    def test_low_soft_limit_is_raised(self):
        self.configure(3)
        self.quorate("plan", 0, ["prlimit", "--nofile=24:"])

    def test_local_failure_is_one_error_without_a_verdict(self):
        (self.dir / "main.hcl").write_text(MEMBERS)
        for prefix, cause in [
            (["prlimit", "--nofile=24"], "The limit of open files is 24"),
            (["env", "PATH=/nonexistent"], "Install the OpenSSH client"),
            (["env", "TMPDIR=/nonexistent"], "Set TMPDIR"),
        ]:
            for command in ["plan", "apply -auto-approve", "status 127.0.0.2"]:
                with self.subTest(command=command, cause=cause):
                    printed = self.quorate(command, 3, prefix)
                    messages = re.findall(r"(?:Error|Warning): \w+", printed)
                    self.assertEqual(messages, ["Error: Failure"], printed)
                    self.assertIn(cause, printed)
                    self.assertNotRegex(printed, "quorum|restore|nreachable")

    def test_running_out_of_files_stops_an_apply_that_then_resumes(self):
        self.configure(2)
        (self.dir / "hold").touch()
        arguments = [QUORATE, "apply", "-auto-approve", "-parallelism=1"]
        streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(arguments, cwd=self.dir, env=self.env, **streams) as apply:
            wait_until((self.dir / "held").exists, "a step begins")
            subprocess.run(["prlimit", f"--pid={apply.pid}", "--nofile=3"], check=True)
            (self.dir / "hold").unlink()
            printed = apply.communicate(timeout=120)[1].replace("\n│ ", " ")
        self.assertEqual(apply.returncode, 3, printed)
        self.assertIn("Failure on this computer", printed)
        self.assertIn("resumes its unfinished changes", printed)
        self.quorate("apply -auto-approve", 0)
        self.quorate("plan -detailed-exitcode", 0)

    def test_hosts_that_would_exceed_the_limit_take_turns(self):
        count = int(os.environ.get("QUORATE_MANY_HOSTS", "70"))
        limit = ["prlimit", f"--nofile={1024 if count > 70 else 256}"]
        self.configure(count, "ConnectTimeout 60")
        self.assertIn(f"{count} added", self.quorate("apply -auto-approve", 0, limit))

    def test_thousand_unreachable_hosts_are_reported_as_such(self):
        self.configure(1000, f"Port {CLOSED_PORT}")
        printed = self.quorate("plan", 3, ["prlimit", "--nofile=1024"])
        self.assertIn("Host unreachable", printed)
        self.assertNotIn("open files", printed)


class Operator(Workspace):
    def test_apply_that_is_not_approved_leaves_no_connection_open(self):
        self.configure(2)
        self.quorate("apply -input=false", 1)
        find_ssh = ["pgrep", "-f", f"{self.dir}/config"]
        wait_until(lambda: subprocess.run(find_ssh, check=False).returncode == 1, "ssh has ended")

    def test_plan_works_in_a_read_only_directory_and_apply_changes_nothing(self):
        self.configure(1)
        self.quorate("apply -auto-approve", 0)
        self.configure(2)
        remount = 'mount -o bind,ro "$PWD" "$PWD" && cd "$PWD" && exec "$@"'
        read_only = ["unshare", "--mount", "sh", "-c", remount, "sh"]
        self.assertIn("1 to add", self.quorate("plan", 0, read_only))
        self.assertIn("Read-only file system", self.quorate("apply -auto-approve", 3, read_only))
        self.assertFalse((self.dir / "file1").exists())

    def test_closed_terminal_finishes_the_step_and_releases_the_lock(self):
        backend = http.server.HTTPServer(("127.0.0.1", 0), StateHandler)
        backend.state, backend.holder = b"", None
        threading.Thread(target=backend.serve_forever, daemon=True).start()
        self.addCleanup(backend.server_close)
        self.addCleanup(backend.shutdown)
        url = f'"http://127.0.0.1:{backend.server_port}/state"'
        settings = f"address = {url}\nlock_address = {url}\nunlock_address = {url}"
        self.configure(2, "ProxyJump jump", hcl=f'quorate {{\nbackend "http" {{\n{settings}\n}}\n}}')
        self.quorate("init", 0)
        (self.dir / "hold").touch()

        shell, terminal = pty.fork()
        if shell == 0:
            os.chdir(self.dir)
            os.execvpe("bash", ["bash", "--norc", "-i"], self.env)
        command = f"QUORATE_LOG=debug {QUORATE} apply -auto-approve -parallelism=1\n"
        os.write(terminal, command.encode())
        os.set_blocking(terminal, False)

        def has_begun():
            try:
                os.read(terminal, 1 << 20)
            except BlockingIOError:
                pass
            return (self.dir / "held").exists()

        wait_until(has_begun, "a step begins")
        job = os.tcgetpgrp(terminal)
        os.close(terminal)
        os.waitpid(shell, 0)
        # The shell and the kernel have each sent SIGHUP, but the two may have merged into one.
        time.sleep(1)
        os.killpg(job, 1)
        time.sleep(1)
        self.assertIsNotNone(backend.holder, "the lock is held until the step ends")
        (self.dir / "hold").unlink()
        wait_until(lambda: backend.holder is None, "the lock is released")

        self.assertEqual(len(list(self.dir.glob("file?"))), 1)
        printed = self.quorate("plan", 0)
        self.assertIn("1 to add", printed)
        self.assertNotRegex(printed, "Unfinished|did not finish")


if __name__ == "__main__":
    unittest.main()
