#!/usr/bin/env python3
"""Measures what checkpoints and restarts cost if all keys have one hash tag, and so one key class.
Keys without a tag run for comparison.

The section "One large key class" of docs/internals/measuring.md describes the method.
"""

import argparse
import re
import tempfile
import time
from pathlib import Path

from dev_cluster import DevCluster
from local_servers import wait_for

MIB = 1 << 20
VALUE = "v" * 1_000
PREFIXES = {"no tag": "(q):", "one tag": "{q}:"}


def peak_memory_mib(cluster: DevCluster) -> float:
    pids = re.findall(r" (\d+)$", (cluster.directory / "pids").read_text(), re.M)
    statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in pids)
    return max(int(kib) for kib in re.findall(r"VmHWM:\s+(\d+)", statuses)) / 1024


def measure(cluster: DevCluster, prefix: str, keys: int, passes: int) -> dict[str, float]:
    write = ("SET", f"{prefix}__rand_int__", VALUE)
    with cluster.started():
        cluster.wait_until_loaded()
        wait_for(cluster.port, f"SET {prefix}probe here", ["OK"])
        cluster.load(2 * keys, keys, 16, *write)
        before = cluster.counters("bytes_written")
        rate, wait_ms = cluster.load(passes * keys, keys, 16, *write)
        written = (cluster.counters("bytes_written") - before)["replica1", "checkpoint_file"]
        figures = {
            "1,000 SETs a second": rate / 1_000,
            "longest wait, ms": wait_ms,
            "checkpoint bytes per byte of values": written / (passes * keys * len(VALUE)),
            "checkpoint file, MiB":
                (cluster.directory / "replica1/replica.state").stat().st_size / MIB,
            "peak memory of a server, MiB": peak_memory_mib(cluster)}
    began = time.monotonic()
    with cluster.started():
        wait_for(cluster.port, f"GET {prefix}probe", ["here"])
        figures["restart to the first read, s"] = time.monotonic() - began
        cluster.wait_until_loaded()
        figures["restart to all keys, s"] = time.monotonic() - began
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=Path)
    parser.add_argument("--transport", choices=["memif", "udp"], default="memif")
    parser.add_argument("--state-mb", type=int, default=128)
    parser.add_argument("--passes", type=int, default=6, help="how often the state is overwritten")
    options = parser.parse_args()
    if min(options.state_mb, options.passes) < 1:
        parser.error("--state-mb and --passes must be at least 1")
    columns = []
    for prefix in PREFIXES.values():
        with tempfile.TemporaryDirectory() as directory:
            cluster = DevCluster(options.annulus, Path(directory), options.transport,
                                 "--memory-mb", max(4 * options.state_mb, 512))
            columns.append(
                measure(cluster, prefix, options.state_mb * MIB // len(VALUE), options.passes))
    print(" " * 36, *(f"{name:>9}" for name in PREFIXES))
    for name in columns[0]:
        print(f"{name:36}", *(f"{column[name]:9.2f}" for column in columns))


if __name__ == "__main__":
    main()
