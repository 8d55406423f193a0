#!/usr/bin/env python3
"""Measures how long rendering a large plan takes in each format, and whether the output streams.

Usage: benches/render.py [--sizes 1000,10000] [--runs N]

Set QUORATE to use that binary instead of a release build.

Applies a terraform_data configuration, saves a plan that changes every object, and times `show` on
it: time to first byte, total time, and CPU time (user plus system). No format prints anything until
the plan is read and its digest verified. Reports medians; see docs/internals/benchmarks.md.
"""
import argparse
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
FORMS = {"text": [], "markdown": ["-markdown"], "html": ["-html"], "json": ["-json"]}
SHAPES = {
    # Separate blocks, each rendered in full.
    "blocks": lambda count: "".join(
        f'resource "terraform_data" "o{n}" {{\n  input = {{ name = "object {n}", text = "one\\n${{var.v}}\\nthree {n}\\n" }}\n}}\n'
        for n in range(count)),
    # Instances of one block: after the first, only the differences are rendered.
    "instances": lambda count: 'resource "terraform_data" "o" {\n  count = ' + str(count) + '\n  input = {\n' + "".join(
        f'    a{k} = "same ${{var.v}}"\n' for k in range(8)) + '    name = "object ${count.index}"\n  }\n}\n',
}


def measure(command, directory):
    """Returns time to first byte, total time and CPU time in seconds, then output and peak MB."""
    start = time.monotonic()
    process = subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0)
    chunk = process.stdout.read(1)
    first, size = time.monotonic() - start, len(chunk)
    while chunk:
        chunk = process.stdout.read(1 << 20)
        size += len(chunk)
    _, status, usage = os.wait4(process.pid, 0)
    if status:
        sys.exit(f"{command} failed in {directory}")
    end = time.monotonic() - start
    return first, end, usage.ru_utime + usage.ru_stime, size / 1e6, usage.ru_maxrss / 1024


def case(quorate, shape, count, runs):
    with tempfile.TemporaryDirectory() as name:
        directory = pathlib.Path(name)
        (directory / "main.hcl").write_text('variable "v" {}\n' + SHAPES[shape](count))
        run = lambda *args: subprocess.run([quorate, *args], cwd=directory, check=True, stdout=subprocess.DEVNULL)
        run("init")
        run("apply", "-auto-approve", "-var=v=1")
        run("plan", "-var=v=2", "-out=plan")
        size = (directory / "plan").stat().st_size / 1e6
        print(f"{count} changes, {shape} (saved plan {size:.1f} MB)")
        for form, flags in FORMS.items():
            found = [measure([quorate, "show", *flags, "plan"], directory) for _ in range(runs)]
            first, end, cpu, written, memory = (statistics.median(part) for part in zip(*found))
            print(f"  {form:9} first byte {first:6.3f} s  end {end:6.3f} s  CPU {cpu:6.3f} s"
                  f"  {written:7.2f} MB written  {memory:6.0f} MB memory")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sizes", default="1000,10000")
    parser.add_argument("--runs", type=int, default=3)
    args = parser.parse_args()
    given = os.environ.get("QUORATE")
    if not given:
        subprocess.run(["cargo", "build", "--release", "-q", "-p", "quorate"], cwd=ROOT, check=True)
    for shape in SHAPES:
        for count in map(int, args.sizes.split(",")):
            case(pathlib.Path(given or TARGET / "release" / "quorate").resolve(), shape, count, args.runs)


main()
