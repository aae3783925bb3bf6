#!/usr/bin/env python3
"""A restored cluster has the feature level and the service versions of its backup, whichever
release restores it. The program (two_releases.cc) has a service that is stored as one unit.

usage: backup_versions.py TWO_RELEASES disk|memory
"""

import os
import re
import shutil
import sys
from contextlib import contextmanager
from pathlib import Path

from harness.nodes import perform
from harness.redis_clients import expect, require_clients
from harness.waiting import eventually
from upgrade import UPGRADE, WAIT, Releases

SERVERS = (1, 2, 3)


@contextmanager
def new_release():
    os.environ["NEXT_RELEASE"] = "1"
    yield
    del os.environ["NEXT_RELEASE"]


def count(cluster):
    """Lets a native client count for a moment, and returns its sums."""
    cluster.start_native()
    eventually("two sums", lambda: cluster.log("native").read_text().count("\n") >= 2)
    cluster.native.stdin.close()
    expect(cluster.native.wait(timeout=60), 0)
    return cluster.all_sums()[0]


def back_up_and_discard(cluster):
    """Returns the command that restores server1."""
    cluster.counted = count(cluster)[-1]
    shutil.rmtree(cluster.directory / "backup", ignore_errors=True)
    cluster.told("annulus backup --config cluster.toml --to backup")
    cluster.kill(*cluster.running)
    for number in SERVERS:
        shutil.rmtree(cluster.data(number), ignore_errors=True)
    new_id = re.search(r"id = 0x\w+", cluster.told("annulus backup verify backup"))[0]
    cluster.file.write_text(
        re.sub(r"id = \w+", new_id, cluster.file.read_text(), count=1))
    verb = "restore --from" if cluster.disk else "node --restore"
    return f"annulus {verb} backup --config cluster.toml --name server1"


def restore_with_the_new_release(cluster, command):
    with new_release():
        cluster.type(command, *SERVERS)
        for number in SERVERS if cluster.disk else ():
            cluster.start(f"server{number}")
    cluster.type(WAIT)


def the_old_level_is_kept(cluster):
    """The new release goes on at the old level, until it is upgraded."""
    for number in SERVERS:
        cluster.start_release("old", number, " --bootstrap")
    cluster.type(WAIT)
    expect(cluster.clients[1].cli("INCR", "n"), "1")
    restore_with_the_new_release(cluster, back_up_and_discard(cluster))
    expect(cluster.clients[1].cli("INCR", "n"), "2")
    expect(count(cluster)[0], cluster.counted + 1)
    expect(cluster.told(UPGRADE), "the cluster is now at feature level 9, counter version 2\n")
    expect(cluster.clients[1].cli("INCR", "n"), "4")


def the_new_level_is_kept(cluster):
    """The old release refuses such a backup. A restarted server finds the level again."""
    command = back_up_and_discard(cluster)
    assert "uses feature level 9" in cluster.told(command, 1)
    restore_with_the_new_release(cluster, command)
    expect(cluster.told(UPGRADE),
           "the cluster is already at feature level 9, counter version 2\n")
    cluster.kill("server2")
    cluster.start_release("new", 2)
    cluster.type(WAIT)
    expect(cluster.clients[2].cli("INCR", "n"), "6")
    expect(count(cluster)[0], cluster.counted + 2)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(Releases(str(Path(sys.argv[1]).resolve()), sys.argv[2]),
                     the_old_level_is_kept, the_new_level_is_kept))
