#!/usr/bin/env python3
"""Standbys follow their groups through a split and a merge, and are promoted at one instance.

usage: standby_groups.py ANNULUS
"""

import sys
import time

from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.numbered_writes import NumberedWrites
from harness.servers import Connection
from harness.telemetry import ask
from harness.two_sites import await_standby
from harness.waiting import eventually

STANDBYS = {"standby1": 0, "standby2": 15}  # by the partition that each one follows


def connect(cluster, number):
    connection = Connection(cluster.port, host=hosts(number)[0])
    password = (cluster.directory / "redis-password").read_text().strip()
    assert connection.call("AUTH", password) == b"+OK\r\n"
    return connection


def expect_partitions(cluster, *masks):
    def held():
        return tuple(ask(cluster.directory, f"{name}-replica", "/status").get("partitions")
                     for name in STANDBYS)
    eventually(f"the standbys hold {masks}", lambda: held() == masks)
    for name in STANDBYS:
        await_standby(cluster.directory, name)


def follow_a_split(cluster):
    """Both hold everything at first, and each keeps the half with its partition."""
    cluster.init(*hosts(1, 2, 3), "--log-mb", 32, "--memory-mb", 64)
    with cluster.file.open("a") as file:
        for number, (name, partition) in enumerate(STANDBYS.items(), 11):
            file.write(f'[[servers]]\nname = "{name}"\nhost = "{hosts(number)[0]}"\n'
                       f"standby = true\nstandby_partition = {partition}\n")
    cluster.start_servers(1, 2, 3)
    for name in STANDBYS:
        cluster.start(name, "--auto")
    cluster.wait_until_healthy()
    cluster.connect().mset({f"early{number}": number for number in range(100)})
    assert "is a standby" in cluster.command("remove", "standby1", code=1)
    cluster.grow("split", *hosts(4, 5))
    expect_partitions(cluster, 0x00ff, 0xff00)


def follow_a_merge(cluster):
    """Both fetch the merged state, and the merge leaves their tables in the file."""
    cluster.wait_until_healthy()
    cluster.command("merge")
    assert cluster.report()["second_site"]["can_take_over"]
    cluster.discard(4, 5)
    expect_partitions(cluster, 0xffff, 0xffff)
    cluster.grow("split", *hosts(6, 7))
    expect_partitions(cluster, 0x00ff, 0xff00)


def are_promoted_at_one_instance(cluster):
    """One is down when the first site is killed, and gets what it lacks from the other."""
    writes = NumberedWrites(connect(cluster, 1))
    eventually("the load runs", lambda: len(writes.acknowledged_at) > 500)
    cluster.kill("standby2")
    time.sleep(1)
    killed_at = time.time()
    cluster.kill(*[name for name in cluster.running if name.startswith("server")])
    cluster.start("standby2", "--auto")
    report = cluster.command("promote", "--to", cluster.directory / "promoted")
    print(report)
    cluster.stop()
    cluster.file = cluster.directory / "promoted/cluster.toml"
    for name in STANDBYS:
        cluster.start(name, "--auto")
    cluster.wait_until_ready(*STANDBYS)
    with connect(cluster, 12) as client:
        writes.expect_prefix(client, killed_at, report)
        assert client.call("EXISTS", *[f"early{number}" for number in range(100)]) == b":100\r\n"


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(perform(GroupedServers(sys.argv[1]), follow_a_split, follow_a_merge,
                     are_promoted_at_one_instance))
