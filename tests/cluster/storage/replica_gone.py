#!/usr/bin/env python3
"""A replica is down while the others take many times what the logs hold: they go on, and it comes
back with the state of another one, which can then be lost."""

import json
import sys
import time

from checkpoints import read_all, write_all
from harness.dev import DevNodes
from harness.ports import free_port
from harness.process import workspace

ROUNDS = 6  # 64 MiB of log take two of them


class Cluster(DevNodes):
    def __init__(self, annulus, directory, port):
        super().__init__(annulus, directory, "--transport", "udp", "--durability", "disk",
                         "--log-mb", "64", port=port)

    def reports(self, what, seconds=60):
        """Until the cluster's status is as it should be."""
        end = time.monotonic() + seconds
        while True:
            told = self.cluster_command("status", "--json")
            report = json.loads(told.stdout) if told.returncode == 0 else {}
            if report and what(report, {node["name"]: node for node in report["nodes"]}):
                return
            assert time.monotonic() < end, told
            time.sleep(0.2)


def lose(cluster, port, name, first):
    """The others take more than the logs hold without it, and it comes back."""
    cluster.kill(name)
    for written in range(first, first + ROUNDS):
        write_all(port, written)
    cluster.reports(lambda report, nodes: report["serves"] and nodes[name]["retired"]
                    and "state of another replica" in str(report["waits"]))
    cluster.start(name)
    cluster.reports(lambda report, nodes: report["healthy"] and not nodes[name]["retired"])
    read_all(port, first + ROUNDS - 1)
    print(f"{name}: was gone while {ROUNDS * 32} MB were written, and is back", flush=True)


def last_holder_stays(cluster, port, first):
    """It is down, and the one that runs is below the floor: it is not taken out."""
    cluster.kill("replica2")
    for written in range(first, first + ROUNDS):
        write_all(port, written)
    cluster.kill("replica1")
    cluster.start("replica2")
    cluster.reports(lambda report, nodes: nodes["replica2"]["standing"] == "recovers"
                    and report.get("floor_held_by") == "replica1")
    told = cluster.cluster_command("remove", "replica1")
    assert told.returncode == 1 and "its disk may have the only copy" in told.stderr, told
    cluster.start("replica1")
    cluster.reports(lambda report, _: report["healthy"])
    read_all(port, first + ROUNDS - 1)


def main():
    port = free_port()
    with workspace() as directory:
        cluster = Cluster(sys.argv[1], directory, port)
        lose(cluster, port, "replica2", 0)
        lose(cluster, port, "replica1", ROUNDS)  # replica2 has all from it
        last_holder_stays(cluster, port, 2 * ROUNDS)


if __name__ == "__main__":
    main()
