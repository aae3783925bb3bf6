#!/usr/bin/env python3
"""Measures how far the reference cluster is behind a redis-server that it follows, and how long the
cut-over takes. A replica of Redis follows the same load for comparison.

The load is pipelined SETs of 100 B, and the replica of Redis has `appendfsync always`. The lag is
the age of the newest write that a read finds.
"""

import argparse
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from statistics import median

from local_servers import HOST, PATIENCE_S, free_ports, running, spread, wait_for
from redis_link import Link, encode

SKIPPED = 77
PIPELINES_PER_S = 200
PROBE_INTERVAL_S = 0.02
VALUE_BYTES = 100
# The number of the pipeline replaces this in each value, so that a lost write leaves a difference.
STAMP = b"########"


@dataclass
class Round:
    rate: float
    lags_s: list[float]
    cut_over_s: float = 0


@contextmanager
def redis_server(directory: Path, *options: object) -> Iterator[int]:
    port = free_ports(1)
    with running(directory, "redis-server", "--bind", HOST, "--port", port, "--save", "",
                 "--enable-debug-command", "local", "--repl-diskless-sync-delay", 0, *options):
        wait_for(port, "PING", ["PONG"])
        yield port


def make_pipelines(keys: int, length: int) -> list[bytes]:
    """Together the pipelines write every key, in a random order."""
    order = cycle(random.Random(1).sample(range(keys), keys))
    value = STAMP.ljust(VALUE_BYTES, b"v")
    return [b"".join(encode(b"SET", b"key:%d" % next(order), value) for _ in range(length))
            for _ in range(keys // length + 1)]


def write_steadily(source: Link, options: argparse.Namespace) -> float:
    """Ends each pipeline with the time in the key `clock`. Returns the writes per second."""
    length: int = options.rate // PIPELINES_PER_S
    pipelines = cycle(make_pipelines(options.keys, length))
    count: int = round(options.seconds * PIPELINES_PER_S)
    begun = time.monotonic()
    for number in range(count):
        writes = next(pipelines).replace(STAMP, b"%08d" % number)
        source.set_all(writes + b"SET clock %f\r\n" % time.monotonic(), length + 1)
        time.sleep(max(begun + (number + 1) / PIPELINES_PER_S - time.monotonic(), 0))
    return count * length / (time.monotonic() - begun)


def measure_lag(source_port: int, copy_port: int, options: argparse.Namespace) -> Round:
    """Returns when the copy has the last write."""
    source = Link(HOST, source_port, PATIENCE_S)
    source.call("SET clock 0")
    copy = wait_for(copy_port, "GET clock", ["0"])
    lags = []
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(write_steadily, source, options)
        end = time.monotonic() + options.seconds + PATIENCE_S
        while time.monotonic() < end:
            time.sleep(PROBE_INTERVAL_S)
            try:
                clock = copy.call("GET clock")
            except OSError:  # A proxy that is unready for a moment only adds to the lag.
                copy = wait_for(copy_port, "PING", ["PONG"])
                continue
            if clock != ["0"]:
                lags.append(time.monotonic() - float(clock[0]))
            if load.done() and clock == source.call("GET clock"):
                return Round(load.result(), lags)
    sys.exit(f"the copy has not caught up {PATIENCE_S} s after the load")


def follow_with_annulus(source_port: int, directory: Path, options: argparse.Namespace) -> Round:
    port = free_ports(3)
    follow = [options.annulus, "import", "--follow", f"redis://{HOST}:{source_port}", "--port",
              str(port)]
    with running(directory, options.annulus, "dev", "--processes", "--transport", options.transport,
                 "--durability", "disk", "--replicas", 3, "--secret", "--dir",
                 directory / "cluster", "--port", port):
        wait_for(port, "DBSIZE", ["0"])
        with running(directory, *follow):
            result = measure_lag(source_port, port, options)
            begun = time.monotonic()
            cut_over = subprocess.run([*follow, "--cut-over"], cwd=directory, text=True,
                                      capture_output=True)
            result.cut_over_s = time.monotonic() - begun
            if cut_over.returncode != 0:
                sys.exit(f"the cut-over has failed:\n{cut_over.stdout}{cut_over.stderr}")
    return result


def follow_with_redis(source_port: int, directory: Path, options: argparse.Namespace) -> Round:
    with redis_server(directory, "--replicaof", HOST, source_port, "--appendonly", "yes",
                      "--appendfsync", "always") as port:
        result = measure_lag(source_port, port, options)
        source, replica = (Link(HOST, each, PATIENCE_S) for each in (source_port, port))
        if source.call("DEBUG DIGEST") != replica.call("DEBUG DIGEST"):
            sys.exit("the replica differs from its source")
    return result


def report(name: str, rounds: list[Round]) -> None:
    print(f"{name}: {spread([each.rate for each in rounds])} writes/s, "
          f"median lag {spread([1_000 * median(each.lags_s) for each in rounds])} ms, "
          f"longest lag {spread([1_000 * max(each.lags_s) for each in rounds])} ms")
    if rounds[0].cut_over_s:
        print(f"{name}: cut-over {spread([each.cut_over_s for each in rounds], 1)} s")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=lambda path: Path(path).resolve())
    parser.add_argument("--rate", type=int, default=100_000, help="writes per second")
    parser.add_argument("--seconds", type=float, default=15)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--transport", choices=("memif", "udp"), default="memif")
    options = parser.parse_args()
    if options.rate < PIPELINES_PER_S or min(options.seconds, options.keys, options.rounds) < 1:
        parser.error(f"--rate must be at least {PIPELINES_PER_S}, and the other numbers at least 1")
    return options


def main() -> int:
    options = parse_options()
    if shutil.which("redis-server") is None:
        print("redis-server is missing: apt-get install redis-server")
        return SKIPPED
    followers: dict[str, Callable[[int, Path, argparse.Namespace], Round]] = {
        "Annulus": follow_with_annulus, "Redis replica": follow_with_redis}
    rounds: dict[str, list[Round]] = {name: [] for name in followers}
    for _ in range(options.rounds):
        for name, follow in followers.items():
            with (tempfile.TemporaryDirectory(prefix="annulus-") as directory,
                  redis_server(Path(directory)) as source_port):
                rounds[name].append(follow(source_port, Path(directory), options))
    print(f"three servers over {options.transport}, logs on disk, a secret; {options.seconds:g} s "
          f"of SETs of {VALUE_BYTES} B on {options.keys:,} keys, in pipelines of "
          f"{options.rate // PIPELINES_PER_S}; median and range of {options.rounds} rounds")
    for name in followers:
        report(name, rounds[name])
    return 0


if __name__ == "__main__":
    sys.exit(main())
