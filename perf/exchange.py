#!/usr/bin/env python3
"""Measures the exchange example, which is an EntityService.

It fills the books of 256 symbols. Half of the later orders rest, a quarter trade and a quarter
cancel. The first three parts have 1 million resting orders, and the others 11 million:

  plain    orders for each second of CPU time, in the service alone and in a book on std::map
  cluster  orders a second on the reference cluster, and native updates of the same size
  shares   the busiest of eight workers may have a fifth of a single worker's instructions
  turns    the longest turn of a worker may take 5 million instructions
  restart  an embedded cluster may have loaded a tenth of the classes at its first answer
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from callgrind_polls import (CALLGRIND, ENVIRONMENT, MeasurementError, Poll, read_polls,
                             sum_without_empty_polls)

ROOT = Path(__file__).resolve().parent.parent
SKIPPED = 77
KEY_CLASSES = 256
MILLION = 1_000_000
LARGE_BOOKS = 11 * MILLION  # A resting order takes 46 bytes, so these are over 500 MB.
BUSIEST_SHARE_MAX = 0.2
TURN_INSTRUCTIONS_MAX = 5 * MILLION


def add_instructions(polls: Iterable[Poll], figures: dict[str, int]) -> None:
    """Adds the instructions of the longest turn, and those of the busiest worker."""
    def noting_longest() -> Iterator[Poll]:
        for poll in polls:
            functions = poll.profile.functions
            figures["longest"] = max(figures.get("longest", 0), functions.total())
            if functions.total() > TURN_INSTRUCTIONS_MAX:
                print(f"a long turn spent most in {functions.most_common(3)}")
            yield poll

    workers = sum_without_empty_polls(noting_longest())
    figures["busiest"] = max(each.functions.total() for each in workers.values())


def drive(arguments: argparse.Namespace, part: str, resting: int, measured: int,
          workers: int = 1) -> dict[str, int]:
    with tempfile.TemporaryDirectory(prefix="annulus-exchange-") as directory:
        dumps = Path(directory, "callgrind.out")
        counting = [*CALLGRIND, "--quiet", "--collect-atstart=no",
                    f"--callgrind-out-file={dumps}"] if part == "turns" else []
        sizes = [str(max(int(count * arguments.scale), 1)) for count in (resting, measured)]
        run = subprocess.run(
            [*counting, arguments.driver, "measure", part, directory, *sizes, str(workers),
             arguments.transport],
            env={**os.environ, **(ENVIRONMENT if counting else {})}, stdout=subprocess.PIPE,
            text=True)
        if run.returncode != 0:
            raise MeasurementError(f"{arguments.driver} failed ({run.returncode}) in '{part}'")
        figures = {name: int(number) for name, number in map(str.split, run.stdout.splitlines())}
        if counting:
            with dumps.open() as lines:
                add_instructions(read_polls(lines), figures)
        return figures


def print_rates(title: str, figures: dict[str, int], baseline: str, target: float) -> None:
    print(f"{title}: {figures['orders']:,} orders/s, and {figures['baseline']:,} {baseline}: "
          f"{figures['orders'] / figures['baseline']:.2f} times (target {target})")


# Each part returns whether it is within its limits. Rates depend on the machine, and have none.
def plain(arguments: argparse.Namespace) -> bool:
    print_rates("one worker", drive(arguments, "plain", MILLION, MILLION), "on std::map", 0.5)
    return True


def cluster(arguments: argparse.Namespace) -> bool:
    figures = drive(arguments, "cluster", MILLION, 2 * MILLION)
    print_rates("reference cluster", figures, "native updates/s", 0.6)
    return True


def shares(arguments: argparse.Namespace) -> bool:
    one, eight = (drive(arguments, "turns", MILLION, 50_000, workers) for workers in (1, 8))
    single, busiest = (run["busiest"] / run["orders"] for run in (one, eight))
    print(f"instructions per order: {single:,.0f} on one worker, {busiest:,.0f} on the busiest of "
          f"eight, which is {busiest / single:.3f} (limit {BUSIEST_SHARE_MAX}); "
          f"under a light load, {eight['speculated']:,} of {eight['light']:,} orders ran before "
          "their decision")
    return busiest / single <= BUSIEST_SHARE_MAX and eight["speculated"] > 0


def turns(arguments: argparse.Namespace) -> bool:
    run = drive(arguments, "turns", LARGE_BOOKS, MILLION)
    print(f"with {run['bytes'] // MILLION} MB of orders, and while {run['images']} images were "
          f"written, the longest turn took {run['longest']:,} instructions "
          f"(limit {TURN_INSTRUCTIONS_MAX:,})")
    return run["longest"] <= TURN_INSTRUCTIONS_MAX


def restart(arguments: argparse.Namespace) -> bool:
    loaded = KEY_CLASSES - drive(arguments, "restart", LARGE_BOOKS, 1)["missing"]
    print(f"a restarted cluster answered with {loaded} of {KEY_CLASSES} classes loaded "
          f"(limit {KEY_CLASSES // 10})")
    return loaded <= KEY_CLASSES // 10


def main() -> int:
    parts = {part.__name__: part for part in (plain, cluster, shares, turns, restart)}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--driver", type=Path, default=ROOT / "build/perf/exchange_driver",
                        help="the program to run (default: build/perf/exchange_driver)")
    parser.add_argument("--part", action="append", choices=list(parts),
                        help="run only this part; may be repeated")
    parser.add_argument("--transport", choices=["memif", "udp"], default="memif",
                        help="of the reference cluster (default: memif)")
    parser.add_argument("--scale", type=float, default=1,
                        help="multiplies the numbers of orders; below 1, no limit is enforced")
    arguments = parser.parse_args()
    if shutil.which("valgrind") is None:
        print("valgrind is missing: apt-get install valgrind")
        return SKIPPED
    try:
        missed = [name for name in arguments.part or parts if not parts[name](arguments)]
        if missed and arguments.scale >= 1:
            raise MeasurementError(f"{', '.join(missed)} missed a limit")
    except (MeasurementError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
