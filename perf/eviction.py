#!/usr/bin/env python3
"""Compares eviction on the reference cluster with Valkey's: the hit rate through a kill and a
restart of a server, and the rate of pipelined SETs into a full store.

The cluster is a cache for five times as many keys as fit. They are read through one server in a
Zipf distribution (0.99), and those that miss are written through another. The reads are spread over
16 s, because Valkey measures idle times in whole seconds. The script fails if a write fails, if the
state hashes differ, or if the hit rate is more than 3 points below Valkey's. For the SETs, Valkey
has `appendfsync always`, two replicas and the same policy.
"""

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import accumulate
from pathlib import Path
from statistics import median

from dev_cluster import SERVERS, SKIPPED, DevCluster
from local_servers import HOST, PATIENCE_S, free_ports, running, spread, wait_for
from redis_link import Link, encode

POLICIES = ("allkeys-lru", "allkeys-lfu")
HIT_RATE_POINTS_MAX = 3
# Values are long, so that Valkey's buffers hardly change how many keys it holds.
CACHED_VALUE = b"v" * 1_000
CACHED_ENTRY_BYTES = 1_048
READS_PER_PIPELINE = 100
PHASES = 4
SET_VALUE_BYTES = 100


def info(link: Link, field: str) -> int:
    return int(link.call("INFO")[0].split(f"\n{field}:")[1].split()[0])


def configure(port: int, policy: str, limit: int) -> Link:
    link = wait_for(port, "FLUSHALL", ["OK"])
    link.call(f"CONFIG SET maxmemory {limit}")
    link.call(f"CONFIG SET maxmemory-policy {policy}")
    return link


@contextmanager
def reference_cluster(args: argparse.Namespace) -> Iterator[DevCluster]:
    with tempfile.TemporaryDirectory(prefix="annulus-", dir=args.dir) as directory:
        cluster = DevCluster(args.annulus, Path(directory).resolve(), args.transport)
        with cluster.started():
            cluster.wait_until_loaded()
            yield cluster


@contextmanager
def valkeys(args: argparse.Namespace, count: int, *options: str) -> Iterator[int]:
    """Yields the port of the primary."""
    first = free_ports(count)
    with ExitStack() as stack:
        for port in range(first, first + count):
            directory = stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir))
            stack.enter_context(running(
                Path(directory), args.server, "--bind", HOST, "--port", port, "--save", "",
                "--repl-diskless-sync-delay", 0, *options,
                "--client-output-buffer-limit", "replica", 0, 0, 0, "--repl-backlog-size", "1mb",
                *(("--replicaof", HOST, first) if port != first else ())))
        wait_for(first, "SET ready 1", ["OK"])
        for port in range(first, first + count):
            wait_for(port, "GET ready", ["1"])
        yield first


def store(writer: Link, keys: list[bytes]) -> None:
    writer.set_all(b"".join(encode(b"SET", key, CACHED_VALUE) for key in keys), len(keys))


def use_as_cache(reader: Link, writer: Link, trace: list[bytes], seconds: float) -> float:
    """Reads the keys in at least that time, and writes those that miss. Returns the hits in %."""
    began, misses = time.monotonic(), 0
    for first in range(0, len(trace), READS_PER_PIPELINE):
        keys = trace[first:first + READS_PER_PIPELINE]
        reader.file.write(b"".join(encode(b"GET", key) for key in keys))
        reader.file.flush()
        missing = []
        for key in keys:
            if (line := reader.file.readline()) == b"$-1\r\n":
                missing.append(key)
            elif line[:1] != b"$" or reader.file.readline() != CACHED_VALUE + b"\r\n":
                raise OSError(f"GET has answered {line!r}")
        store(writer, missing)
        misses += len(missing)
        time.sleep(max(0.0, began + seconds * first / len(trace) - time.monotonic()))
    return 100 - 100 * misses / len(trace)


def expect_equal_hashes(cluster: DevCluster, writer: Link) -> None:
    """Waits until each replica has compared its state with the others' again."""
    before, end = cluster.counters("matches"), time.monotonic() + PATIENCE_S
    while len(cluster.counters("matches") - before) < SERVERS:
        if time.monotonic() > end:
            sys.exit("the replicas have not compared their state hashes")
        for _ in range(100):
            writer.call("INCR comparisons")
    if cluster.counters("mismatches").total() != 0:
        sys.exit("the state hashes of the replicas differ")


def annulus_hits(args: argparse.Namespace, policy: str,
                 traces: list[list[bytes]]) -> tuple[list[float], int]:
    """Returns the hit rate of each phase, and the number of resident keys."""
    with reference_cluster(args) as cluster, ExitStack() as restarted:
        writer = configure(cluster.port, policy, args.keys // 5 * CACHED_ENTRY_BYTES)
        reader = Link(HOST, cluster.port + 1, PATIENCE_S)
        rates = []
        for phase, trace in enumerate(traces):
            if phase == 1:
                words = (cluster.directory / "pids").read_text().split()
                os.kill(int(words[words.index("server3") + 1]), signal.SIGKILL)
            elif phase == 2:
                restarted.enter_context(running(
                    cluster.directory, cluster.annulus, "node", "--config",
                    cluster.directory / "cluster.toml", "--name", "server3"))
            elif phase == 3:
                cluster.wait_until_loaded()
                writer = Link(HOST, cluster.port + 2, PATIENCE_S)
            rates.append(use_as_cache(reader, writer, trace, args.seconds / PHASES))
        expect_equal_hashes(cluster, writer)
        resident = int(writer.call("DBSIZE")[0])
    return rates, resident


def valkey_hits(args: argparse.Namespace, policy: str, traces: list[list[bytes]],
                resident: int) -> tuple[list[float], int]:
    with valkeys(args, 1) as port:
        link = configure(port, policy, 0)
        use_as_cache(link, link, [b"key:%08d" % i for i in range(resident)], 0)
        link.call(f"CONFIG SET maxmemory {info(link, 'used_memory')}")
        link.call("FLUSHALL SYNC")
        rates = [use_as_cache(link, link, trace, args.seconds / PHASES) for trace in traces]
        return rates, int(link.call("DBSIZE")[0])


def compare_hit_rates(args: argparse.Namespace) -> bool:
    keys = [b"key:%08d" % i for i in range(args.keys)]
    weights = list(accumulate(rank ** -0.99 for rank in range(1, args.keys + 1)))
    draw = random.Random(1)
    traces = [draw.choices(keys, cum_weights=weights, k=args.keys) for _ in range(PHASES)]
    print("| policy | system | resident keys | hits with a server down | restarting | back |")
    print("|---|---|---|---|---|---|")
    shortfall = 0.0
    for policy in POLICIES:
        ours = annulus_hits(args, policy, traces)
        theirs = valkey_hits(args, policy, traces, ours[1])
        for name, (rates, resident) in (("Annulus", ours), (Path(args.server).name, theirs)):
            print(f"| {policy} | {name} | {resident:,} |",
                  *(f"{rate:.1f} % |" for rate in rates[1:]), flush=True)
        shortfall = max(shortfall, *(b - a for a, b in zip(ours[0], theirs[0])))
    print("\nNo write has failed, and the state hashes agree.\n")
    return shortfall <= HIT_RATE_POINTS_MAX


def set_rate(args: argparse.Namespace, policy: str, port: int) -> float:
    """Nearly every SET writes a new key. The first run fills the store."""
    link = configure(port, policy, args.limit_mb << 20)
    for count in ((args.limit_mb << 20) // SET_VALUE_BYTES, args.sets):
        evicted, began = info(link, "evicted_keys"), time.monotonic()
        subprocess.run(f"redis-benchmark -h {HOST} -p {port} -t set -c 48 -P {args.pipeline} -q "
                       f"-d {SET_VALUE_BYTES} -r 1000000000 -n {count}".split(),
                       check=True, stdout=subprocess.DEVNULL)
    rate: float = args.sets / (time.monotonic() - began)
    if info(link, "evicted_keys") - evicted < args.sets / 2:
        sys.exit(f"the server at port {port} has evicted too few keys")
    return rate


def compare_set_rates(args: argparse.Namespace) -> None:
    print(f"| policy | SETs a second on Annulus | on three of {Path(args.server).name} | ratio |")
    print("|---|---|---|---|")
    for policy in POLICIES:
        ours, theirs = [], []
        for _ in range(args.rounds):
            with reference_cluster(args) as cluster:
                ours.append(set_rate(args, policy, cluster.port))
            with valkeys(args, SERVERS, "--appendonly", "yes", "--appendfsync", "always") as port:
                theirs.append(set_rate(args, policy, port))
        print(f"| {policy} | {spread(ours)} | {spread(theirs)} | "
              f"{median(ours) / median(theirs):.2f} |", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=Path)
    parser.add_argument("--server", default=shutil.which("valkey-server") or "redis-server",
                        help="the program to compare with")
    parser.add_argument("--part", choices=("hits", "sets", "all"), default="all")
    parser.add_argument("--transport", default="memif")
    parser.add_argument("--dir", type=Path, help="where the servers keep their data")
    parser.add_argument("--keys", type=int, default=100_000, help="hits: five times what fits")
    parser.add_argument("--seconds", type=float, default=16, help="hits: the least time of a run")
    parser.add_argument("--limit-mb", type=int, default=64, help="sets: the memory limit")
    parser.add_argument("--sets", type=int, default=1_000_000, help="sets: in each round")
    parser.add_argument("--pipeline", type=int, default=16, help="sets: of each connection")
    parser.add_argument("--rounds", type=int, default=3, help="sets: for each policy and system")
    args = parser.parse_args()
    if shutil.which(args.server) is None:
        print(f"{args.server} is missing: install Valkey or Redis, or name one with --server")
        return SKIPPED
    if args.part != "sets" and not compare_hit_rates(args):
        sys.exit(f"a hit rate is more than {HIT_RATE_POINTS_MAX} points below the other server's")
    if args.part != "hits":
        compare_set_rates(args)
    return 0


if __name__ == "__main__":
    sys.exit(main())
