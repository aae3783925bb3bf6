#!/usr/bin/env python3
"""An acceptor that has lost its votes does not vote under its old identity, even if it is started
with --bootstrap.

usage: lost_disk.py ANNULUS
"""

import shutil
import signal
import sys
import time

from harness.config import ACCEPTORS
from harness.file_cluster import FileCluster
from harness.full_servers import FullServers, is_created
from harness.nodes import perform
from harness.redis_clients import expect
from harness.telemetry import ask, counter


def lose_the_third_disk(cluster, value):
    """Stops all servers, and leaves the value on the first one only."""
    cluster.kill("server2")
    cluster.write(1, "SET", "k", value)
    cluster.kill("server1", "server3")
    for node in ("acceptor3", "replica3"):
        shutil.rmtree(cluster.directory / node)


def expect_admission(cluster, value):
    cluster.said("server3", "it joins as a new member", "acceptor3: waits to be admitted")
    cluster.kill("server3")
    cluster.start("server3", "--bootstrap")
    cluster.said("server3", "--bootstrap is ignored", "acceptor3: waits to be admitted")
    expect(cluster.check()[0], 5)
    cluster.start("server1")
    cluster.wait_until_healthy()
    expect(cluster.write(3, "GET", "k"), value)


def peer_with_history_runs(cluster):
    """The server that has missed a write does not form a quorum with the empty one."""
    lose_the_third_disk(cluster, "first")
    cluster.start("server2")
    cluster.start("server3", "--bootstrap")
    expect_admission(cluster, "first")


def empty_server_starts_first(cluster):
    """It waits for the others, also after a restart that finds its new log."""
    lose_the_third_disk(cluster, "second")
    told = cluster.run("node", "--config", cluster.file, "--name", "acceptor3", code=1)
    assert "--join" in told and "check that its disk is mounted" in told, told
    cluster.start("server3", "--bootstrap")
    cluster.said("server3", "acceptor3: waits for a majority")
    cluster.restart("server3")
    cluster.said("server3", "acceptor3: waits for a majority")
    cluster.start("server2")
    expect_admission(cluster, "second")


def replicas_outlive_two_logs(cluster):
    """Two empty acceptors are a quorum, but they wait for the third if a replica has data."""
    cluster.bootstrap()
    cluster.wait_until_healthy()
    cluster.kill(*ACCEPTORS)
    for name in ACCEPTORS[1:]:
        shutil.rmtree(cluster.directory / name)
        cluster.bootstrap(name)
        cluster.said(name, "has data, so no cluster is created")
    time.sleep(2)  # An empty quorum would found a cluster after one second.
    cluster.start("acceptor1")
    for name in ACCEPTORS[1:]:
        cluster.said(name, "it joins as a new member")
    assert not cluster.running["replica1"].has_ended()


def nobody_answers_in_memory(cluster):
    """The acceptor takes no part while the servers that remember it are paused."""
    cluster.write(1, "SET", "k", "v")
    cluster.kill("server3")
    others = list(cluster.running.values())
    try:
        for process in others:
            process.send_signal(signal.SIGSTOP)
        cluster.start("server3", "--bootstrap")
        cluster.said("server3", "acceptor3: waits for a majority")
        snapshot = ask(cluster.directory, "acceptor3", "/json")
        expect(counter(snapshot, "stage.acceptor", "turns", required=True), 0)
    finally:
        for process in others:
            process.send_signal(signal.SIGCONT)
    cluster.said("server3", "--bootstrap is ignored")
    cluster.wait_until_healthy()
    expect(cluster.write(3, "GET", "k"), "v")


if __name__ == "__main__":
    perform(FullServers(sys.argv[1]), is_created, peer_with_history_runs)
    perform(FullServers(sys.argv[1]), is_created, empty_server_starts_first)
    perform(FileCluster(sys.argv[1]), replicas_outlive_two_logs)
    sys.exit(perform(FullServers(sys.argv[1], "memory"), is_created, nobody_answers_in_memory))
