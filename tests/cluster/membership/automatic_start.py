#!/usr/bin/env python3
"""The command of docs/operating/starting.md creates a cluster with a secret, restarts its servers,
and replaces lost disks. FOUNDER is a program, such as an earlier release, that creates a second
cluster with --bootstrap.

usage: automatic_start.py ANNULUS udp|memif [FOUNDER]
"""

import os
import shutil
import socket
import sys

from harness import ROOT
from harness.full_servers import SERVERS, FullServers
from harness.nodes import perform
from harness.page import LocalPage
from harness.redis_clients import expect

COMMAND, = LocalPage(ROOT, "docs/operating/starting.md").commands("Starting a server")
FOUNDS = "is a founder of the cluster"
JOINS = "joins as a new member"


class AutomaticServers(FullServers):
    def __init__(self, annulus, transport):
        super().__init__(annulus, host="10.0.0.{}" if transport == "memif" else "127.0.0.1")
        self.config.cluster["secret_file"] = self.directory / "cluster.key"
        self.run("keygen", self.config.cluster["secret_file"])
        if transport == "memif":
            self.config.cluster["transport"] = "dpdk"
            for port, server in enumerate(self.config.servers, 1):
                server["device"] = (f"net_memif0,role=client,id=0,socket={self.directory}/"
                                    f"{port}.sock,socket-abstract=no,mac=02:00:00:00:00:0{port}")
            self.launch("hub", [self.annulus, "hub", "--dir", self.directory, "--ports", 3,
                                "--idle", "sleep"])
            self.wait_until_ready("hub")
        self.configure_all()

    def type_command(self, *servers, **options):
        for server in servers:
            words = COMMAND.replace("server1", server).split()[1:]
            self.launch(server, [self.annulus, *words], cwd=self.directory, **options)

    def wipe(self, *numbers):
        for number in numbers:
            for kind in ("acceptor", "replica"):
                shutil.rmtree(self.directory / f"{kind}{number}")


def majority_waits(cluster):
    """Two empty servers name the third, and do not hold up a service manager."""
    notify = str(cluster.directory / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(notify)
        manager.settimeout(60)
        cluster.type_command("server1", "server2", env={**os.environ, "NOTIFY_SOCKET": notify})
        expect(manager.recv(100), b"READY=1")
    for number in (1, 2):
        cluster.said(f"server{number}", "has an empty disk, and waits for server3.")
    cluster.status_says("acceptor1 has an empty disk, and waits for server3.")
    status = cluster.status()
    assert "start the other servers" in status, status
    assert "recover;" not in status and "upgrade" not in status, status


def wrong_setting_is_not_recorded(cluster):
    """A founder with other settings is not counted. The next scenario corrects them."""
    cluster.configure_all("[limits]\nsessions = 1000\n")
    cluster.type_command("server3")
    cluster.said("server3", "have different settings", "waits for server1, server2.")
    expect(cluster.running.pop("server3").stop(), 0)
    expect(list(cluster.directory.glob("*/acceptor.log")), [])
    cluster.configure_all()


def late_founder_votes(cluster):
    """A founder that failed before it had a log completes a majority without being admitted."""
    obstacle = cluster.directory / "acceptor3/founders.new"
    obstacle.mkdir()
    cluster.type_command("server3")
    expect(cluster.wait_for_exit("server3"), 1)
    obstacle.rmdir()
    cluster.write(1, "SET", "k", "first")
    cluster.kill("server1", "server2")
    cluster.type_command("server2", "server3")
    cluster.said("server3", FOUNDS)
    expect(cluster.write(3, "GET", "k"), "first")


def lost_log_does_not_vote(cluster):
    """A founder without its log forms no majority with the server that has missed a write."""
    cluster.write(3, "SET", "k", "second")
    cluster.kill("server2", "server3")
    (cluster.directory / "acceptor3/acceptor.log").unlink()
    cluster.type_command("server1", "server3")
    cluster.said("server3", JOINS, "acceptor3: waits to be admitted")
    cluster.kill("server3")
    cluster.type_command("server2", "server3")
    cluster.wait_until_healthy()
    expect(cluster.write(1, "GET", "k"), "second")


def lost_disk_is_replaced(cluster):
    """An empty server joins the running cluster, and gets its data."""
    cluster.write(1, "SET", "k", "third")
    cluster.kill("server1")
    cluster.wipe(1)
    cluster.type_command("server1")
    cluster.said("server1", JOINS)
    cluster.wait_until_healthy()
    expect(cluster.write(1, "GET", "k"), "third")


def checkpoint_prevents_founding(cluster):
    """All logs are lost, but the checkpoint of one replica shows that a cluster has existed."""
    cluster.run("backup", "--config", cluster.file, "--to", cluster.directory / "backup")
    cluster.status_says("checkpoint of")
    cluster.kill(*SERVERS)
    for number in (1, 2, 3):
        shutil.rmtree(cluster.directory / f"acceptor{number}")
    cluster.type_command(*SERVERS)
    logs = "".join(cluster.said(server, "has an empty disk, and waits") for server in SERVERS)
    assert "because a replica of this server has data" in logs and FOUNDS not in logs, logs


def last_founder_waits(cluster):
    """The only founder left in a file does not create a cluster beside the later members."""
    cluster.kill(*SERVERS)
    cluster.wipe(1, 2, 3)
    for node in ("acceptor2", "acceptor3"):
        cluster.config.nodes[node]["joins"] = True
    cluster.configure_all()
    cluster.type_command("server1")
    cluster.said("server1", "has its log (server2, server3)", "members with joins = true")


def bootstrapped_cluster_restarts(cluster):
    """A cluster that was created without tokens takes the same command."""
    for server in SERVERS:
        if len(sys.argv) > 3:
            cluster.launch(server, [sys.argv[3], "node", "--config", cluster.file, "--name", server,
                                    "--bootstrap"])
        else:
            cluster.start(server, "--auto", "--bootstrap")
    cluster.wait_until_healthy()
    expect(list(cluster.directory.glob("*/founders")), [])
    cluster.kill("server1")
    cluster.type_command("server1")
    cluster.wait_until_healthy()


if __name__ == "__main__":
    perform(AutomaticServers(*sys.argv[1:3]), majority_waits, wrong_setting_is_not_recorded,
            late_founder_votes, lost_log_does_not_vote, lost_disk_is_replaced,
            checkpoint_prevents_founding, last_founder_waits)
    sys.exit(perform(AutomaticServers(*sys.argv[1:3]), bootstrapped_cluster_restarts,
                     lost_disk_is_replaced))
