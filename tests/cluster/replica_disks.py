#!/usr/bin/env python3
"""Disks of replicas take nothing more, are damaged, and are lost: the status, the replicas' logs
and `inspect checkpoint` say what is the matter, and what they advise mends it.

usage: replica_disks.py ANNULUS
"""

import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from checkpoints import inspect, read_all, write_all
from processes import free_port
from replica_gone import Cluster
from waiting import eventually

REPLICAS = ("replica1", "replica2")
BLOCK = 4_096
HEADS = (0, 8 * BLOCK)


def number(path, at, size=8):
    with open(path, "rb") as file:
        return int.from_bytes(os.pread(file.fileno(), size, at), "little")


def flip(path, at):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([number(path, at, 1) ^ 1]), at)


def newest_head(path):
    """Places are those of CheckpointHead, in recovery/store/checkpoint_format.h."""
    return max(HEADS, key=lambda at: number(path, at + 32))


def middle_segment(path):
    """Where it begins. Most segments are those of the key-value store."""
    head = newest_head(path)
    entry = number(path, head + 64) * BLOCK + number(path, head + 28, 4) // 2 * 32
    return number(path, entry) * BLOCK


def limit_files(cluster, name, most):
    """As a full disk does, and without the right to mount one."""
    _, hard = resource.prlimit(cluster.pids[name], resource.RLIMIT_FSIZE)
    resource.prlimit(cluster.pids[name], resource.RLIMIT_FSIZE, (most or hard, hard))


def waits_for(cluster, words):
    cluster.reports(lambda report, _: not report["healthy"] and words in str(report["waits"]))


def has_said(cluster, name, words, start="again"):
    log = Path(cluster.directory, f"{name}.{start}")
    eventually(f"{name} says '{words}'", lambda: words in log.read_text(encoding="utf-8"))


def disk_takes_nothing(cluster, port):
    limit_files(cluster, "replica1", BLOCK)
    for written in range(3):
        write_all(port, written)
    waits_for(cluster, "replica1: the replica cannot write its checkpoint")
    cluster.reports(lambda report, _: report["floor"] > 1)
    has_said(cluster, "acceptor1", "kept from instance 1 on, for replica1", "log")
    has_said(cluster, "replica2", "has a checkpoint of", "log")
    told = subprocess.run([cluster.annulus, "cluster", "remove", "replica2", "--config",
                           f"{cluster.directory}/cluster.toml"], capture_output=True, text=True,
                          timeout=60, check=False)
    assert told.returncode == 1 and "can write the state to a disk" in told.stderr, told
    limit_files(cluster, "replica1", None)
    cluster.reports(lambda report, nodes: report["healthy"] and not nodes["replica1"]["retired"])


def fetched_and_not_written(cluster, port):
    """It answers all the same, and is not taken for one that gets nothing."""
    cluster.kill("replica1")
    shutil.rmtree(Path(cluster.directory, "replica1"))
    cluster.kill("replica2")  # so that nothing is fetched before the limit holds
    cluster.start("replica1")
    has_said(cluster, "replica1", "telemetry")  # its files are made
    limit_files(cluster, "replica1", BLOCK)
    cluster.start("replica2")
    cluster.reports(lambda report, nodes: nodes["replica1"]["standing"] == "executes"
                    and "replica1 has its state in memory only" in str(report["waits"]))
    limit_files(cluster, "replica1", None)
    cluster.reports(lambda report, _: report["healthy"])
    read_all(port, 2)


def all_disks_lost(cluster, port):
    """One of them is found again."""
    directory = Path(cluster.directory)
    for name in REPLICAS:
        cluster.kill(name)
        (directory / name).rename(directory / f"{name}.lost")
    for name in REPLICAS:
        cluster.start(name)
    waits_for(cluster, "no replica has a checkpoint that the logs continue from")
    has_said(cluster, "replica1", "no replica provides it")
    cluster.kill("replica2")
    shutil.rmtree(directory / "replica2")
    (directory / "replica2.lost").rename(directory / "replica2")
    cluster.start("replica2")
    cluster.reports(lambda report, _: report["healthy"])
    assert inspect(cluster.annulus, directory / "replica1")[0] == 0, "healthy, and in memory only"
    read_all(port, 2)


def rot_is_written_over(cluster, port):
    """Though the segment is as it was, and nothing is written that would fill the logs."""
    path = f"{cluster.directory}/replica1/replica.state"
    cluster.kill("replica1")
    flip(path, middle_segment(path) + 100)
    cluster.start("replica1")
    has_said(cluster, "replica1", "is damaged; the replica looks for an older checkpoint")
    eventually("a whole checkpoint",
               lambda: inspect(cluster.annulus, path)[1]["checkpoints"][0]["state"] == "whole")
    cluster.reports(lambda report, _: report["healthy"])
    cluster.kill("replica2")
    read_all(port, 2)


def damage_is_told_apart(annulus, path):
    def says(*words):
        told = subprocess.run([annulus, "inspect", "checkpoint", path], text=True, timeout=60,
                              capture_output=True, check=False)
        assert all(each in told.stdout + told.stderr for each in words), (words, told)

    head, segment = newest_head(path), middle_segment(path)
    says("usable: ")
    flip(path, segment + 100)
    says("segments damaged", f"at byte {segment},", "it has changed since it was written")
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes(BLOCK), segment)
    says("segments damaged", f"at byte {segment},", "its slot is stale")
    flip(path, head + 100)
    says("head damaged", "may be the older" if inspect(annulus, path)[0] == 0 else "NOT USABLE")
    flip(path, head + 100)
    os.truncate(path, 20 * BLOCK)
    says("cut short", "NOT USABLE", "restore a backup")
    os.truncate(path, BLOCK)
    says("too short to be a checkpoint")
    os.unlink(path)
    says("give the 'directory' of a replica")


def main():
    annulus, port = sys.argv[1], free_port()
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(annulus, directory, port)
        try:
            disk_takes_nothing(cluster, port)
            fetched_and_not_written(cluster, port)
            all_disks_lost(cluster, port)
            rot_is_written_over(cluster, port)
        finally:
            cluster.stop()
        damage_is_told_apart(annulus, f"{directory}/replica2/replica.state")


if __name__ == "__main__":
    main()
