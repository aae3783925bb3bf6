#!/usr/bin/env python3
"""The status names a disk that hangs, and does not blame the log. The test needs root.

usage: hung_disks.py ANNULUS FAULTY_FILE
"""

import sys
from contextlib import contextmanager

from harness.faulty_file import FaultyFile, use_private_mounts
from harness.nodes import ConfiguredNodes, perform, wait_for_files
from harness.servers import Connection, encode
from harness.waiting import eventually

NODES = ("acceptor1", "replica1", "proxy1")


@contextmanager
def hung_disk(cluster, name):
    """Restarts a node on a disk whose syncs do not return during the block."""
    cluster.kill(name)
    wait_for_files(cluster.directory, [name])
    data_file = max((cluster.directory / name).iterdir(), key=lambda path: path.stat().st_size)
    with FaultyFile(sys.argv[2], data_file) as disk:
        cluster.start(name)
        cluster.wait_until_healthy()
        disk.delay_syncs(3_600)
        try:
            yield
        finally:
            disk.delay_syncs(0)
        cluster.wait_until_healthy()
        cluster.kill(name)
    wait_for_files(cluster.directory, [name])
    cluster.start(name)


def write_until_refused(cluster):
    with Connection(cluster.port) as client:
        def is_refused():
            client.send(encode("SET", "k", b"v" * 30_000) * 20)
            return {client.reply() for _ in range(20)} != {b"+OK\r\n"}
        eventually("a write fails", is_refused, seconds=120)


def starts(cluster):
    """The cluster becomes healthy."""
    cluster.bootstrap()
    cluster.wait_until_healthy()


def replica_disk_hangs(cluster):
    """The log fills up behind it, but the disk is the cause."""
    with hung_disk(cluster, "replica1"):
        write_until_refused(cluster)
        cluster.status_says("does not serve: the disk of replica1 hangs",
                            "replica1: the node's disk hangs")


def acceptor_disk_hangs(cluster):
    """Nothing says that its log is full."""
    with hung_disk(cluster, "acceptor1"):
        write_until_refused(cluster)
        cluster.status_says("does not serve: the disk of acceptor1 hangs",
                            "acceptor1: the acceptor's disk hangs")
        report = cluster.report()
        assert not report["logs_full"] and "full" not in str(report["waits"]), report
        assert "full" not in cluster.said("acceptor1", "disk hangs")


if __name__ == "__main__":
    use_private_mounts()
    CLUSTER = ConfiguredNodes(sys.argv[1], NODES, log_mb=16, durability="disk",
                              process={"idle": "sleep"})
    sys.exit(perform(CLUSTER, starts, replica_disk_hangs, acceptor_disk_hangs))
