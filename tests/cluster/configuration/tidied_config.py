#!/usr/bin/env python3
"""The tables of members that have left can be deleted from the configuration file: every node
restarts under its name, with its data, even when no founder is left.

usage: tidied_config.py ANNULUS memory|disk
"""

import sys

from harness.file_cluster import FileCluster
from harness.nodes import perform
from harness.redis_clients import expect, require_clients
from harness.telemetry import gauge, snapshots
from harness.waiting import eventually

REMOVED_STATUS = 3


def replace(cluster, old, new):
    cluster.add_joiner(new)
    cluster.change("replace", old, new)
    return cluster.wait_for_exit(old)


def serves(cluster):
    cluster.wait_until_healthy()
    expect(cluster.clients.cli("GET", "first"), "kept")
    expect(cluster.clients.cli("SET", "later", "1"), "OK")


def restart_each(cluster):
    for name in list(cluster.running):
        cluster.restart(name)
        cluster.said(name, "\nready\n")
        serves(cluster)
    if cluster.disk:
        cluster.restart(*cluster.running)
        serves(cluster)


def replica_is_replaced(cluster):
    """The replica after the deleted table keeps its name and its place."""
    cluster.bootstrap()
    cluster.wait_until_healthy()
    expect(cluster.clients.cli("SET", "first", "kept"), "OK")
    expect(replace(cluster, "replica1", "replica3"), 0)
    cluster.untidied = cluster.file.read_text()
    cluster.delete_table("replica1")
    assert "warning" not in cluster.run("config", "check", cluster.file)
    cluster.wait_until_healthy()
    cluster.restart("replica2")
    cluster.said("replica2", "replica2: replica 5 of cluster", "\nready\n")
    serves(cluster)
    found = snapshots(cluster.annulus, str(cluster.directory), "acceptor1")
    expect(gauge(found["acceptor1"], "cluster", "silent_nodes", required=True), 0)


def removed_replica_fails(cluster):
    """To start a node that was removed is a mistake, which its exit status shows."""
    old = cluster.directory / "old.toml"
    old.write_text(cluster.untidied)
    told = cluster.run("node", "--config", old, "--name", "replica1", code=REMOVED_STATUS)
    assert "replica1 is not a member" in told, told


def removed_replica_stops_limiting_memory(cluster):
    """Any replica that restarts drops its limit, also if the file lists replicas that joined."""
    def limit_mb():
        return int(cluster.clients.cli("CONFIG", "GET", "maxmemory").split()[-1]) >> 20

    before = limit_mb()
    cluster.add_table("replica9", joins=True)
    shared = cluster.file.read_text()
    cluster.file.write_text(shared + '[[services]]\nname = "kv"\nmemory_mb = 2\n'
                            '[[services]]\nname = "btree"\n')
    cluster.start("replica9")
    cluster.said("replica9", "waits to be admitted")
    cluster.file.write_text(shared)
    cluster.change("add", "replica9")
    eventually("the small replica sets the limit", lambda: limit_mb() == 2)
    cluster.wait_until_healthy()
    cluster.change("remove", "replica9")
    expect(cluster.wait_for_exit("replica9"), 0)
    cluster.delete_table("replica9")
    cluster.restart("replica2")
    eventually("the limit is back", lambda: limit_mb() == before)


def replica_starts_before_the_acceptors(cluster):
    """It has nobody to ask for its place at first, and takes it once they run."""
    if not cluster.disk:
        return
    names = list(cluster.running)
    cluster.kill(*names)
    cluster.start("replica2")
    cluster.said("replica2", "telemetry")
    cluster.restart(*[name for name in names if name != "replica2"])
    cluster.said("replica2", "starts again with the present ones", "\nready\n")
    serves(cluster)


def founders_leave(cluster):
    """With two, one and none of the first acceptors in the file, and then no first replica."""
    for old, new in (("acceptor1", "acceptor4"), ("acceptor2", "acceptor5"),
                     ("acceptor3", "acceptor6"), ("replica2", "replica4")):
        replace(cluster, old, new)
        cluster.delete_table(old)
        cluster.run("config", "check", cluster.file)
        serves(cluster)
        restart_each(cluster)
    told = cluster.run("node", "--config", cluster.file, "--name", "acceptor4", "--bootstrap",
                       code=1)
    assert "a cluster cannot be created" in told, told


def founder_missed_the_change(cluster):
    """Its log still names the first acceptors, which the file does not list any more."""
    cluster.bootstrap()
    cluster.wait_until_healthy()
    expect(cluster.clients.cli("SET", "first", "kept"), "OK")
    cluster.kill("acceptor3")
    replace(cluster, "acceptor1", "acceptor4")
    cluster.delete_table("acceptor1")
    cluster.start("acceptor3")
    serves(cluster)
    cluster.kill("acceptor2")
    expect(cluster.clients.cli("SET", "needs", "acceptor3"), "OK")


def removed_acceptor_fails(cluster):
    """It was down when it was removed, so its own log still lists it."""
    if not cluster.disk:
        return
    cluster.change("remove", "acceptor2")
    told = cluster.run("node", "--config", cluster.file, "--name", "acceptor2", code=REMOVED_STATUS)
    assert "acceptor2 is not a member" in told, told


def main():
    annulus, durability = sys.argv[1:]
    require_clients()
    perform(FileCluster(annulus, durability), replica_is_replaced, removed_replica_fails,
            removed_replica_stops_limiting_memory, replica_starts_before_the_acceptors,
            founders_leave)
    return perform(FileCluster(annulus, durability), founder_missed_the_change,
                   removed_acceptor_fails)


if __name__ == "__main__":
    sys.exit(main())
