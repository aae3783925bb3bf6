#!/usr/bin/env python3
"""Counts the instructions that each stage of a replica spends on a command, using callgrind.

The counts do not depend on the load of the machine. The section "Instructions per command" of
docs/operating/performance.md describes the method and defines each figure.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import mean

ROOT = Path(__file__).resolve().parent.parent
DRIVER_FOLDER = "perf/instruction_driver"
DRIVER = f"{DRIVER_FOLDER}/instruction_driver"
# Headers that the driver includes, and their paths in earlier releases.
EARLIER_HEADERS = {"node/assembly/node.h": "node/node.h"}
SKIPPED = 77
# A stage may report no work for a poll in which it finished earlier work. So a poll is left out
# only if it also took at most this many times the instructions of the stage's cheapest such poll.
EMPTY_POLL_FACTOR = 2
# Callgrind counts each byte of a `rep movsb` or `rep stosb` as an instruction. These settings make
# the C library copy and fill with vector loops at every size.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 30}" for name in ("movsb", "stosb"))
CALLGRIND = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--collect-atstart=no",
             "--combine-dumps=yes", "--compress-strings=no"]


class MeasurementError(Exception):
    """No figures can be printed. The text says why."""


@dataclass(frozen=True)
class Case:
    """One run of the driver. `batches` is a multiple of the 16 batches of its waves."""
    workload: str
    workers: int
    batch_commands: int
    batches: int
    keys: int = 100_000

    def __str__(self) -> str:
        plural = "s" if self.workers > 1 else ""
        return f"{self.workload}, {self.workers} worker{plural}, batches of {self.batch_commands}"

    def shortened(self) -> "Case":
        return replace(self, batches=16, keys=2_000)


CASES = {
    "updates-1": Case("updates", 1, 256, 512),
    "updates-8": Case("updates", 8, 256, 512),
    "updates-32": Case("updates", 32, 256, 512),
    "mixed-1": Case("mixed", 1, 256, 64),
    "mixed-8": Case("mixed", 8, 256, 64),
    "small-batches": Case("updates", 1, 50, 2048),
}


@dataclass
class Poll:
    account: str
    reported_work: bool
    functions: Counter[str] = field(default_factory=Counter)  # instructions, without callees


def sum_without_empty_polls(polls: Iterable[Poll]) -> dict[str, Counter[str]]:
    """Returns the instructions by account and function."""
    sums: dict[str, Counter[str]] = defaultdict(Counter)
    # Polls that reported no work, by account and by the instructions of one poll.
    idle: dict[str, dict[int, Counter[str]]] = defaultdict(lambda: defaultdict(Counter))
    for poll in polls:
        if poll.reported_work:
            sums[poll.account].update(poll.functions)
        else:
            idle[poll.account][poll.functions.total()].update(poll.functions)
    for account, by_cost in idle.items():
        empty_cost_max = EMPTY_POLL_FACTOR * min(by_cost)
        for cost, functions in by_cost.items():
            if cost > empty_cost_max:
                sums[account].update(functions)
    return sums


class Counts:
    """The instructions per command of one run, without its empty polls."""

    def __init__(self, case: Case, polls: Iterable[Poll]) -> None:
        self.commands = case.batches * case.batch_commands
        self.functions = sum_without_empty_polls(polls)
        totals = {account: functions.total() / self.commands
                  for account, functions in self.functions.items()}
        self.workers = [totals.pop(name) for name in list(totals) if name.startswith("worker")]
        if len(self.workers) != case.workers:
            raise MeasurementError(f"{case}: {len(self.workers)} stages named worker* did work")
        if missing := {"client", "receiving", "sending"} - totals.keys():
            raise MeasurementError(f"{case}: nothing was counted for {', '.join(sorted(missing))}")
        self.client = totals.pop("client")
        self.receiving = totals.pop("receiving")
        self.sending = totals.pop("sending")
        # A replica has one of each stage that is neither its learner nor a worker.
        self.other_stages = sum(totals.values())

    def busiest(self) -> float:
        return max(self.workers)

    def serial(self) -> float:
        """The work after ordering that more workers would not share. It needs several workers."""
        excess = self.busiest() - mean(sorted(self.workers)[:-1])
        return self.other_stages + self.sending + excess

    def after_ordering(self) -> float:
        return self.other_stages + sum(self.workers) + self.sending

    def replica(self) -> float:
        return self.receiving + self.after_ordering()


def read_polls(lines: Iterable[str]) -> Iterator[Poll]:
    """Parses callgrind's output, which has one part for each poll."""
    poll = None
    function = ""
    is_call_cost = False
    for line in lines:
        if line[0] in "0123456789+-*":
            # The line after "calls=" repeats the instructions of the callee.
            if poll and not is_call_cost:
                poll.functions[function] += int(line.split()[1])
            is_call_cost = False
        elif line.startswith("fn="):
            function = line[3:-1]
        elif line.startswith("calls="):
            is_call_cost = True
        elif line.startswith("desc: Trigger:"):
            trigger = re.search(r"Client Request: (\S+) (work|idle)$", line)
            poll = Poll(trigger[1], trigger[2] == "work") if trigger else None
        elif line.startswith("totals:") and poll:
            if poll.functions.total() != int(line.split()[1]):
                raise MeasurementError("callgrind's output has a format that this script misreads")
            yield poll


def measure(driver: Path, case: Case) -> Counts:
    arguments = [case.workload, case.workers, case.batch_commands, case.batches, case.keys]
    with tempfile.TemporaryDirectory(prefix="annulus-instructions-") as directory:
        output = Path(directory, "callgrind.out")
        run = subprocess.run(
            [*CALLGRIND, f"--callgrind-out-file={output}", str(driver), *map(str, arguments)],
            env={**os.environ, "GLIBC_TUNABLES": TUNABLES, "LD_BIND_NOW": "1"},
            capture_output=True, text=True)
        if "unhandled instruction bytes" in run.stderr:
            raise MeasurementError(f"valgrind does not know an instruction in {driver}. It "
                                   "supports no AVX-512; build with -Dmarch=x86-64-v3")
        if run.returncode != 0:
            raise MeasurementError(f"{case}: the driver failed ({run.returncode}):\n{run.stderr}")
        with output.open() as lines:
            return Counts(case, read_polls(lines))


def run_build_step(*command: str | Path) -> str:
    run = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if run.returncode != 0:
        raise MeasurementError(f"{' '.join(map(str, command))} failed:\n{run.stdout[-4000:]}")
    return run.stdout


def read_march(build: Path) -> str:
    """Returns the CPU target of a build, and refuses builds whose counts would mean nothing."""
    path = build / "meson-info/intro-buildoptions.json"
    if not path.exists() or not (build / DRIVER).exists():
        raise MeasurementError(f"{build} has no driver; run: ninja -C {build} {DRIVER}")
    options = {option["name"]: option["value"] for option in json.loads(path.read_text())}
    if options["buildtype"] != "release" or options["b_sanitize"] not in ("none", []):
        raise MeasurementError(f"{build} is not a release build without sanitizers")
    return str(options["march"])


def unpack(commit: str, tree: Path) -> None:
    """Unpacks a commit into a new or empty directory, unless an earlier run has done so."""
    commit_id = run_build_step("git", "-C", ROOT, "rev-parse", "--verify", f"{commit}^{{commit}}")
    stamp = tree / "unpacked-commit"
    if stamp.exists() and stamp.read_text() == commit_id:
        return
    tree.mkdir(parents=True, exist_ok=True)
    if any(tree.iterdir()):
        raise MeasurementError(f"{tree} holds something other than {commit}; use another directory")
    with tempfile.NamedTemporaryFile(suffix=".tar") as archive:
        run_build_step("git", "-C", ROOT, "archive", "--output", archive.name, commit_id.strip())
        run_build_step("tar", "-xf", archive.name, "-C", tree)
    stamp.write_text(commit_id)


def build_base_driver(commit: str, tree: Path, march: str) -> Path:
    """Builds the present driver with the libraries of another commit, in the directory `tree`."""
    unpack(commit, tree)
    shutil.copytree(ROOT / DRIVER_FOLDER, tree / DRIVER_FOLDER, dirs_exist_ok=True)
    for present, earlier in EARLIER_HEADERS.items():
        if not (tree / present).exists():
            (tree / present).parent.mkdir(exist_ok=True)
            (tree / present).write_text(f'#include "{earlier}"\n')
    (tree / "perf/meson.build").write_text("subdir('instruction_driver')\n")
    build = tree / "build"
    again = ["--reconfigure"] if (build / "build.ninja").exists() else []
    run_build_step("meson", "setup", *again, build, tree, "-Dtests=disabled", "-Ddpdk=disabled",
                   f"-Dmarch={march}")
    run_build_step("ninja", "-C", build, DRIVER)
    return build / DRIVER


def print_stages(results: dict[str, Counts]) -> None:
    columns = ["client", "receiving", "other stages", "busiest worker", "least busy",
               "all workers", "sending", "replica"]
    width = max(map(len, ["instructions per command", *results]))
    print(f"{'instructions per command':{width}}", *columns, sep="  ")
    for name, counts in results.items():
        row = [counts.client, counts.receiving, counts.other_stages, counts.busiest(),
               min(counts.workers), sum(counts.workers), counts.sending, counts.replica()]
        print(f"{name:{width}}",
              *(f"{value:{len(column)}.1f}" for column, value in zip(columns, row)), sep="  ")


def summarize(results: dict[str, Counts]) -> Iterator[tuple[str, str]]:
    """Yields the name and value of each figure whose cases were run."""
    if "updates-8" in results:
        yield "serial instructions per command, 8 workers", f"{results['updates-8'].serial():.1f}"
    for several, single, description in [
            ("updates-8", "updates-1", "8 workers"), ("updates-32", "updates-1", "32 workers"),
            ("mixed-8", "mixed-1", "8 workers, TTLs and transactions")]:
        if several in results and single in results:
            share = results[several].busiest() / results[single].busiest()
            yield f"busiest worker's share, {description}", f"{share:.3f} (1/{1 / share:.1f})"
    for name, counts in results.items():
        if name.startswith("small-batches"):
            suffix = name.removeprefix("small-batches")
            yield (f"instructions per command, 1 worker, batches of 50{suffix}",
                   f"{counts.after_ordering():.1f} ({counts.replica():.1f} with receiving)")


def print_functions(name: str, counts: Counts) -> None:
    """Prints the functions that take at least half an instruction per command."""
    groups: dict[str, Counter[str]] = defaultdict(Counter)
    for account, functions in counts.functions.items():
        groups["all workers" if account.startswith("worker") else account].update(functions)
    for group, functions in groups.items():
        print(f"\n{name}, {group}:")
        for function, instructions in functions.most_common():
            if instructions >= counts.commands / 2:
                print(f"{instructions / counts.commands:8.1f}  "
                      f"{function.replace('annulus::', '')[:90]}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=ROOT / "build",
                        help="the build directory that has the driver (default: build)")
    parser.add_argument("--case", action="append", choices=CASES,
                        help="run only this case; may be repeated")
    parser.add_argument("--base", metavar="COMMIT",
                        help="also build this commit's libraries and run small-batches with them")
    parser.add_argument("--base-tree", type=Path, metavar="DIRECTORY",
                        help="where COMMIT is unpacked and built, unless it is there already "
                             "(default: base-COMMIT in the build directory)")
    parser.add_argument("--functions", action="store_true",
                        help="also print the instructions of each function")
    parser.add_argument("--smoke", action="store_true",
                        help="run each case briefly and twice, and fail if the counts differ")
    return parser.parse_args()


def measure_all(arguments: argparse.Namespace) -> dict[str, Counts]:
    build = arguments.build.resolve()
    march = read_march(build)
    runs = {name: (build / DRIVER, CASES[name]) for name in arguments.case or CASES}
    if arguments.base:
        tree = arguments.base_tree or build / f"base-{arguments.base}"
        driver = build_base_driver(arguments.base, tree.resolve(), march)
        runs[f"small-batches at {arguments.base}"] = (driver, CASES["small-batches"])
    results = {}
    for name, (driver, case) in runs.items():
        results[name] = measure(driver, case.shortened() if arguments.smoke else case)
        if arguments.smoke:
            first, second = results[name].replica(), measure(driver, case.shortened()).replica()
            if abs(first - second) > first / 1000:
                raise MeasurementError(f"{case}: two runs counted {first:.1f} and {second:.1f}")
    return results


def main() -> int:
    arguments = parse_arguments()
    if shutil.which("valgrind") is None:
        print("valgrind is missing: apt-get install valgrind")
        return SKIPPED
    try:
        results = measure_all(arguments)
    except MeasurementError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    print_stages(results)
    print()
    for name, value in summarize(results):
        print(f"{name + ':':62}{value}")
    if arguments.functions:
        for name, counts in results.items():
            print_functions(name, counts)
    return 0


if __name__ == "__main__":
    sys.exit(main())
