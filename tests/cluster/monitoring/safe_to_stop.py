#!/usr/bin/env python3
"""`cluster wait` succeeds only if the cluster would keep serving without any one server.

usage: safe_to_stop.py ANNULUS
"""

import sys

from harness.full_servers import FullServers, is_created
from harness.nodes import perform
from harness.redis_clients import expect
from harness.waiting import eventually


def expect_refusal(cluster, reason):
    def refuses(*words):
        told = cluster.cluster_command("wait", "--timeout", "0", *words)
        assert told.returncode != 0, told
        return told.returncode == 4 and reason in told.stderr
    eventually(reason, refuses)
    eventually(reason, lambda: refuses("--name", "server1"))


def remove(cluster, name):
    expect(cluster.cluster_command("remove", name, "--seconds", "60").returncode, 0)


def one_server_has_two_acceptors(cluster):
    """All members work, but the third acceptor is no majority."""
    expect(cluster.cluster_command("wait", "--timeout", "60").returncode, 0)
    text = cluster.file.read_text()
    cluster.file.write_text(text.replace('["acceptor3", ', "[")
                            .replace('["acceptor2", ', '["acceptor2", "acceptor3", '))
    expect_refusal(cluster, "stopping server2 now would stop the cluster, because only 1 of 3")
    cluster.file.write_text(text)


def single_server_only_has_to_serve(cluster):
    """It has no rolling restart, so the command succeeds with a note."""
    text = cluster.file.read_text()
    cluster.config.servers.clear()
    cluster.config.add_server("server1", cluster.ports)
    cluster.configure_all()
    told = cluster.cluster_command("wait", "--timeout", "60")
    assert told.returncode == 0 and "note: stopping server1 now would stop" in told.stdout, told
    cluster.file.write_text(text)


def one_replica_is_left(cluster):
    """The cluster is healthy, but needs the server with the replica."""
    for name in ("replica2", "replica3"):
        remove(cluster, name)
        cluster.wait_until_healthy()
    reason = "stopping server1 now would stop the cluster, because no replica would remain"
    expect_refusal(cluster, reason)
    cluster.status_says(reason)


def two_acceptors_are_left(cluster):
    """Neither may stop, so the cluster is degraded."""
    remove(cluster, "acceptor3")
    expect_refusal(cluster, "1 of 2 acceptors would remain")
    assert not cluster.healthy()


if __name__ == "__main__":
    sys.exit(perform(FullServers(sys.argv[1]), is_created, one_server_has_two_acceptors,
                     single_server_only_has_to_serve, one_replica_is_left, two_acceptors_are_left))
