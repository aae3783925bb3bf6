#!/usr/bin/env python3
"""A cluster with standbys goes through every operation under load, and is then promoted.

Each operation either refuses, or leaves a second site whose rehearsal succeeds.

usage: standby_operations.py VERSIONED_EXCHANGE
"""

import os
import re
import sys
import time
from contextlib import contextmanager

from harness.grouped_servers import hosts
from harness.nodes import perform
from harness.numbered_writes import NumberedWrites
from harness.standby_sites import StandbySites
from harness.waiting import eventually

ACKNOWLEDGED = {}  # how many writes each load has made, by the prefix of its keys


@contextmanager
def load(cluster, server):
    prefix = f"load{len(ACKNOWLEDGED)}:"
    writes = NumberedWrites(cluster.log_in(server), prefix, pause=0.05)
    yield
    ACKNOWLEDGED[prefix] = writes.stop()


def expect_rehearsal(cluster):
    told = cluster.rehearse()
    assert re.search(r"Would be lost.* \d+ ms\.\nThe rehearsal took \d", told), told
    cluster.wait_until_healthy()


def expect_refusal(told, *reasons):
    for text in "could not take over", "--ignore-standbys", *reasons:
        assert text in told, told


def restart(cluster, *numbers):
    for number in numbers:
        assert cluster.running.pop(f"server{number}").stop() == 0
        cluster.start_servers(number)
        cluster.command("wait")


def a_split_needs_another_standby(cluster):
    """The only standby would drop half of the keys."""
    cluster.found(1, 2, 3)
    cluster.list_standby(1)
    cluster.start_standby(1)
    with load(cluster, 1):
        expect_rehearsal(cluster)
        before = cluster.file.read_text()
        expect_refusal(cluster.command("split", *hosts(4, 5), code=1), "standby_partition = 8")
        expect_refusal(cluster.command("move", "12-15", "--to", "server3", code=1), "partition 12")
        assert "warning: the second site" in cluster.command(
            "split", *hosts(4, 5), "--dry-run", "--ignore-standbys")
        assert cluster.file.read_text() == before
        cluster.list_standby(2, partition=8)
        cluster.start_standby(2)
        cluster.grow("split", *hosts(4, 5))
        expect_rehearsal(cluster)


def an_upgrade_needs_the_new_program(cluster):
    """The standbys would stop at the new version, and at more data than their memory takes."""
    cluster.edit("memory_mb = 64", "memory_mb = 96")
    expect_refusal(cluster.run("config", "check", cluster.file, code=1), "memory_mb = 64")
    cluster.run("config", "check", cluster.file, "--ignore-standbys")
    os.environ["RELEASE"] = "2"  # for all processes that start from now on
    with load(cluster, 4):
        restart(cluster, 1, 2, 3)
    with load(cluster, 1):
        restart(cluster, 4, 5)
        eventually("the limit has risen", lambda: "whose limit is 96 MiB" in cluster.check()[1])
        assert cluster.check()[0] == 6
        assert "memory_mb = 64" in cluster.rehearse(code=1)
        cluster.copy_to_second_site()
        cluster.start_standby(1)
        cluster.start_standby(2, env={**os.environ, "RELEASE": "1"})
        cluster.run("config", "check", cluster.file)
        assert "waits for standby2-replica" in cluster.status()
        expect_refusal(cluster.command("upgrade", code=1), "standby2", "exchange version 2")
        cluster.start_standby(2)
        assert "is now at" in cluster.command("upgrade")
        expect_rehearsal(cluster)


def a_rotation_needs_each_step_copied(cluster):
    """A standby that is two steps behind would be cut off."""
    secret = cluster.directory / "cluster.key"
    with load(cluster, 1):
        for step in "add", "switch", "drop":
            rotate = ["keygen", "--rotate", step, secret, "--config", cluster.file]
            if step != "add":
                before = secret.read_text()
                expect_refusal(cluster.run(*rotate, code=1), "standby1", "missed a step")
                assert secret.read_text() == before
                cluster.copy_to_second_site("cluster.key")
            cluster.run(*rotate)
            for name in (name for name in cluster.running if name.startswith("server")):
                cluster.said(name, "reloaded; " + keys_in(secret))
        cluster.copy_to_second_site("cluster.key")
        expect_rehearsal(cluster)


def keys_in(secret):
    keys = re.findall(r"(?m)^(\w+) \w+  # (key \w+)", secret.read_text())
    return ", ".join(" ".join(key) for key in keys) + "\n"


def a_server_is_replaced(cluster):
    """The second site keeps its file, which lacks the new server."""
    with load(cluster, 1):
        replacement = cluster.begin("replace", "server3", "server6", "--host", *hosts(6))
        assert replacement.wait(120) == 0, replacement.output()
        cluster.kill("server3")
        expect_rehearsal(cluster)


def three_servers_take_over(cluster):
    """They have all writes of the earlier steps, and a prefix of the last ones."""
    cluster.list_standby(3)
    cluster.start_standby(3)
    writes = NumberedWrites(cluster.log_in(1))
    eventually("the load runs", lambda: len(writes.acknowledged_at) > 500)
    killed_at = time.time()
    cluster.kill_first_site()
    report = cluster.promote()
    cluster.start_promoted(1, 2, 3)
    assert "3 of 3 acceptors and 3 of 3 replicas" in cluster.command("wait")
    with cluster.log_in(13) as client:
        writes.expect_prefix(client, killed_at, report)
        for prefix, count in ACKNOWLEDGED.items():
            for first in range(0, count, 500):
                keys = [f"{prefix}{number}" for number in range(first, min(first + 500, count))]
                assert client.call("EXISTS", *keys) == b":%d\r\n" % len(keys), prefix


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(perform(StandbySites(sys.argv[1]), a_split_needs_another_standby,
                     an_upgrade_needs_the_new_program, a_rotation_needs_each_step_copied,
                     a_server_is_replaced, three_servers_take_over))
