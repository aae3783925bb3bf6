#!/usr/bin/env python3
"""Checkpoints that an earlier release wrote one key class at a time are imported whole.

usage: released_checkpoints.py ANNULUS

released/checkpoint_3_partitions_N.tar.xz is the directory of `annulus dev --durability disk
--partitions N` of commit 06c1935, after kill -9. While its checkpoints of format 3 were written,
clients ran INCR, APPEND, MSET, DEL, RENAME, transactions, B-tree commands, and writes with a TTL.
expected.json in it has what that release answers when it is started on a copy.
"""

import json
import os
import subprocess
import sys

from checkpoints import inspect
from harness import ROOT
from harness.dev import Dev
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.servers import Connection, encode
from harness.telemetry import expect_equal_replicas
from harness.waiting import eventually
from lost_files import write_megabytes

RELEASED = ROOT / "tests/cluster/released"


def bulk(text):
    return b"$%d\r\n%s\r\n" % (len(text), text.encode())


def expect_data(dev, expected):
    with Connection(dev.port, timeout=60) as client:
        client.send(b"".join(encode("GET", key) + encode("PEXPIRETIME", key)
                             for key in expected["strings"]))
        for key, (value, expiry) in expected["strings"].items():
            expect((key, client.reply(), client.reply()), (key, bulk(value), b":%d\r\n" % expiry))
    expect(dev.cli("DBSIZE"), str(len(expected["strings"])))
    expect(dev.cli("BT.RANGE", "0", "1000000000").split("\n"), expected["tree"])


def newest(annulus, replica):
    return inspect(annulus, replica)[1]["checkpoints"][0]


def check(annulus, directory, partitions):
    sample = RELEASED / f"checkpoint_3_partitions_{partitions}.tar.xz"
    subprocess.run(["tar", "-xf", sample, "-C", directory], check=True)
    expected = json.loads((directory / "expected.json").read_text())
    replicas = sorted(directory.glob("replica?"))
    old = [newest(annulus, replica) for replica in replicas]
    assert all(each["answered"] > each["instance"] for each in old), old
    assert old[0]["instance"] != old[1]["instance"], old

    def start():
        return Dev(annulus, "--durability", "disk", "--runtime", directory, "--log-mb", "16",
                   "--memory-mb", "64", "--partitions", partitions,
                   directory=directory).wait_until_ready()

    dev = start()
    expect_data(dev, expected)
    expect_equal_replicas(annulus, directory)
    assert all((replica / "replica.order").exists() for replica in replicas)
    write_megabytes(dev.port, 20)
    expect(dev.cli("DEL", *(f"key{key}" for key in range(32))), "32")
    eventually("all replicas have new checkpoints",
               lambda: all(newest(annulus, replica)["format"] == 5 for replica in replicas))
    expect(dev.interrupt(), 0)
    dev = start()
    expect_data(dev, expected)
    expect_equal_replicas(annulus, directory)
    assert not any((replica / "replica.order").exists() for replica in replicas)
    expect(dev.interrupt(), 0)


def main():
    annulus = os.path.abspath(sys.argv[1])
    require_clients()
    for partitions in (1, 2):
        with workspace() as directory:
            check(annulus, directory, partitions)


if __name__ == "__main__":
    main()
