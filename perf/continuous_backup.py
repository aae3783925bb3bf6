#!/usr/bin/env python3
"""Measures how much of the reference cluster's throughput a continuous backup costs, how far it is
behind, and how fast it is replayed.

It sends pipelined SETs as fast as the cluster answers, in turn with and without the backup, and
reads annulus_backup_age_seconds meanwhile. It then times `annulus backup extract --latest`.
"""

import argparse
import re
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from local_servers import HOST, PATIENCE_S, free_ports, running, spread, wait_for
from redis_link import Link, encode

CONNECTIONS = 6
PIPELINE = 1_000
VALUE_BYTES = 100


class Round(NamedTuple):
    writes_per_s: float
    highest_age_s: float
    replay_s: float


def metric(cluster: Path, name: str) -> float:
    """Waits for the acceptor, which may still be starting while the other two serve."""
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(cluster / "acceptor1.sock"))
            connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
            if found := re.search(rf"^annulus_{name}\S* (.*)", connection.makefile().read(), re.M):
                return float(found[1])
        time.sleep(0.1)
    sys.exit(f"acceptor1 has not reported annulus_{name} in {PATIENCE_S} s")


def write(port: int, number: int, seconds: float) -> float:
    """Returns the writes per second of one connection."""
    link = Link(HOST, port, PATIENCE_S)
    pipeline = b"".join(encode(b"SET", b"key:%d:%d" % (number, key), b"v" * VALUE_BYTES)
                        for key in range(PIPELINE))
    begun, count = time.monotonic(), 0
    while time.monotonic() < begun + seconds:
        link.set_all(pipeline, PIPELINE)
        count += PIPELINE
    return count / (time.monotonic() - begun)


def time_replay(annulus: Path, backup: Path) -> float:
    """Fails unless the result has all keys, including the one that was written last."""
    with tempfile.TemporaryDirectory(prefix="annulus-") as place:
        begun = time.monotonic()
        subprocess.run([annulus, "backup", "extract", backup, "--latest", "--to", "moment"],
                       cwd=place, check=True, stdout=subprocess.DEVNULL)
        seconds = time.monotonic() - begun
        port = free_ports(1)
        with running(Path(place), annulus, "dev", "--backup", "moment", "--port", port):
            wait_for(port, "DBSIZE", [str(CONNECTIONS * PIPELINE + 1)])
        return seconds


def measure(options: argparse.Namespace, has_backup: bool) -> Round:
    port = free_ports(3)
    with ExitStack() as files, ExitStack() as stack:
        cluster, backup = (
            Path(files.enter_context(tempfile.TemporaryDirectory(prefix="annulus-", dir=at)))
            for at in (None, options.to))
        stack.enter_context(running(
            cluster, options.annulus, "dev", "--processes", "--transport", options.transport,
            "--durability", "disk", "--replicas", 3, "--secret", "--dir", cluster, "--port", port))
        for server in range(3):
            wait_for(port + server, "DBSIZE", ["0"])
        if has_backup:
            stack.enter_context(running(cluster, options.annulus, "backup", "--config",
                                        "cluster.toml", "--to", backup, "--continuous"))
            end = time.monotonic() + PATIENCE_S
            while not any(backup.glob("log/*.log")):
                if time.monotonic() > end:
                    sys.exit(f"the first full backup has taken more than {PATIENCE_S} s")
                time.sleep(0.1)
        pool = stack.enter_context(ThreadPoolExecutor(CONNECTIONS))
        loads = [pool.submit(write, port + number % 3, number, options.seconds)
                 for number in range(CONNECTIONS)]
        age = 0.0
        while not all(load.done() for load in loads):
            time.sleep(0.2)
            age = max(age, metric(cluster, "backup_age_seconds"))
        if metric(cluster, "backup_gaps"):
            sys.exit("the backup has a gap")
        Link(HOST, port, PATIENCE_S).call("SET last write")
        time.sleep(1 + 2 * age)  # The backup takes the last writes meanwhile.
        stack.close()
        replay_s = time_replay(options.annulus, backup) if has_backup else 0
    return Round(sum(load.result() for load in loads), age, replay_s)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=lambda path: Path(path).resolve())
    parser.add_argument("--to", default="/dev/shm", help="a place on another device than TMPDIR")
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--transport", choices=("memif", "udp"), default="memif")
    options = parser.parse_args()
    if min(options.seconds, options.rounds) < 1:
        parser.error("--seconds and --rounds must be at least 1")
    rounds = [(measure(options, False), measure(options, True)) for _ in range(options.rounds)]
    costs = [100 - 100 * on.writes_per_s / off.writes_per_s for off, on in rounds]
    print(f"three servers over {options.transport}, logs on disk, a secret; {options.seconds:g} s "
          f"of pipelined SETs of {VALUE_BYTES} B; median and range of {options.rounds} rounds")
    print(f"without a backup: {spread([off.writes_per_s for off, _ in rounds])} writes/s")
    print(f"with one in {options.to}: {spread([on.writes_per_s for _, on in rounds])} writes/s")
    print(f"cost: {spread(costs, 1)} %")
    print(f"highest age: {spread([on.highest_age_s for _, on in rounds], 2)} s")
    print(f"replay: {spread([options.seconds / on.replay_s for _, on in rounds], 1)} times as fast "
          "as the cluster wrote")


if __name__ == "__main__":
    main()
