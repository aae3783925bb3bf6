#!/usr/bin/env python3
"""Prints how the busy time of a server divides among its stages, for several workloads. The
automatic layout takes its proportions from the last line.
"""

import argparse
import tempfile
from pathlib import Path
from statistics import mean

from dev_cluster import DevCluster

STAGES = ("proxy", "worker", "acceptor", "transport", "learner", "storage")
KEY, VALUE = "key:__rand_int__", "v" * 100
LIMITER = "if redis.call('INCR', KEYS[1]) == 1 then redis.call('PEXPIRE', KEYS[1], 600000) end"
# Each has a pipeline, a number of commands, and the command.
WORKLOADS = {
    "SET, pipelined": (50, 300_000, ["SET", KEY, VALUE]),
    "GET, pipelined": (50, 900_000, ["GET", KEY]),
    "SET": (1, 30_000, ["SET", KEY, VALUE]),
    "GET": (1, 60_000, ["GET", KEY]),
    "ZADD, pipelined": (16, 120_000, ["ZADD", "ranks", "__rand_int__", KEY]),
    "script, pipelined": (16, 90_000, ["EVAL", LIMITER, "1", "calls:__rand_int__"]),
}


def print_row(name: str, shares: list[float]) -> None:
    print(f"{name:18}", *(f"{share:9.0%}" for share in shares), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=Path)
    parser.add_argument("--transport", choices=["memif", "udp"], default="memif")
    parser.add_argument("--scale", type=float, default=1, help="of the numbers of commands")
    options = parser.parse_args()
    if options.scale < 0.01:
        parser.error("--scale must be at least 0.01")
    with tempfile.TemporaryDirectory() as directory:
        cluster = DevCluster(options.annulus, Path(directory), options.transport, "--log-mb", 128,
                             "--idle", "sleep")
        with cluster.started():
            cluster.wait_until_loaded()
        file = cluster.directory / "cluster.toml"
        patient = file.read_text().replace(
            "command_deadline_ms = 5000", "command_deadline_ms = 60000\nwait_while_unready = true")
        file.write_text(patient.replace(
            "[cores]\n", '[cores]\ntransport = "auto"\nstorage = "auto"\n'))
        print(" " * 18, *(f"{stage:>9}" for stage in STAGES))
        rows = []
        with cluster.started():
            cluster.wait_until_loaded()
            for name, (pipeline, commands, words) in WORKLOADS.items():
                before = cluster.counters("useful_cycles")
                cluster.load(int(commands * options.scale), 100_000, pipeline, *words)
                spent = cluster.counters("useful_cycles") - before
                # Any server may become the coordinator's, so each stage counts where it is busiest.
                cycles = [max(spent[key] for key in before if key[1] == f"stage.{stage}")
                          for stage in STAGES]
                rows.append([each / sum(cycles) for each in cycles])
                print_row(name, rows[-1])
        print_row("mean", [mean(column) for column in zip(*rows)])


if __name__ == "__main__":
    main()
