#!/usr/bin/env python3
"""Measures the longest wait of a client while a tag rule is added and removed, with one group and
with two. Three servers run on loopback, and the third becomes the second group. Any error reply
or lost key ends the measurement."""

import argparse
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from local_servers import HOST, free_ports, running, wait_for
from redis_link import Link, encode

PIPELINE = 1_000
SETTLING_S = 3.0  # The checkpoint that follows a change counts too.


def fill(link: Link, prefix: bytes, count: int, value: bytes) -> None:
    for first in range(0, count, PIPELINE):
        numbers = range(first, min(first + PIPELINE, count))
        link.set_all(b"".join(encode(b"SET", b"%s:%d" % (prefix, number), value)
                              for number in numbers), len(numbers))


def longest_wait_s(link: Link, command: list[str]) -> float:
    """Writes to both groups while the command runs, and for a while afterwards."""
    write = "MSET " + " ".join(f"moved:{number} 1 other:{number} 1" for number in range(8))
    longest, running_at = 0.0, time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as tool:
        while (began := time.monotonic()) < running_at + SETTLING_S:
            link.call(write)
            longest = max(longest, time.monotonic() - began)
            if tool.poll() is None:
                running_at = time.monotonic()
            time.sleep(0.005)
    if tool.returncode != 0:
        sys.exit(f"{' '.join(command)} has failed")
    return longest


def start_servers(stack: ExitStack, annulus: Path, directory: Path) -> Link:
    port = free_ports(80)
    subprocess.run([annulus, "init", HOST, HOST, HOST, "--dir", directory, "--data-dir", "data",
                    "--memory-mb=2048", "--log-mb=256", f"--redis-port={port}",
                    f"--sentinel-port={port + 10}", f"--metrics-port={port + 20}",
                    f"--port={port + 30}"], check=True, stdout=subprocess.DEVNULL)
    file = directory / "cluster.toml"
    file.write_text(file.read_text().replace('\npassword_file = "redis-password"', "").replace(
        'proxy_threads = "auto"', f'idle = "sleep"\nruntime = "{directory}"'))
    for name in ("server1", "server2", "server3"):
        stack.enter_context(
            running(directory, annulus, "node", "--config", file, "--name", name, "--auto"))
    return wait_for(port, "DBSIZE", ["0"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=Path)
    parser.add_argument("--keys", type=int, default=5_000_000)
    parser.add_argument("--moved", type=int, default=100_000, help="the keys that the rule matches")
    parser.add_argument("--value-bytes", type=int, default=100)
    options = parser.parse_args()
    annulus = options.annulus.resolve()
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory, ExitStack() as stack:
        def cluster(*words: str) -> list[str]:
            return [str(annulus), "cluster", *words, "--config", f"{directory}/cluster.toml"]

        link = start_servers(stack, annulus, Path(directory))
        fill(link, b"moved", options.moved, b"v" * options.value_bytes)
        fill(link, b"other", options.keys - options.moved, b"v" * options.value_bytes)
        for groups in ("one group", "two groups"):
            if groups == "two groups":
                longest_wait_s(link, cluster("move", "8-15", "--to", "server3"))
            for change in (("add", "moved", "moved:*"), ("remove", "moved")):
                wait_s = longest_wait_s(link, cluster("tags", *change))
                print(f"{groups}, {change[0]}: the longest wait was {wait_s:.2f} s", flush=True)
                if link.call("DBSIZE") != [str(options.keys)]:
                    sys.exit("the number of keys has changed")


if __name__ == "__main__":
    main()
