#!/usr/bin/env python3
"""An acceptor's log on a file system that misbehaves or is restored from a snapshot. Most scenarios
have only one acceptor, so no other can make up for it. The test needs root.

usage: file_systems.py ANNULUS btrfs
       file_systems.py ANNULUS fuse FAULTY_FILE
"""

import random
import shutil
import sys
from pathlib import Path

from harness.config import WITHOUT_PROXY
from harness.faulty_file import FaultyFile, skip, use_private_mounts
from harness.nodes import ConfiguredNodes, perform, wait_for_files
from harness.process import run
from harness.redis_clients import expect
from harness.redis_nodes import Client

NODES = ("acceptor1", "replica1", "proxy1")
VALUES = {f"k{i}": random.Random(i).randbytes(500 * i).hex() for i in range(100)}


class OneServer(ConfiguredNodes):
    def __init__(self, annulus):
        super().__init__(annulus, NODES, log_mb=64, durability="disk", process={"idle": "sleep"})
        self.config.add_server("server1", NODES)
        self.configure_all()
        self.log_file = self.directory / "acceptor1/acceptor.log"

    def path(self, name):
        return self.file

    def connect(self, *words):
        """Starts the server."""
        self.start("server1", *words)
        self.wait_until_ready("server1")
        return Client(self.port, timeout=60)


def write_values(client):
    commands = [("SET", *pair) for pair in VALUES.items()]
    expect([client(*words) for words in commands[::2]] + client.pipeline(commands[1::2]),
           ["OK"] * len(commands))


def transient_errors_are_repeated(cluster):
    """Every write succeeds, even if it is cut short, and is read back after a crash."""
    with cluster.connect("--bootstrap"):
        cluster.kill("server1")
    wait_for_files(cluster.directory, NODES)
    with FaultyFile(sys.argv[3], cluster.log_file) as log:
        log.make_flaky()
        with cluster.connect() as client:
            write_values(client)
            threads = Path(f"/proc/{cluster.running['server1'].pid}/task").glob("*/comm")
            assert "disk-io\n" in {each.read_text() for each in threads}, "FUSE needs the threads"
        cluster.kill("server1")
        shutil.rmtree(cluster.directory / "replica1")
        with cluster.connect() as client:
            assert all(client("GET", key) == value for key, value in VALUES.items())
        cluster.kill("server1")
        expect(log.transient_error_kinds(), 6)


def slow_disk_is_named(cluster):
    """The status names it for as long as it is slow."""
    with FaultyFile(sys.argv[3], cluster.log_file) as log, cluster.connect():
        log.delay_syncs(0.15)
        cluster.status_says("acceptor1: the acceptor's disk is slow", "writes take ")
        assert not cluster.healthy()
        log.delay_syncs(0)
        cluster.wait_until_healthy()
        cluster.kill("server1")


def btrfs_fills_up(cluster):
    """A new log needs no further space. An acceptor warns of a log that would."""
    if not shutil.which("mkfs.btrfs") or "btrfs" not in Path("/proc/filesystems").read_text():
        skip("this needs btrfs-progs, and a kernel with btrfs")
    image, disk = cluster.directory / "image", cluster.log_file.parent
    disk.mkdir()
    run("truncate", "-s", "300M", image)
    run("mkfs.btrfs", "-q", image)
    run("mount", "-o", "loop", image, disk)
    try:
        run("chattr", "+c", disk)
        with cluster.connect("--bootstrap") as client:
            run("dd", "if=/dev/urandom", f"of={disk}/filler", "bs=1M", code=1)
            run("sync", "-f", disk)
            write_values(client)
        assert "copy-on-write" not in cluster.said("server1")
        cluster.stop()
        (disk / "filler").unlink()
        run("sync", "-f", disk)
        run("cp", "--reflink=never", cluster.log_file, disk / "copy")
        (disk / "copy").rename(cluster.log_file)
        with cluster.connect():
            cluster.said("server1", "acceptor.log: is copy-on-write")
    finally:
        run("umount", "--lazy", disk)


def snapshot_is_a_copy(cluster):
    """A snapshot keeps the log's inode and time of birth, and still waits for all acceptors."""
    image, pool = cluster.directory / "image", cluster.directory / "pool"
    pool.mkdir()
    run("truncate", "-s", "300M", image)
    run("mkfs.btrfs", "-q", image)
    run("mount", "-o", "loop", image, pool)
    try:
        run("btrfs", "subvolume", "create", pool / "live")
        (cluster.directory / "acceptor1").symlink_to(pool / "live")
        cluster.bootstrap()
        cluster.wait_until_healthy()
        cluster.stop()
        run("btrfs", "subvolume", "snapshot", pool / "live", pool / "snapshot")
        (pool / "live").rename(pool / "original")
        (pool / "snapshot").rename(pool / "live")
        cluster.restart("acceptor1", "acceptor2")
        cluster.said("acceptor1", "has a copied log")
        cluster.restart(*(name for name in WITHOUT_PROXY if name not in cluster.running))
        cluster.wait_until_healthy()
    finally:
        run("umount", "--lazy", pool)


if __name__ == "__main__":
    use_private_mounts()
    SCENARIOS = {"fuse": [transient_errors_are_repeated, slow_disk_is_named],
                 "btrfs": [btrfs_fills_up]}
    perform(OneServer(sys.argv[1]), *SCENARIOS[sys.argv[2]])
    if sys.argv[2] == "btrfs":
        perform(ConfiguredNodes(sys.argv[1], log_mb=16, durability="disk",
                                process={"idle": "sleep"}), snapshot_is_a_copy)
