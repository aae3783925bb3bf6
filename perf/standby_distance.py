#!/usr/bin/env python3
"""Compares the first site's p99 and throughput with a standby behind routers, once without a delay
and once at a round trip of 50 ms, over UDP and over DPDK. It needs root, takes about five
minutes, and exits with 1 if the far standby is worse by more than the spread of the near one.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from functools import partial, update_wrapper
from pathlib import Path
from statistics import median
from typing import Any

TESTS = Path(__file__).resolve().parent.parent / "tests"
sys.path.insert(0, str(TESTS))

from harness.nodes import perform  # type: ignore[import]
from harness.process import run  # type: ignore[import]
from harness.two_sites import TwoSites, await_standby, standby_lag_ms  # type: ignore[import]

NEAR_MS, FAR_MS = 0, 50
SATURATING_RATE = 2_000_000
# Rounds that happen to agree closely say too little about the noise.
LEAST_SPREAD = 0.05


def load(cluster: TwoSites, rate: int, seconds: float) -> list[dict[str, Any]]:
    """Returns the steps of a load of writes through the first server."""
    results = cluster.directory / "results.json"
    results.unlink(missing_ok=True)
    run(*cluster.on("server1"), cluster.annulus, "bench", "load", "--host", cluster.redis_host(1),
        "--password-file", cluster.directory / "redis-password", "--keys", 1_000, "--connections",
        8, "--rate", rate, "--max-rate", rate, "--seconds", seconds, "--json", results, timeout=40)
    return [json.loads(line) for line in results.read_text().splitlines()[:-1]]


def measure(cluster: TwoSites, round_trip_ms: int, options: argparse.Namespace) -> dict[str, float]:
    """The standby restarts, so that no link remembers the other distance."""
    if "standby1" in cluster.running:
        cluster.running.pop("standby1").stop()
    cluster.lay_line(round_trip_ms)
    cluster.start_standby()
    steady = load(cluster, options.rate, options.seconds)[0]
    lag_ms = standby_lag_ms(cluster.directory)
    peak = max(step["commands_per_second"]
               for step in load(cluster, SATURATING_RATE, options.seconds))
    ended = time.monotonic()
    await_standby(cluster.directory)
    print(f"{cluster.transport:4} {round_trip_ms:2} ms: p99 {steady['latency_us']['p99']:7.0f} us "
          f"with a lag of {lag_ms} ms; peak {peak:7.0f}/s, and caught up after "
          f"{time.monotonic() - ended:.1f} s", flush=True)
    return {"p99": steady["latency_us"]["p99"], "peak": peak}


def compare(cluster: TwoSites, options: argparse.Namespace) -> None:
    """The far standby is no worse than the near one."""
    cluster.start_first_site()
    cluster.add_standby()
    rounds: dict[int, list[dict[str, float]]] = {NEAR_MS: [], FAR_MS: []}
    for number in range(options.rounds):
        for distance in sorted(rounds, reverse=number % 2 == 1):
            rounds[distance].append(measure(cluster, distance, options))
    worse = []
    for figure, sign in ("p99", 1), ("peak", -1):
        near, far = ([each[figure] for each in rounds[distance]] for distance in (NEAR_MS, FAR_MS))
        spread = max((max(near) - min(near)) / median(near), LEAST_SPREAD)
        change = median(far) / median(near) - 1
        print(f"{cluster.transport} {figure}: near {median(near):.0f}, far {median(far):.0f} "
              f"({change:+.0%}; spread {spread:.0%} in {len(near)} rounds)", flush=True)
        if sign * change > spread:
            worse.append(figure)
    if worse:
        sys.exit(f"{cluster.transport}: the far standby makes {' and '.join(worse)} worse")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", help="the program, with annulus-bench beside it")
    parser.add_argument("--transport", choices=["udp", "dpdk"], help="by default, both")
    parser.add_argument("--rate", type=int, default=10_000, help="writes a second for the p99")
    parser.add_argument("--seconds", type=float, default=2, help="of each load")
    parser.add_argument("--rounds", type=int, default=5, help="of each distance")
    options = parser.parse_args()
    if "ANNULUS_NETNS" in os.environ:
        cluster = TwoSites(options.annulus, options.transport, log_mb=512)
        perform(cluster, update_wrapper(partial(compare, options=options), compare))
        return 0
    return max(subprocess.call([TESTS / "cluster/netns.sh", "--kernel", "4", "6", "1500",
                                sys.executable, *sys.argv, "--transport", transport],
                               env={**os.environ, "PYTHONPATH": str(TESTS)})
               for transport in ([options.transport] if options.transport else ["udp", "dpdk"]))


if __name__ == "__main__":
    sys.exit(main())
