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
from releases import LAST_RELEASE, released_program, require_samples
from sample_clusters import DEV_IDS

# A restored backup would not do, because empty servers never create a cluster with such an id.
SAMPLE = require_samples(*map(Path, sys.argv[2:])) / "dev-disk-c91cf31-p1.tar.xz"
OLD = released_program(LAST_RELEASE)


def volumes_get_the_sample(cluster):
    """No server starts on them yet, because any release that does would give them an identity."""
    cluster.key, cluster.value = "last", "word"  # as samples.py of the folder has written it
    config = cluster.config
    del config.nodes["replica3"]  # The sample has no replica for the third server.
    config.servers[2]["nodes"].remove("replica3")
    for name, keys in config.nodes.items():
        keys["id"] = DEV_IDS[name]
        if "directory" in keys:
            keys["directory"].parent.mkdir(exist_ok=True)
            run("tar", "-xf", SAMPLE, "-C", keys["directory"].parent, f"./{name}")
    log = cluster.run("inspect", "log", cluster.disk(1) / "acceptor1", "--json")
    config.cluster["id"] = json.loads(log)["cluster"]
    cluster.file.write_text(config.text())


def old_program_is_refused(cluster):
    """The earlier release stops too, if it returns to a cluster that was born with an identity."""
    cluster.unmount(1, 2, 3)
    shutil.copytree(cluster.volume(2) / "replica2", cluster.directory / "older-replica2")
    cluster.forget_founding()
    cluster.boot(1, 2, 3)
    cluster.write(1, "SET", cluster.key, "lost")
    cluster.wait_until_healthy()
    cluster.mount(3)
    cluster.boot(3, program=OLD)
    cluster.said("server3", OTHER_FOUNDING)
    expect(cluster.write(1, "GET", cluster.key), "lost")
    cluster.halt(3)
    cluster.mount(1, 2)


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
    sys.exit(perform(VolumeServers(sys.argv[1]), volumes_get_the_sample, old_program_is_refused,
                     other_founding_is_refused, member_misses_the_identity,
                     other_founding_is_refused))
