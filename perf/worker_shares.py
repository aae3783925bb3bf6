#!/usr/bin/env python3
"""Counts with callgrind how eight workers share scripts, and writes with keyspace notifications.

It runs one replica with logs on disk, with one worker and with eight. It fails if the busiest of
the eight does more than a fifth of the single worker's instructions, or if all workers wait for 1 %
of the commands. The cases are:

  limiter  a script of INCR and PEXPIRE on 10,240 keys
  bullmq   BullMQ's calls of scripts for one queue, repeated on 64 queues with hash tags
  events   SETs of 100 B on 10,240 keys, while notify-keyspace-events is Egx
"""

import argparse
import shutil
import sys
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from callgrind_polls import MeasurementError, Profile
from instructions import ROOT, SKIPPED, STEPPED_CORES, built, print_profile
from local_servers import free_ports
from script_loads import CONNECTIONS, Load, bullmq_load, events_load, install_bullmq, limiter_load
from stepped_cluster import SteppedCluster, read_counters

WORKERS = 8
BUSIEST_SHARE_MAX = 0.2
WAITED_SHARE_LIMIT = 0.01
FUNCTIONS_SHOWN = 50
SETUP_ROUND_NS = 2_000_000  # CONFIG SET waits for a timer.


@dataclass(frozen=True)
class Case:
    """Numbers of commands for each connection."""
    pipeline: int
    warmup: int
    counted: int


CASES = {"limiter": Case(16, 320, 160), "bullmq": Case(4, 80, 20), "events": Case(50, 500, 200)}


@dataclass
class Run:
    commands: int
    workers: dict[str, Profile]
    counters: Counter[str]  # of all workers, for the counted commands

    def costs(self) -> list[float]:
        return [each.functions.total() / self.commands for _, each in sorted(self.workers.items())]


def count(arguments: argparse.Namespace, case: Case, load: Load, workers: int) -> Run:
    with ExitStack() as stack:
        cluster = SteppedCluster(stack, arguments.program, built(arguments.build, STEPPED_CORES),
                                 workers)
        port = free_ports(1)
        cluster.start("server", "dev", "--replicas", 1, "--workers", f"0-{workers - 1}",
                      "--proxy-threads", 1, "--durability", "disk", "--log-mb", 64, "--dir",
                      cluster.home / "data", "--runtime", cluster.home, "--port", port)
        cluster.connect([port], CONNECTIONS, case.pipeline)
        telemetry = next(cluster.home.glob("*.sock"))
        cluster.run([load.setup], round_ns=SETUP_ROUND_NS)
        cluster.run(plan[:case.warmup] for plan in load.plans)
        before = read_counters(telemetry, "worker")
        cluster.run((plan[case.warmup:] for plan in load.plans), counting=True)
        counters = read_counters(telemetry, "worker")
        counters.subtract(before)
        stages = cluster.finish()["server"]
    return Run(CONNECTIONS * case.counted,
               {name: each for name, each in stages.items() if name.startswith("worker")}, counters)


def print_run(title: str, run: Run, functions: bool) -> None:
    print(f"{title}: instructions per command:", *(f"{cost:,.0f}" for cost in run.costs()),
          flush=True)
    if functions:
        name, busiest = max(run.workers.items(), key=lambda item: item[1].functions.total())
        print_profile(f"{title}, stage {name}", busiest, run.commands, FUNCTIONS_SHOWN)


def compare(name: str, single: Run, several: Run) -> bool:
    """Returns whether the run with several workers is within the limits."""
    share = max(several.costs()) / max(single.costs())
    print(f"{name}: the busiest worker does {share:.3f} of a single worker's instructions "
          f"(limit {BUSIEST_SHARE_MAX})")
    counters = several.counters
    if "all_waited" not in counters:
        print(f"{name}: this program does not count the commands for which all workers wait")
        return False
    waited = counters["all_waited"] / several.commands
    print(f"{name}: all workers waited for {waited:.2%} of {several.commands:,} commands "
          f"(limit {WAITED_SHARE_LIMIT:.0%}); {counters['guessed']:,} were guessed, and "
          f"{counters['escaped']:,} escaped")
    return share <= BUSIEST_SHARE_MAX and waited < WAITED_SHARE_LIMIT


def measure(name: str, arguments: argparse.Namespace) -> bool:
    case = CASES[name]
    commands = case.warmup + case.counted
    if name == "bullmq":
        load = bullmq_load(commands, arguments.program, arguments.packages)
    else:
        load = limiter_load(commands) if name == "limiter" else events_load(commands)
    single = count(arguments, case, load, 1)
    print_run(f"{name}, 1 worker", single, arguments.functions)
    if arguments.single:
        return True
    several = count(arguments, case, load, WORKERS)
    print_run(f"{name}, {WORKERS} workers", several, arguments.functions)
    return compare(name, single, several)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", type=Path, default=ROOT / "build",
                        help="the directory of a release build (default: build)")
    parser.add_argument("--program", type=Path, metavar="FILE",
                        help="measure this annulus (default: the build's)")
    parser.add_argument("--packages", type=Path, metavar="DIRECTORY",
                        help="where npm installs BullMQ (default: bullmq in the build directory)")
    parser.add_argument("--case", action="append", choices=list(CASES),
                        help="run only this case; may be repeated")
    parser.add_argument("--single", action="store_true", help="count only a single worker")
    parser.add_argument("--functions", action="store_true",
                        help="also print the busiest worker's instructions by function")
    arguments = parser.parse_args()
    arguments.build = arguments.build.resolve()
    arguments.program = (arguments.program or arguments.build / "annulus").resolve()
    arguments.packages = (arguments.packages or arguments.build / "bullmq").resolve()
    arguments.case = arguments.case or list(CASES)
    return arguments


def main() -> int:
    arguments = parse_arguments()
    if shutil.which("valgrind") is None:
        print("valgrind is missing: apt-get install valgrind")
        return SKIPPED
    if "bullmq" in arguments.case and shutil.which("npm") is None:
        print("npm is missing: install Node.js 26")
        return SKIPPED
    try:
        if "bullmq" in arguments.case and not install_bullmq(arguments.packages):
            print("npm cannot reach its registry, from which this script installs BullMQ")
            return SKIPPED
        if missed := [name for name in arguments.case if not measure(name, arguments)]:
            raise MeasurementError(f"{', '.join(missed)} missed a limit; --functions shows why")
    except (MeasurementError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
