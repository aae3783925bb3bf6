#!/usr/bin/env python3
"""Disks of replicas take nothing more, are damaged, and are lost: the status, the replicas' logs
and `inspect checkpoint` say what is the matter, and what they advise mends it.

usage: replica_disks.py ANNULUS
"""

import json
import os
import resource
import shutil
import subprocess
import sys
from pathlib import Path

from checkpoints import inspect, kill_and_read, read_all, start, write_all
from harness.config import REPLICAS
from harness.ports import free_port
from harness.process import workspace
from harness.state_file import (BLOCK, HEADS, extents_by_unit, flip, middle_segment, newest_head,
                                number)
from harness.waiting import eventually
from replica_gone import Cluster


def limit_files(cluster, name, most):
    """As a full disk does, and without the right to mount one."""
    _, hard = resource.prlimit(cluster.pid(name), resource.RLIMIT_FSIZE)
    resource.prlimit(cluster.pid(name), resource.RLIMIT_FSIZE, (most or hard, hard))


def waits_for(cluster, words):
    cluster.reports(lambda report, _: not report["healthy"] and words in str(report["waits"]))


def disk_takes_nothing(cluster, port):
    limit_files(cluster, "replica1", BLOCK)
    for written in range(3):
        write_all(port, written)
    waits_for(cluster, "replica1: the replica cannot write its checkpoint")
    cluster.reports(lambda report, _: report["floor"] > 1)
    cluster.said("acceptor1", "kept from instance 1 on, for replica1", seconds=60)
    cluster.said("replica2", "has a checkpoint of", seconds=60)
    told = cluster.cluster_command("remove", "replica2")
    assert told.returncode == 1 and "can write the state to a disk" in told.stderr, told
    limit_files(cluster, "replica1", None)
    cluster.reports(lambda report, nodes: report["healthy"] and not nodes["replica1"]["retired"])


def fetched_and_not_written(cluster, port):
    """It answers all the same, and is not taken for one that gets nothing."""
    cluster.kill("replica1")
    shutil.rmtree(Path(cluster.directory, "replica1"))
    cluster.kill("replica2")  # so that nothing is fetched before the limit holds
    cluster.start("replica1")
    cluster.said("replica1", "telemetry", seconds=60)  # its files are made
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
    cluster.said("replica1", "no replica provides it", seconds=60)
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
    cluster.said("replica1", "the replica loads it from elsewhere", seconds=60)
    eventually("a whole checkpoint",
               lambda: inspect(cluster.annulus, path)[1]["checkpoints"][0]["state"] == "whole")
    cluster.reports(lambda report, _: report["healthy"])
    cluster.kill("replica2")
    read_all(port, 2)
    cluster.start("replica2")
    cluster.reports(lambda report, _: report["healthy"])


def rot_on_every_disk(cluster, port):
    """No replica has an intact checkpoint, but each key class is intact on one of them."""
    paths = [f"{cluster.directory}/{name}/replica.state" for name in REPLICAS]
    for name in REPLICAS:
        cluster.kill(name)
    for which, path in enumerate(paths):
        units = extents_by_unit(path)
        for unit in [unit for unit in sorted(units) if unit % 2 == which][1::16]:
            extent = units[unit][unit // 2 % len(units[unit])]
            flip(path, extent.offset + 8 + extent.bytes // 2)
        assert inspect(cluster.annulus, path)[1]["checkpoints"][0]["damaged_segments"] > 1
    for name in REPLICAS:
        cluster.start(name)
    for name, path in zip(REPLICAS, paths):
        cluster.said(name, "the replica loads it from elsewhere", seconds=60)
        eventually(f"a whole checkpoint of {name}",
                   lambda: inspect(cluster.annulus, path)[1]["checkpoints"][0]["state"] == "whole")
    for name in REPLICAS:
        cluster.reports(lambda report, _: report["healthy"])
        cluster.kill(name)
        read_all(port, 2)
        cluster.start(name)
    cluster.reports(lambda report, _: report["healthy"])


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


def lone_replica_goes_back(annulus, port):
    """Its newest cut is damaged, and the logs have been trimmed, but not that far."""
    with workspace() as directory:
        def start_alone():
            return start(annulus, directory, port, "--replicas", "1", log_mb=576)

        dev, path = start_alone(), f"{directory}/replica1/replica.state"
        # Cuts follow 64 and 128 MiB. Between them the log is a fifth full, and is trimmed.
        for written in range(5):
            write_all(port, written)
        eventually("the second checkpoint is written", lambda: all(
            number(path, head + 40) != 0 for head in HEADS))
        dev.kill_all()
        log = subprocess.run([annulus, "inspect", "log", f"{directory}/acceptor1", "--json"],
                             capture_output=True, timeout=60, check=True)
        assert json.loads(log.stdout)["trimmed_below"] > 1
        newest = max((extent for unit in extents_by_unit(path).values() for extent in unit),
                     key=lambda extent: (extent.cut, extent.bytes))
        flip(path, newest.offset + 8 + newest.bytes // 2)
        dev = start_alone()
        read_all(port, 4)
        assert "is damaged" in kill_and_read(dev)
        assert inspect(annulus, path)[1]["checkpoints"][0]["state"] == "whole"


def main():
    annulus, port = sys.argv[1], free_port()
    lone_replica_goes_back(annulus, port)
    with workspace() as directory:
        cluster = Cluster(annulus, directory, port)
        disk_takes_nothing(cluster, port)
        fetched_and_not_written(cluster, port)
        all_disks_lost(cluster, port)
        rot_is_written_over(cluster, port)
        rot_on_every_disk(cluster, port)
        cluster.stop()
        cluster.dev.stop()
        damage_is_told_apart(annulus, f"{directory}/replica2/replica.state")


if __name__ == "__main__":
    main()
