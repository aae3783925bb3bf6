#!/usr/bin/env python3
"""Prints how long one connection waits for a pipeline of mixed GETs and SETs, with one group of
replicas and with several. The hub delays every packet between the servers.
"""

import argparse
import random
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median, quantiles

from dev_cluster import SERVERS, DevCluster
from local_servers import HOST
from redis_link import Link, encode

COMMANDS = 1_000
KEYS = 10_000


def draw_pipeline(chooser: random.Random, values: dict[bytes, bytes]) -> tuple[bytes, bytes]:
    """Returns the commands and the replies that they must get. `values` follows the SETs."""
    commands, replies = [], []
    for _ in range(COMMANDS):
        key = b"key:%d" % chooser.randrange(KEYS)
        if chooser.random() < 0.5:
            values[key] = chooser.randbytes(16)
            commands.append(encode(b"SET", key, values[key]))
            replies.append(b"+OK\r\n")
        else:
            commands.append(encode(b"GET", key))
            replies.append(b"$16\r\n%s\r\n" % values[key] if key in values else b"$-1\r\n")
    return b"".join(commands), b"".join(replies)


def time_pipelines(port: int, count: int) -> list[float]:
    """Returns the milliseconds of each. The first third only lets the links' windows grow."""
    link, chooser, times = Link(HOST, port, 30), random.Random(1), []
    values: dict[bytes, bytes] = {}
    link.call("FLUSHALL")
    for _ in range(count + count // 2):
        commands, expected = draw_pipeline(chooser, values)
        began = time.monotonic()
        link.file.write(commands)
        link.file.flush()
        if link.file.read(len(expected)) != expected:
            raise OSError("a reply is wrong")
        times.append(1e3 * (time.monotonic() - began))
    return times[-count:]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=Path)
    parser.add_argument("--groups", type=int, nargs="+", default=[1, 2, 4])
    parser.add_argument("--delay-us", type=int, default=5_000)
    parser.add_argument("--pipelines", type=int, default=60, help="for each proxy")
    options = parser.parse_args()
    if options.pipelines < 2:
        parser.error("--pipelines must be at least 2")
    print(f"DPDK over memif, MTU 1500, logs on disk, {COMMANDS:,} commands with values of 16 B")
    print("groups  median ms  quartiles        relative")
    medians = []
    for groups in options.groups:
        with tempfile.TemporaryDirectory() as directory:
            cluster = DevCluster(options.annulus, Path(directory), "memif", "--log-mb", 64,
                                 "--memory-mb", 64, "--partitions", groups)
            with cluster.started():
                cluster.wait_until_loaded()
                subprocess.run([cluster.annulus, "hub", "--dir", cluster.directory / "hub",
                                "--tell", f"delay {options.delay_us} {options.delay_us}"],
                               check=True, stdout=subprocess.DEVNULL)
                # A proxy is nearer to the order if its server coordinates, so all take a turn.
                times = [each for server in range(SERVERS)
                         for each in time_pipelines(cluster.port + server, options.pipelines)]
        medians.append(median(times))
        low, _, high = quantiles(times)
        print(f"{groups:6} {medians[-1]:10.1f}  {low:5.1f} to {high:5.1f} "
              f"{medians[-1] / medians[0]:10.2f}", flush=True)


if __name__ == "__main__":
    main()
