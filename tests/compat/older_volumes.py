#!/usr/bin/env python3
"""Volumes below feature level 5 have no identity. A cluster that was born with one must refuse
them, but their own cluster must accept them after it has got one.

usage: older_volumes.py ANNULUS [FOLDER]

FOLDER has the samples; see samples.py.
"""

import json
import shutil
import sys
from pathlib import Path

from harness.nodes import perform
from harness.process import run
from harness.redis_clients import expect
from harness.volumes import OTHER_FOUNDING, VolumeServers, other_founding_is_refused
from releases import LAST_TO_SERVE_OLDER_LEVELS, released_program, require_samples
from sample_clusters import DEV_IDS

# A restored backup would not do, because empty servers never create a cluster with such an id.
SAMPLE = require_samples(*map(Path, sys.argv[2:])) / "dev-disk-c91cf31-p1.tar.xz"
SAMPLE_LEVEL = 3
OLD = released_program(LAST_TO_SERVE_OLDER_LEVELS)


def is_served_by_old_release(cluster):
    """The volumes get the files of a sample, which has no replica for the third server."""
    config = cluster.config
    del config.nodes["replica3"]
    config.servers[2]["nodes"].remove("replica3")
    for name, keys in config.nodes.items():
        keys["id"] = DEV_IDS[name]
        if "directory" in keys:
            keys["directory"].parent.mkdir(exist_ok=True)
            run("tar", "-xf", SAMPLE, "-C", keys["directory"].parent, f"./{name}")
    log = cluster.run("inspect", "log", cluster.disk(1) / "acceptor1", "--json")
    config.cluster["id"] = json.loads(log)["cluster"]
    cluster.file.write_text(config.text())
    cluster.boot(1, 2, 3, program=OLD)
    cluster.write(1, "SET", "order", "paid")
    cluster.wait_until_healthy()
    expect(cluster.report()["members"]["feature_level"], SAMPLE_LEVEL)


def old_program_is_refused(cluster):
    """The earlier release stops too, if it returns to a cluster that was born with an identity."""
    cluster.unmount(1, 2, 3)
    shutil.copytree(cluster.volume(2) / "replica2", cluster.directory / "older-replica2")
    cluster.forget_founding()
    cluster.boot(1, 2, 3)
    cluster.write(1, "SET", "order", "lost")
    cluster.wait_until_healthy()
    cluster.mount(3)
    cluster.boot(3, program=OLD)
    cluster.said("server3", OTHER_FOUNDING)
    expect(cluster.write(1, "GET", "order"), "lost")
    cluster.halt(3)
    cluster.mount(1, 2)
    cluster.boot(1, 2, 3, program=OLD)
    cluster.has_its_data()


def member_misses_the_identity(cluster):
    """A server whose data is from before the raise of the level remains a member."""
    cluster.run("cluster", "upgrade", "--config", cluster.file)
    cluster.write(1, "SET", "probe", "1")
    cluster.halt(2)
    shutil.rmtree(cluster.disk(2) / "replica2")
    (cluster.directory / "older-replica2").rename(cluster.disk(2) / "replica2")
    cluster.boot(2)
    cluster.has_its_data()
    expect(cluster.write(2, "GET", "probe"), "1")
    assert OTHER_FOUNDING not in cluster.log("server2").read_text()


if __name__ == "__main__":
    sys.exit(perform(VolumeServers(sys.argv[1]), is_served_by_old_release, old_program_is_refused,
                     other_founding_is_refused, member_misses_the_identity,
                     other_founding_is_refused))
