#!/usr/bin/python3
"""A program whose only service is its own is deployed and operated like annulus.

usage: own_program.py SEATS
"""

import re
import sys
import urllib.request

from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.redis_clients import expect
from harness.waiting import eventually


def ask(cluster, command):
    return cluster.run("ask", cluster.file, command).split()[-1]


def init_names_the_program(cluster):
    """The printed commands install and run this program."""
    told = cluster.run("init", "db1", "db2", "db3", "--dir", cluster.directory / "remote")
    for text in ("ANNULUS_PROGRAM=/usr/local/bin/seats", "seats cluster status", "store 'seats'"):
        assert text in told, told


def servers_start(cluster):
    """The servers have the service, a Redis port with users, and a status page."""
    cluster.init(*hosts(1, 2, 3), "--log-mb", 16, "--memory-mb", 64)
    cluster.start_servers(1, 2, 3)
    cluster.command("wait")
    expect(ask(cluster, "12 Ada"), "Ada")
    cluster.connect().execute_command("ACL", "SETUSER", "ann", "on", "nopass")
    page = re.search(r"metrics (\S+/)metrics", cluster.said("server1", "metrics http"))[1]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    eventually("the page shows all servers",
               lambda: b"server3" in opener.open(f"{page}status.json", timeout=60).read())


def is_split(cluster):
    """A StateMachine stays with the first group."""
    told = cluster.grow("split", "--force", *hosts(4, 5, 6))
    assert "seats node --config" in told and "'seats' cannot be divided" in told, told
    expect([ask(cluster, "12 Bob"), ask(cluster, "13 Bob")], ["Ada", "Bob"])


def is_restored(cluster):
    """A backup has the service's state and the users."""
    cluster.run("backup", "--config", cluster.file, "--to", cluster.directory / "backup")
    expect(ask(cluster, "14 Eve"), "Eve")
    cluster.stop()
    assert "seats node --config" in cluster.switch_to_backup("backup", "restored", *hosts(1, 2, 3))
    cluster.start_servers(1, 2, 3)
    cluster.command("wait")
    expect([ask(cluster, seat) for seat in (12, 13, 14)], ["Ada", "Bob", "nobody"])
    assert "ann" in cluster.connect(2).acl_users()


if __name__ == "__main__":
    sys.exit(perform(GroupedServers(sys.argv[1]), init_names_the_program, servers_start, is_split,
                     is_restored))
