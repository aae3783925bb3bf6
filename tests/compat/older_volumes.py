#!/usr/bin/env python3
"""Volumes of release 0.5 have no identity. A cluster that was born with one must refuse them, but
their own cluster must accept them after it has got one. OLD is that release's program.

usage: older_volumes.py ANNULUS [OLD]
"""

import shutil
import sys

from harness.nodes import perform
from harness.redis_clients import expect
from harness.volumes import OTHER_FOUNDING, VolumeServers, other_founding_is_refused
from releases import released_program

OLD = sys.argv[2] if len(sys.argv) > 2 else released_program("1d09a289")


def is_created_by_old_release(cluster):
    """The earlier release writes the volumes."""
    cluster.create(program=OLD)


def old_program_is_refused(cluster):
    """The earlier release stops too, if it returns to a cluster that was born with an identity."""
    cluster.unmount(1, 2, 3)
    cluster.forget_founding()
    cluster.boot(1, 2, 3)
    cluster.write(1, "SET", "order", "lost")
    cluster.wait_until_healthy()
    cluster.mount(3)
    cluster.boot(3, program=OLD)
    cluster.said("server3", "acceptor3: has stopped")
    cluster.said("server1", "holds the data of another founding")
    cluster.halt(3)
    cluster.mount(1, 2)
    cluster.boot(1, 2, 3, program=OLD)
    cluster.has_its_data()


def member_misses_the_identity(cluster):
    """A server whose data is from before the upgrade remains a member."""
    cluster.halt(3)
    shutil.copytree(cluster.disk(3) / "replica3", cluster.directory / "older-replica3")
    cluster.boot(3)
    cluster.wait_until_healthy()
    cluster.run("cluster", "upgrade", "--config", cluster.file)
    cluster.write(1, "SET", "probe", "1")
    cluster.halt(3)
    shutil.rmtree(cluster.disk(3) / "replica3")
    (cluster.directory / "older-replica3").rename(cluster.disk(3) / "replica3")
    cluster.boot(3)
    cluster.has_its_data()
    expect(cluster.write(3, "GET", "probe"), "1")
    assert OTHER_FOUNDING not in cluster.log("server3").read_text()


if __name__ == "__main__":
    sys.exit(perform(VolumeServers(sys.argv[1]), is_created_by_old_release, old_program_is_refused,
                     other_founding_is_refused, member_misses_the_identity,
                     other_founding_is_refused))
