#!/usr/bin/env python3
"""Compares a standby behind routers without a delay and at a round trip of 50 ms, over UDP and over
DPDK. It measures the rate of a fetch under writes, the rate of the feed, and the first site's p99
in microseconds and its peak throughput. After each round it compares the hashes of the states.

It exits with 1 if the far standby has less than half of either rate, or if the first site is worse
by more than the spread of the near rounds. It needs root, and takes about ten minutes. All sites
and the line share this machine's cores, which may limit the rates.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial, update_wrapper
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any

TESTS = Path(__file__).resolve().parent.parent / "tests"
sys.path.insert(0, str(TESTS))

from harness.nodes import perform  # type: ignore[import]
from harness.process import run  # type: ignore[import]
from harness.telemetry import counter, snapshots, states_agree  # type: ignore[import]
from harness.two_sites import TwoSites, await_standby  # type: ignore[import]
from harness.waiting import eventually  # type: ignore[import]

NEAR_MS, FAR_MS = 0, 50
SATURATING_RATE = 2_000_000
# Rounds that happen to agree closely say too little about the noise.
LEAST_SPREAD = 0.05
STANDBY = "standby1-replica"
VALUE_BYTES = 10_000
CATCH_UP_SECONDS_MAX = 600


def load(cluster: TwoSites, rate: int, options: argparse.Namespace) -> list[dict[str, Any]]:
    """Returns the steps of a load of writes through the first server."""
    results = cluster.directory / "results.json"
    results.unlink(missing_ok=True)
    run(*cluster.on("server1"), cluster.annulus, "bench", "load", "--host", cluster.redis_host(1),
        "--password-file", cluster.directory / "redis-password", "--keys", 1_000, "--connections",
        8, "--rate", rate, "--max-rate", rate, "--seconds", options.seconds, "--json", results,
        "--value-bytes", options.value_bytes if rate == options.rate else 100, timeout=40)
    return [json.loads(line) for line in results.read_text().splitlines()[:-1]]


def write(cluster: TwoSites, megabytes: int) -> None:
    """Gives the first so many megabytes of the state new values."""
    value = os.urandom(VALUE_BYTES)
    with cluster.connect(1) as client:
        for megabyte in range(megabytes):
            keys = [b"state%d-%d" % (megabyte, n) for n in range(1_000_000 // VALUE_BYTES)]
            client.send(b"".join(b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n"
                                 % (len(key), key, len(value), value) for key in keys))
            assert all(client.reply() == b"+OK\r\n" for _ in keys)


def count(cluster: TwoSites, stage: str, name: str, node: str = STANDBY) -> int:
    found = snapshots(cluster.annulus, cluster.directory, node)
    return int(counter(found[node], stage, name, required=True))


def seconds_to_catch_up(cluster: TwoSites) -> float:
    began = time.monotonic()
    await_standby(cluster.directory, seconds=CATCH_UP_SECONDS_MAX)
    return time.monotonic() - began


def measure_fetch(cluster: TwoSites, options: argparse.Namespace) -> dict[str, float]:
    """An empty standby starts under writes. Its time includes catching up with those."""
    shutil.rmtree(cluster.directory / "data" / STANDBY, ignore_errors=True)
    cluster.start("standby1", "--auto")
    p99s = []
    with ThreadPoolExecutor() as pool:
        seconds = pool.submit(seconds_to_catch_up, cluster)
        while not seconds.done():
            p99s.append(load(cluster, options.rate, options)[0]["latency_us"]["p99"])
    megabytes = count(cluster, "loader", "bytes_from_peers") / 1e6
    assert megabytes >= options.state_mb, megabytes
    return {"fetch MB/s": megabytes / seconds.result(), "fetched MB": megabytes,
            "fetches": count(cluster, "state_receiver", "fetched"),
            "p99 during the fetch": median(p99s)}


def measure_feed(cluster: TwoSites, options: argparse.Namespace) -> dict[str, float]:
    """The standby is paused while a backlog is written, which the logs can keep for it."""
    megabytes = min(options.log_mb * 2 // 5, options.state_mb)
    cluster.start_standby()
    fetches = count(cluster, "state_receiver", "begun")
    cluster.running["standby1"].send_signal(signal.SIGSTOP)
    try:
        write(cluster, megabytes)
    finally:
        cluster.running["standby1"].send_signal(signal.SIGCONT)
    began = time.monotonic()
    last = count(cluster, "order", "decided_instance", "replica1")
    eventually("the standby has the backlog",
               lambda: count(cluster, "order", "delivered_instance") >= last, CATCH_UP_SECONDS_MAX)
    seconds = time.monotonic() - began
    assert count(cluster, "state_receiver", "begun") == fetches, "it has fetched the backlog"
    return {"feed MB/s": megabytes / seconds,
            "p99": load(cluster, options.rate, options)[0]["latency_us"]["p99"],
            "peak": max(step["commands_per_second"]
                        for step in load(cluster, SATURATING_RATE, options))}


def verify_and_stop(cluster: TwoSites) -> None:
    """Each round has a new process, so that no link remembers the other distance."""
    seconds_to_catch_up(cluster)
    eventually("the standby has the first site's state",
               lambda: states_agree(cluster.annulus, cluster.directory, ["replica1", STANDBY]))
    cluster.running.pop("standby1").stop()


def compare(cluster: TwoSites, options: argparse.Namespace) -> None:
    """The far standby is no worse than the near one."""
    cluster.start_first_site()
    write(cluster, options.state_mb)
    cluster.add_standby()
    rounds: dict[int, list[dict[str, float]]] = {NEAR_MS: [], FAR_MS: []}
    # The fetches come first, because the backlogs make the checkpoints larger.
    for measure, number in product((measure_fetch, measure_feed), range(options.rounds)):
        for distance in sorted(rounds, reverse=number % 2 == 1):
            cluster.lay_line(distance)
            rounds[distance].append(measure(cluster, options))
            verify_and_stop(cluster)
            print(f"{cluster.transport:4} {distance:2} ms:", ", ".join(
                f"{name} {value:.0f}" for name, value in rounds[distance][-1].items()), flush=True)
    worse = []
    for figure, sign in (("fetch MB/s", -1), ("feed MB/s", -1), ("p99 during the fetch", 1),
                         ("p99", 1), ("peak", -1)):
        near, far = ([each[figure] for each in rounds[distance] if figure in each]
                     for distance in (NEAR_MS, FAR_MS))
        spread = max((max(near) - min(near)) / median(near), LEAST_SPREAD)
        change = median(far) / median(near) - 1
        print(f"{cluster.transport} {figure}: near {median(near):.0f}, far {median(far):.0f} "
              f"({change:+.0%}; spread {spread:.0%} in {len(near)} rounds)", flush=True)
        if sign * change > (0.5 if figure.endswith("MB/s") else spread):
            worse.append(figure)
    if worse:
        sys.exit(f"{cluster.transport}: the far standby makes {' and '.join(worse)} worse")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", help="the program, with annulus-bench beside it")
    parser.add_argument("--transport", choices=["udp", "dpdk"], help="by default, both")
    parser.add_argument("--rate", type=int, default=10_000, help="writes a second for the p99")
    parser.add_argument("--value-bytes", type=int, default=100, help="of those writes")
    parser.add_argument("--state-mb", type=int, default=1_000, help="that the standby fetches")
    parser.add_argument("--log-mb", type=int, default=1_024, help="the backlog is 40 %% of it")
    parser.add_argument("--seconds", type=float, default=2, help="of each load")
    parser.add_argument("--rounds", type=int, default=3, help="of each distance")
    options = parser.parse_args()
    if "ANNULUS_NETNS" in os.environ:
        cluster = TwoSites(options.annulus, options.transport, options.log_mb,
                           2 * options.state_mb + 64)
        perform(cluster, update_wrapper(partial(compare, options=options), compare))
        return 0
    return max(subprocess.call([TESTS / "cluster/netns.sh", "--kernel", "4", "6", "1500",
                                sys.executable, *sys.argv, "--transport", transport],
                               env={**os.environ, "PYTHONPATH": str(TESTS)})
               for transport in ([options.transport] if options.transport else ["udp", "dpdk"]))


if __name__ == "__main__":
    sys.exit(main())
