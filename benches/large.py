#!/usr/bin/env python3
"""Runs operations on a large database, each beside an expert's manual procedure.

Needs root, the lab (tests/lab/setup), and twelve times the database size in free memory. Prints a
table with ratios and goals; see docs/internals/benchmarks.md.
"""
import argparse
import base64
import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import shutil
import signal
import ssl
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = pathlib.Path(__file__).resolve().parent.parent
VERSION = "3.6.17"
MEMBERS = (1, 2, 3)
DATA = "/var/lib/etcd"
CREDENTIALS = {"cacert": "ca.crt", "cert": "member.crt", "key": "member.key"}
# A stand-in for an API server, which `restore` stops and starts by moving this file.
MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
QUOTA = 8 << 30
# etcd refuses membership changes until its peers have been connected for 5 seconds.
PEERS_SETTLED = 6
CLONE_NEWNET = 0x40000000
now = time.monotonic


def run(*command, **options):
    """Returns the output of a command that must succeed."""
    options.setdefault("stdin", None if "input" in options else subprocess.DEVNULL)
    done = subprocess.run([str(word) for word in command], capture_output=True, **options)
    if done.returncode:
        output = (done.stdout + done.stderr).decode(errors="replace")
        raise RuntimeError(f"{command} exited with status {done.returncode}:\n{output[-4000:]}")
    return done.stdout.decode()


def traced(*command, **options):
    """Runs a command that must succeed, and prints each line of its output with a timestamp."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    start, words = now(), [str(word) for word in command]
    with subprocess.Popen(words, text=True, **streams, **options) as process:
        for line in process.stdout:
            print(f"{now() - start:7.2f} s  {line}", end="", file=sys.stderr)
    if process.returncode:
        raise RuntimeError(f"{command} exited with status {process.returncode}")


def timed(action, *arguments):
    start = now()
    action(*arguments)
    return now() - start


def retry(action, *arguments):
    """Repeats an action every 0.1 s until it succeeds, for up to five minutes."""
    deadline = now() + 300
    while True:
        try:
            return action(*arguments)
        except RuntimeError:
            if now() > deadline:
                raise
            time.sleep(0.1)


def parallel(action, items=MEMBERS):
    with ThreadPoolExecutor(3) as pool:
        return list(pool.map(action, items))


def url(n, port=2379):
    return f"https://10.77.0.1{n}:{port}"


class Lab:
    """Four hosts. This process moves into their network, like the operator's machine."""

    def __init__(self, work):
        self.work, self.outside = work, os.open("/proc/self/ns/net", os.O_RDONLY)
        self.binaries = pathlib.Path(run(ROOT / "tests/lab/etcd").strip()) / VERSION
        mirror = run(ROOT / "tests/lab/mirror").strip()
        self.release = f'etcd_version = "{VERSION}"\n  etcd_mirror = "{mirror}"'

    def lab(self, *arguments):
        outside = f"--net=/proc/{os.getpid()}/fd/{self.outside}"
        return run("nsenter", outside, ROOT / "tests/lab/lab", *arguments)

    def up(self):
        os.environ["LAB_HARDENED"] = "0"  # the manual procedures log in as root
        self.lab("up", "--bare", 4)
        lines = (line.removeprefix("export ") for line in self.lab("env").splitlines())
        self.env = dict(line.split("=", 1) for line in lines)
        if ctypes.CDLL(None).setns(os.open(self.env["LAB_NETNS"], os.O_RDONLY), CLONE_NEWNET):
            raise RuntimeError("cannot enter the lab's network")
        self.ssh = ["-F", self.env["LAB_SSH_CONFIG"], "-o", "ControlMaster=auto"]
        self.ssh += ["-o", "ControlPersist=3600", "-o", f"ControlPath={self.work}/ssh-%h"]

    def down(self):
        for socket in self.work.glob("ssh-*"):
            subprocess.run(["ssh", "-S", socket, "-O", "exit", "x"], capture_output=True)
        self.lab("down")

    def on(self, n, script):
        return run("ssh", *self.ssh, f"h{n}", f"set -e; {script}")

    def scp(self, source, destination):
        run("scp", *self.ssh, source, destination)

    def path(self, n, path):
        return pathlib.Path(f"{self.env['LAB_DIR']}/hosts/h{n}/root{path}")

    @contextlib.contextmanager
    def uplink(self, rate):
        """Limits the total rate of SSH traffic from the operator to the hosts."""
        def tc(words):
            run("tc", *words.split())
        tc("qdisc add dev br0 root handle 1: htb")
        tc(f"class add dev br0 parent 1: classid 1:1 htb rate {rate} burst 256k cburst 256k")
        tc("qdisc add dev br0 parent 1:1 bfifo limit 1m")
        tc("filter add dev br0 parent 1: protocol ip u32 match ip dport 22 0xffff flowid 1:1")
        yield
        tc("qdisc del dev br0 root")


class Workspace:
    """A Quorate configuration. `peaks` has the peak memory in MB of every command so far."""

    peaks = []
    is_traced = False

    def __init__(self, lab, binary, name, members=MEMBERS):
        self.lab, self.binary, self.members, self.dir = lab, binary, members, lab.work / name
        self.dir.mkdir(exist_ok=True)

    def configure(self, installation, flags=""):
        def each(value):
            return ", ".join(f'm{n} = "{value}{n}"' for n in self.members)
        (self.dir / "main.hcl").write_text(f"""
data "host" "h" {{
  for_each    = {{ {each("h")} }}
  name        = each.key
  address     = each.value
  config_file = "{self.lab.env["LAB_SSH_CONFIG"]}"
}}

module "etcd" {{
  source     = "builtin:etcd-systemd"
  hosts      = data.host.h
  members    = {{ {each("10.77.0.1")} }}
  extra_args = {{ quota-backend-bytes = "{QUOTA}", {flags} }}
  {installation}
}}
""")

    def quorate(self, *arguments):
        work = self.lab.work
        names = ("HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_RUNTIME_DIR")
        environment = os.environ | dict.fromkeys(names, str(work))
        measure = ("/usr/bin/time", "-f", "%M", "-o", work / "peak")
        run_command = traced if self.is_traced else run
        run_command(*measure, self.binary, *arguments, cwd=self.dir, env=environment)
        peak = int((work / "peak").read_text()) * 1024 / 1e6
        self.peaks.append((peak, f"{arguments[0]} in {self.dir.name}"))


class Cluster(Workspace):
    """The three members, with what an operator needs to work on them by hand."""

    def create(self, megabytes):
        self.installation = self.lab.release
        self.configure(self.installation)
        self.quorate("init")
        self.quorate("apply", "-auto-approve")
        self.snapshot = self.lab.work / "large.db"
        fill(self.lab, self.snapshot, megabytes)
        self.quorate("restore", self.snapshot, "-confirm=module.etcd")

    def credentials(self):
        return {flag: self.lab.path(1, f"/etc/etcd/{name}") for flag, name in CREDENTIALS.items()}

    def etcdctl(self, n, *arguments):
        flags = [f"--{flag}={path}" for flag, path in self.credentials().items()]
        return run(self.lab.binaries / "etcdctl", *flags, f"--endpoints={url(n)}", *arguments)

    def until_healthy(self, n):
        retry(self.etcdctl, n, "--command-timeout=1s", "endpoint", "health")

    def compare_data(self):
        """Checks that the members have the same hash, one at a time, as Quorate does."""
        reply = json.loads(self.etcdctl(1, "get", "health", "-w", "json"))
        flags = "--command-timeout=5m", f"--rev={reply['header']['revision']}"
        hashes = {retry(self.etcdctl, n, "endpoint", "hashkv", *flags).split()[1] for n in MEMBERS}
        assert len(hashes) == 1, hashes

    def is_leader(self, n):
        status = json.loads(self.etcdctl(n, "endpoint", "status", "-w", "json"))[0]["Status"]
        return status["leader"] == status["header"]["member_id"]

    def member_id(self, n):
        lines = self.etcdctl(1, "member", "list").splitlines()
        return next(line.split(",")[0] for line in lines if url(n, 2380) in line)

    def settle(self):
        """Frees the memory of renamed data directories, and waits until the members are healthy."""
        parallel(lambda n: self.lab.on(n, f"rm -rf {DATA}/member-* {DATA}-* {DATA}/manual*"))
        parallel(self.until_healthy)


def fill(lab, snapshot, megabytes):
    """Saves a snapshot with random values of 1 MB. A single etcd fills faster than a cluster."""
    with tempfile.TemporaryDirectory(dir=os.environ.get("LAB_TMP", "/dev/shm")) as data:
        flags = [f"--data-dir={data}", f"--quota-backend-bytes={QUOTA}", "--log-level=fatal"]
        etcd, etcdctl = subprocess.Popen([lab.binaries / "etcd", *flags]), lab.binaries / "etcdctl"
        try:
            retry(run, etcdctl, "endpoint", "health")
            def put(n):
                run(etcdctl, "--command-timeout=1m", "put", f"/large/{n}", input=os.urandom(10**6))
            parallel(put, range(megabytes))
            run(etcdctl, "snapshot", "save", snapshot)
        finally:
            etcd.kill()
            etcd.wait()


class Clients:
    """A writer for each member, and a watcher of the API server, for the length of a `with`."""

    def __init__(self, cluster):
        files = cluster.credentials()
        self.tls = ssl.create_default_context(cafile=files["cacert"])
        self.tls.load_cert_chain(files["cert"], files["key"])
        self.manifest = cluster.lab.path(1, MANIFEST)
        self.writes, self.api_downtime, self.stop = [], 0, threading.Event()

    def __enter__(self):
        self.threads = [threading.Thread(target=self.write, args=(n,)) for n in MEMBERS]
        self.threads.append(threading.Thread(target=self.watch))
        for thread in self.threads:
            thread.start()
        time.sleep(0.5)
        self.start = now()
        return self

    def __exit__(self, *_):
        self.seconds = now() - self.start
        time.sleep(0.5)
        self.end = now()
        self.stop.set()
        for thread in self.threads:
            thread.join()

    def write(self, n):
        connection = http.client.HTTPSConnection(f"10.77.0.1{n}", 2379, context=self.tls, timeout=1)
        body = json.dumps({"key": base64.b64encode(b"/writer/%d" % n).decode()})
        while not self.stop.wait(0.05):
            try:
                connection.request("POST", "/v3/kv/put", body)
                response = connection.getresponse()
                response.read()
                if response.status == 200:
                    self.writes.append(now())
            except (OSError, http.client.HTTPException):
                connection.close()

    def watch(self):
        last = now()
        while not self.stop.wait(0.02):
            previous, last = last, now()
            self.api_downtime += 0 if self.manifest.exists() else last - previous

    def write_gap(self):
        """Returns the longest time in which no member accepted a write."""
        times = [self.start, *sorted(t for t in self.writes if self.start < t < self.end), self.end]
        return max(later - earlier for earlier, later in zip(times, times[1:]))


def observed(cluster, action, *arguments):
    with Clients(cluster) as clients:
        action(*arguments)
    return clients


def ratio(name, quorate, baseline, goal):
    cells = f"{quorate:.2f} s", f"{baseline:.2f} s", f"{quorate / baseline:.2f}", f"at most {goal}"
    return name, *cells, quorate / baseline <= goal


def without_outage(name, quorate, manual):
    yield ratio(name, quorate.seconds, manual.seconds, 1.25)
    gaps = [f"{clients.write_gap():.2f} s" for clients in (quorate, manual)]
    yield f"{name}: write gap", *gaps, "", "under 0.2 s", quorate.write_gap() < 0.2


def plan(cluster):
    """The baseline is a copy of the workspace that leaves the binaries unmanaged."""
    shutil.copytree(cluster.dir, cluster.lab.work / "unmanaged")
    baseline = Workspace(cluster.lab, cluster.binary, "unmanaged")
    unmanaged = "packages = []", f'binary_version = "{VERSION}"', f'binaries_dir = "/opt/etcd-v{VERSION}"'
    baseline.configure("\n  ".join(unmanaged))
    managed = "host_file.binary", "host_file.release", "host_directory.release"
    baseline.quorate("state", "rm", *(f"module.etcd.{block}" for block in managed))
    # This only drops the digest of the binary from the state.
    baseline.quorate("apply", "-auto-approve")
    both = cluster, baseline
    runs = [[timed(one.quorate, "plan", "-detailed-exitcode") for one in both] for _ in range(10)]
    yield ratio("No-change plan with `etcd_version`", *map(statistics.median, zip(*runs[1:])), 1.3)


def snapshot(cluster):
    lab, file = cluster.lab, cluster.lab.work / "saved.db"
    flags = " ".join(f"--{flag}=/etc/etcd/{name}" for flag, name in CREDENTIALS.items())

    def by_hand():
        cluster.compare_data()
        lab.on(2, f"etcdctl {flags} --endpoints={url(2)} snapshot save {DATA}/manual.db")
        lab.scp(f"h2:{DATA}/manual.db", file)
        run("sync", file)

    manual = timed(by_hand)
    file.unlink()
    yield ratio("`snapshot save`", timed(cluster.quorate, "snapshot", "save", file), manual, 1.0)
    file.unlink()


def commands(cluster):
    """The other commands that read or rewrite the whole database."""
    def defrag_by_hand():
        for n in sorted(MEMBERS, key=cluster.is_leader):
            cluster.etcdctl(n, "--command-timeout=5m", "defrag")
            cluster.until_healthy(n)

    def verify_by_hand():
        cluster.lab.scp(cluster.snapshot, f"h1:{DATA}/manual.db")
        cluster.lab.on(1, f"cd {DATA}; {etcdutl_restore(1, 'manual.db', [1])}; rm -r manual*")

    for command, by_hand in (
        (["status", "-hashkv"], cluster.compare_data),
        (["defrag", "-threshold=0", "-auto-approve"], defrag_by_hand),
        (["snapshot", "verify", cluster.snapshot], verify_by_hand),
    ):
        manual = timed(by_hand)
        yield ratio(f"`{command[0]} {command[1]}`", timed(cluster.quorate, *command), manual, 1.0)


def restart(cluster):
    def by_hand():
        cluster.compare_data()
        # The leader goes last. etcd transfers leadership when it gets SIGTERM.
        for n in sorted(MEMBERS, key=cluster.is_leader):
            cluster.lab.on(n, "systemctl restart etcd")
            cluster.until_healthy(n)
        cluster.compare_data()

    manual = observed(cluster, by_hand)
    quorate = observed(cluster, cluster.quorate, "restart", "-auto-approve")
    yield from without_outage("Rolling restart by `restart`", quorate, manual)
    cluster.configure(cluster.installation, 'max-txn-ops = "256"')
    quorate = observed(cluster, cluster.quorate, "apply", "-auto-approve")
    yield from without_outage("Rolling restart by `apply`", quorate, manual)


def replace(cluster):
    def by_hand():
        cluster.compare_data()
        retry(cluster.etcdctl, 1, "member", "remove", cluster.member_id(3))
        # The empty directories satisfy the unit's bootstrap guard.
        cluster.lab.on(3, f"""systemctl stop etcd; cd {DATA}; mv member member-old
                              install -d -m 700 -o etcd -g etcd member member/wal""")
        retry(cluster.etcdctl, 1, "member", "add", "m3", "--learner", f"--peer-urls={url(3, 2380)}")
        cluster.lab.on(3, "systemctl start etcd")
        retry(cluster.etcdctl, 1, "member", "promote", cluster.member_id(3))
        cluster.until_healthy(3)
        cluster.compare_data()

    def measure(*action):
        cluster.settle()
        if cluster.is_leader(3):
            cluster.etcdctl(3, "move-leader", cluster.member_id(1))
        time.sleep(PEERS_SETTLED)
        return observed(cluster, *action)

    manual = measure(by_hand)
    member = '-replace=module.etcd.etcd_service.member["m3"]'
    quorate = measure(cluster.quorate, "apply", "-auto-approve", member)
    yield from without_outage("Member replacement", quorate, manual)


def etcdutl_restore(n, file, members=MEMBERS):
    peers = ",".join(f"m{m}={url(m, 2380)}" for m in members)
    return (f"etcdutl snapshot restore {file} --data-dir={DATA}/manual --name=m{n} "
            f"--initial-cluster={peers} --initial-advertise-peer-urls={url(n, 2380)} "
            "--initial-cluster-token=manual --bump-revision=1000000000 --mark-compacted")


def compare_restores(cluster, link):
    """Restores by hand and with Quorate, both over `link`."""
    lab = cluster.lab
    kill = f"cd {DATA}; systemctl kill -s KILL etcd; systemctl stop etcd"

    def prepare(n):
        lab.scp(cluster.snapshot, f"h{n}:{DATA}/manual.db")
        restored = etcdutl_restore(n, "manual.db")
        lab.on(n, f"cd {DATA}; {restored}; rm manual.db; chown -R etcd: manual")

    def swap(n):
        lab.on(n, f"{kill}; mv member member-old; mv manual/member .; systemctl start etcd")

    def by_hand():
        with link():
            parallel(prepare)
            lab.on(1, f"mv {MANIFEST} /root")
            parallel(swap)
            parallel(cluster.until_healthy)
            lab.on(1, f"mv /root/kube-apiserver.yaml {MANIFEST}")

    lab.on(1, f"mkdir -p {os.path.dirname(MANIFEST)}; echo '# --etcd-servers={url(1)}' >{MANIFEST}")
    manual = observed(cluster, by_hand)
    # Return to the cluster that the state records.
    parallel(lambda n: lab.on(n, f"{kill}; rm -r member; mv member-old member"))
    parallel(lambda n: lab.on(n, "systemctl start etcd"))
    cluster.settle()
    with link():
        arguments = "restore", cluster.snapshot, "-confirm=module.etcd"
        quorate = observed(cluster, cluster.quorate, *arguments)
    if not quorate.api_downtime or not lab.path(1, MANIFEST).exists():
        raise RuntimeError("`restore` did not stop and start the API server")
    # `restart` would wait for a real API server.
    lab.on(1, f"rm {MANIFEST}")
    return quorate, manual


def restore(cluster):
    quorate, manual = compare_restores(cluster, contextlib.nullcontext)
    yield ratio("`restore`: API server downtime", quorate.api_downtime, manual.api_downtime, 1.3)
    yield ratio("`restore`: the whole command", quorate.seconds, manual.seconds, 1.1)


def slow_restore(cluster):
    quorate, manual = compare_restores(cluster, lambda: cluster.lab.uplink("200mbit"))
    name = "`restore` at 200 Mbit/s: API server downtime"
    yield ratio(name, quorate.api_downtime, manual.api_downtime, 1.3)
    name = "`restore` at 200 Mbit/s: the whole command"
    yield ratio(name, quorate.seconds, manual.seconds, 0.6)


def survivor(cluster):
    lab = cluster.lab
    parallel(lambda n: lab.on(n, f"systemctl stop etcd; rm -r {DATA}/member"), (2, 3))
    time.sleep(3)  # The survivor notices that it has no leader.
    copy = f"{DATA}/manual.db"
    script = f"cp {DATA}/member/snap/db {copy}; {etcdutl_restore(1, copy, [1])} --skip-hash-check"
    manual = timed(lab.on, 1, script)
    lab.on(1, f"rm -r {DATA}/manual*")
    arguments = "restore", "-confirm=module.etcd", "-exclude-survivor=m2,m3"
    quorate = observed(cluster, cluster.quorate, *arguments)
    first_write = min(quorate.writes) - quorate.start
    yield ratio("From a survivor, until writes work", first_write, manual, 2)


def memory(cluster):
    """Adds `-etcdutl`, on a cluster of its own, to the commands so far."""
    lab = cluster.lab
    release = Workspace(lab, cluster.binary, "etcdutl", members=[4])
    release.configure(lab.release)
    release.quorate("init")
    release.quorate("apply", "-auto-approve")
    release.quorate("snapshot", "save", "small.db")
    etcdutl = f"-etcdutl={lab.binaries}/etcdutl"
    release.quorate("restore", "small.db", "-confirm=module.etcd", etcdutl)
    peak, command = max(Workspace.peaks)
    yield f"Peak memory ({command})", f"{peak:.0f} MB", "", "", "under 100 MB", peak < 100


ROWS = (plan, snapshot, commands, restart, replace, restore, slow_restore, survivor, memory)
ROWS = {row.__name__.replace("_", "-"): row for row in ROWS}


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--size", type=int, default=1100, help="in MB (default: 1100)")
    parser.add_argument("--quorate", type=pathlib.Path, default=os.environ.get("QUORATE"),
                        help="default: $QUORATE, or else a release build")
    parser.add_argument("--trace", action="store_true", help="show where the time goes")
    given = parser.parse_args()
    if unknown := set(given.rows) - set(ROWS):
        parser.error(f"unknown rows: {', '.join(unknown)}")
    if not given.quorate:
        subprocess.run(["cargo", "build", "--release", "-q", "-p", "quorate"], cwd=ROOT, check=True)
        given.quorate = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release/quorate"
    return given


def main():
    given = arguments()
    os.environ.setdefault("LAB", "large")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as work:
        lab = Lab(pathlib.Path(work))
        try:
            lab.up()
            cluster = Cluster(lab, given.quorate.resolve(), "cluster")
            seconds = timed(cluster.create, given.size)
            Workspace.is_traced = given.trace
            megabytes = cluster.snapshot.stat().st_size / 1e6
            print(f"Database: {megabytes:.0f} MB, set up in {seconds:.0f} s\n")
            print("| Operation | Quorate | Baseline | Ratio | Goal | Met |")
            print("|---" * 6 + "|", flush=True)
            for name in (name for name in ROWS if name in (given.rows or ROWS)):
                cluster.settle()
                for *cells, is_met in ROWS[name](cluster):
                    print("|", " | ".join(cells), "|", "yes" if is_met else "no", "|", flush=True)
        except RuntimeError as error:
            sys.exit(str(error))
        finally:
            lab.down()


if __name__ == "__main__":
    main()
