#!/usr/bin/env python3
"""A cluster from `annulus init` is divided and repaired by the names of its servers.

usage: divided_servers.py ANNULUS
"""

import sys

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.process import Process

SERVERS = ["server1", "server2", "server3"]


def partitions_move_to_servers(cluster):
    """The file names no replica."""
    cluster.run("init", *["127.0.0.1"] * 3, "--dir", cluster.directory, "--data-dir", "data",
                "--log-mb", 16, "--port", free_port(), "--redis-port", free_port(),
                "--sentinel-port", free_port(), "--metrics-port", free_port())
    cluster.file.write_text(
        cluster.file.read_text().replace("[cluster]\n", "[cluster]\npartitions = 2\n").replace(
            "[process]\n", f'[process]\nidle = "sleep"\nruntime = "{cluster.directory}"\n'))
    for server in SERVERS:
        cluster.start(server, "--auto")
    cluster.wait_until_ready(*SERVERS)
    cluster.run("cluster", "move", 1, "--to", "server2,server3", "--config", cluster.file)
    assert cluster.report()["partitions"] == {"0": ["replica1"], "1": ["replica2", "replica3"]}


def replacement_takes_the_same_partitions(cluster):
    """Its table names none."""
    cluster.kill("server3")
    replacing = Process([cluster.annulus, "cluster", "replace", "server3", "server4", "--host",
                         "127.0.0.1", "--config", cluster.file])
    replacing.said("--name server4")
    cluster.start("server4", "--auto")
    assert replacing.wait(120) == 0, replacing.output()
    cluster.wait_until_ready("server4")
    assert cluster.report()["partitions"] == {"0": ["replica1"], "1": ["replica2", "replica4"]}


if __name__ == "__main__":
    sys.exit(perform(Nodes(sys.argv[1]), partitions_move_to_servers,
                     replacement_takes_the_same_partitions))
