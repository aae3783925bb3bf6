#!/usr/bin/env python3
"""A continuous backup of a cluster from `annulus init` follows a split and a change of settings.

usage: continuous_backup_split.py ANNULUS
"""

import sys

from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.waiting import eventually


def expect_recorded(cluster, word):
    """The keys fall into both groups."""
    client, backup = cluster.connect(), cluster.directory / "backup"
    values = [f"<{word} {number}>" for number in range(20)]
    for number, value in enumerate(values):
        client.set(f"key{number}", value)

    def has_all():
        try:
            log = b"".join(path.read_bytes() for path in backup.glob("log/*"))
        except FileNotFoundError:
            return False
        return all(value.encode() in log for value in values)
    eventually("the log has every write", has_all)
    return cluster.run("backup", "verify", backup)


def follows_a_split(cluster):
    """The log has no gap, and has the writes of both groups."""
    cluster.init(*hosts(1), "--log-mb", 16, "--memory-mb", 64)
    cluster.start_servers(1)
    cluster.launch("recorder", [cluster.annulus, "backup", "--config", cluster.file, "--to",
                                cluster.directory / "backup", "--continuous"])
    cluster.running["recorder"].said("is complete")
    cluster.wait_until_healthy()
    expect_recorded(cluster, "before")
    cluster.grow("split", *hosts(2), "--force")
    assert "has a gap" not in expect_recorded(cluster, "after")


def follows_new_settings(cluster):
    """It takes a full backup of both groups with a new `skip`."""
    cluster.kill("server1", "server2")
    cluster.file.write_text(cluster.file.read_text().replace('"kv"\n', '"kv"\nskip = ["99:17"]\n'))
    cluster.start_servers(1, 2)
    cluster.running["recorder"].wait_for("a second one", lambda log: log.count("is complete") == 2)
    manifest = max(cluster.directory.glob("backup/full/[0-9]*/manifest")).read_text()
    assert "skip = 99:17" in manifest and manifest.count("\ngroup = ") == 2, manifest
    cluster.wait_until_healthy()
    expect_recorded(cluster, "last")


if __name__ == "__main__":
    sys.exit(perform(GroupedServers(sys.argv[1]), follows_a_split, follows_new_settings))
