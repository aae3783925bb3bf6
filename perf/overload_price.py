#!/usr/bin/env python3
"""Measures what admission costs a native client that causes no overload.

The section "Overload" of docs/internals/measuring.md describes the method.
"""

import argparse
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from local_servers import running, spread
from overload import Cluster, three_servers

# Replicas may lag at the end of a run, and must not catch up at the expense of the next one.
REST_SECONDS = 2


def in_turns(cluster: Cluster, service: str, rate: float, busy_loops: int,
             options: argparse.Namespace) -> dict[str, list[tuple[float, float]]]:
    """Returns the rates and the p99s in ms, with admission "on" and "off"."""
    results: dict[str, list[tuple[float, float]]] = {"on": [], "off": []}
    for number in range(options.rounds):
        for admission in sorted(results, reverse=number % 2 == 1):
            time.sleep(REST_SECONDS)
            with ExitStack() as loops:
                for _ in range(busy_loops):
                    loops.enter_context(running(Path(), sys.executable, "-c", "while True: pass"))
                printed = subprocess.check_output(
                    [cluster.program, "time", cluster.config, service, admission, str(rate),
                     str(options.seconds)], text=True).split()
            results[admission].append((float(printed[0]), float(printed[1]) / 1e6))
    return results


def print_row(title: str, results: dict[str, list[tuple[float, float]]], column: int) -> None:
    on, off = ([run[column] for run in results[admission]] for admission in ("on", "off"))
    print(f"{title}: {spread(on, column)} with admission, {spread(off, column)} without; "
          f"ratio {median(on) / median(off):.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="build/perf/overload_service")
    parser.add_argument("--seconds", type=int, default=4, help="of each run")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--services", nargs="+", default=["kv", "brief"])
    parser.add_argument("--busy-loops", type=int, default=2)
    options = parser.parse_args()
    with three_servers(options.program.resolve()) as cluster:
        for service in options.services:
            print_row(f"{service}, peak/s", in_turns(cluster, service, 0, 0, options), 0)
            # Two loops on two cores halve the peak, so half of the one above would be an overload.
            peaks = in_turns(cluster, service, 0, options.busy_loops, options)
            print_row(f"{service}, peak/s beside busy loops", peaks, 0)
            rate = median(run[0] for run in peaks["off"]) / 2
            print_row(f"{service}, p99 in ms at {rate:,.0f}/s",
                      in_turns(cluster, service, rate, options.busy_loops, options), 1)


if __name__ == "__main__":
    main()
