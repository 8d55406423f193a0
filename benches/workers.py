#!/usr/bin/env python3
"""Measures how the cost of a plan and of its output formats grows with the number of workers.

Usage: benches/workers.py [--sizes 100,1000] [--cases empty,create,kubelet,upgrade,commands,simulated] [--runs N]

Set QUORATE to use that binary instead of a release build. Needs faketime, and no lab.

Copies a worker of state-examples/0.1.0-remote, and makes offline plans of the larger cluster. The
case `commands` runs the other commands that need no host. The case `simulated` runs `status`, a plan
that reads every host, and an upgrade with a `max_unavailable` of 25% in the simulator, which Cargo builds.
Reports the lowest CPU time (user plus system) and peak memory of the runs. Fails if a cost grows more than
1.2 times as fast as the number of workers; see docs/internals/benchmarks.md.
"""

import argparse
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RECORDING = ROOT / "state-examples" / "0.1.0-remote"
# No certificate of the recording is due for renewal on this day.
DATE = "2027-03-01"
# The recorded worker that is copied.
MODEL_NAME = "w1"
MODEL_ADDRESS = "10.77.0.15"
TOLERANCE = 1.2

# The text that each case replaces in main.hcl, and its replacement.
EDITS = {
    # Each node needs a /24, which is checked only for a node that joins.
    "create": ("10.244.0.0/16", "10.224.0.0/11"),
    "kubelet": ("failCgroupV1 = false", "failCgroupV1 = false, maxPods = 200"),
    "upgrade": ('"1.33.4"', '"1.34.3"'),
}
CASES = ["empty", *EDITS, "commands", "simulated"]
COMMANDS = ["validate", "fmt", "graph", "output", "history", "show", "state list", "state pull"]
FORMATS = {"text": [], "JSON": ["-json"], "Markdown": ["-markdown"], "HTML": ["-html"]}


@dataclass
class Cost:
    seconds: float
    mebibytes: float

    def __str__(self) -> str:
        return f"{self.seconds:7.2f} s {self.mebibytes:5.0f} MiB"


def workers_to_add(total: int) -> dict[str, str]:
    """Returns the names and addresses of the workers beyond the two that were recorded."""
    return {f"w{number}": f"10.78.{number // 250}.{number % 250 + 1}" for number in range(2, total)}


def state_with(workers: dict[str, str]) -> str:
    """Returns the recorded state, with a copy of the model for each of these workers."""
    state = json.loads((RECORDING / "state.json").read_text())
    del state["signature"]
    is_of_model = re.compile(rf'\["{MODEL_NAME}["/]').search
    objects = {address: stored for address, stored in state["objects"].items() if is_of_model(address)}
    machine = next(it for it in state["machines"] if it["connection"]["name"] == MODEL_NAME)
    model = json.dumps([objects, machine])
    for number, (name, address) in enumerate(workers.items()):
        text = re.sub(rf'"{MODEL_NAME}(?=["/\\])', f'"{name}', model).replace(MODEL_ADDRESS, address)
        new_objects, new_machine = json.loads(text)
        state["objects"].update(new_objects)
        state["machines"].append(new_machine | {"id": f"{number:032x}", "facts": new_machine["facts"] | {"hostname": name}})
    return json.dumps(state, indent=2)


def write_cluster(directory: Path, case: str, size: int) -> None:
    for name in ["cni.hcl", "hardening.hcl"]:
        shutil.copy(RECORDING / name, directory)
    # This recording of the same cluster also has the checksums of the next release.
    shutil.copy(RECORDING.with_name("0.1.0-killed-upgrade") / "quorate.lock", directory)
    workers = workers_to_add(size)
    last_worker = f'{MODEL_NAME} = "{MODEL_ADDRESS}"'
    entries = [last_worker, *(f'{name} = "{address}"' for name, address in workers.items())]
    main = (RECORDING / "main.hcl").read_text().replace(last_worker, ", ".join(entries))
    if case in EDITS:
        main = main.replace(*EDITS[case])
    (directory / "main.hcl").write_text(main)
    if case != "create":
        (directory / "quorate.state.json").write_text(state_with(workers))


def cpu_time_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run(command: list[str], directory: Path) -> Cost:
    """Runs a command, and leaves what it prints in the file `output`."""
    # A child starts with the peak memory of this process, unless a small program starts it.
    timed = ["time", "--output=cost", "--format=%M", "faketime", DATE, *command]
    environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
    before = cpu_time_of_children()
    with (directory / "output").open("w") as output:
        result = subprocess.run(timed, cwd=directory, env=environment, stdout=output, stderr=output, check=False)
    if result.returncode != 0:
        sys.exit(f"{' '.join(command)} failed:\n{(directory / 'output').read_text()[-2000:]}")
    kibibytes = int((directory / "cost").read_text())
    return Cost(cpu_time_of_children() - before, kibibytes / 1024)


def lowest_cost(command: list[str], directory: Path, runs: int) -> Cost:
    """Other work on the machine can only add to a cost."""
    costs = [run(command, directory) for _ in range(runs)]
    return Cost(min(cost.seconds for cost in costs), min(cost.mebibytes for cost in costs))


def count_changes(plan: str) -> int:
    counts = re.search(r"^Plan: (\d+) to add, (\d+) to change", plan, re.MULTILINE)
    return sum(map(int, counts.groups())) if counts else 0


def measure_simulated(size: int) -> dict[str, Cost]:
    """Runs the test that creates a simulated cluster, and returns the costs that it prints."""
    test = ["cargo", "test", "-q", "--test", "modules", "machines::scale::", "--", "--ignored", "--nocapture"]
    environment = os.environ | {"QUORATE_WORKERS": str(size)}
    output = subprocess.run(test, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout
    lines = re.findall(r"^cost of (\w+): (\S+) s (\d+) kB$", output, re.MULTILINE)
    if not lines:
        sys.exit(f"The simulator printed no costs:\n{output}")
    for rounds in re.findall(r"^rounds of the workers: (.*)$", output, re.MULTILINE):
        print(f"simulated upgrade of {size} workers, in rounds of {rounds}")
    return {name: Cost(float(seconds), int(kibibytes) / 1024) for name, seconds, kibibytes in lines}


def measure(quorate: str, case: str, size: int, runs: int) -> dict[str, Cost]:
    """Returns the cost of the plan, and that of showing it in each format."""
    if case == "simulated":
        return measure_simulated(size)
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_cluster(directory, case, size)
        if case == "commands":
            return {command: lowest_cost([quorate, *command.split()], directory, runs) for command in COMMANDS}
        costs = {"plan": lowest_cost([quorate, "plan", "-offline", "-out=plan"], directory, runs)}
        changes = count_changes((directory / "output").read_text())
        changes_workers = changes >= size
        if changes_workers == (case == "empty"):
            sys.exit(f"The plan of the case {case} has {changes} changes for {size} workers.")
        for form, flags in FORMATS.items():
            costs[form] = lowest_cost([quorate, "show", *flags, "plan"], directory, runs)
        return costs


def binary() -> str:
    if given := os.environ.get("QUORATE"):
        return str(Path(given).resolve())
    subprocess.run(["cargo", "build", "--release", "-q", "-p", "quorate"], cwd=ROOT, check=True)
    return str(Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "release" / "quorate")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sizes", default="100,1000", help="the workers of the small and the large cluster")
    parser.add_argument("--cases", default=",".join(CASES))
    parser.add_argument("--runs", type=int, default=3)
    args = parser.parse_args()
    small, large = map(int, args.sizes.split(","))
    quorate = binary()

    too_costly = []
    print(f"{'':20} {small:11} workers {large:11} workers  CPU ratio  memory ratio")
    for case in args.cases.split(","):
        small_costs = measure(quorate, case, small, args.runs)
        large_costs = measure(quorate, case, large, args.runs)
        for name, small_cost in small_costs.items():
            large_cost = large_costs[name]
            # The simulator counts hundredths of a second.
            cpu = large_cost.seconds / max(small_cost.seconds, 0.01)
            memory = large_cost.mebibytes / small_cost.mebibytes
            print(f"{case:9} {name:10} {small_cost} {large_cost} {cpu:10.1f} {memory:13.1f}", flush=True)
            if max(cpu, memory) > TOLERANCE * large / small:
                too_costly.append(f"{case} ({name})")
    if too_costly:
        sys.exit(f"These costs grow faster than the number of workers: {', '.join(too_costly)}")


if __name__ == "__main__":
    main()
