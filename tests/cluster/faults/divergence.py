#!/usr/bin/env python3
"""The state of one replica goes wrong. The cluster must say so, and that replica must stop
answering wherever it can be told from the others.

usage: divergence.py FRAGILE
"""

import os
import subprocess
import sys

from harness.config import ACCEPTORS, Config, table
from harness.nodes import ConfiguredNodes, perform
from harness.waiting import eventually

# Commands of tests/support/fragile_service.h. MISCOUNT and ROT affect only a faulty replica.
COUNT, MISCOUNT, ROT, READ = 0, 3, 4, 5


class FragileNodes(ConfiguredNodes):
    """Three acceptors and some replicas in memory."""

    def create(self, replicas):
        """The last replica is faulty."""
        self.stop()
        self.replicas = [f"replica{i + 1}" for i in range(replicas)]
        self.config = Config(self.directory, (*ACCEPTORS, *self.replicas))
        self.ports = self.config.ports
        self.configure_all(table("[[services]]", name="fragile"))
        self.bootstrap(*ACCEPTORS, *self.replicas[:-1])
        self.start(self.replicas[-1], env={**os.environ, "FRAGILE_FAULTY": "1"})
        self.wait_until_healthy()

    def send(self, command):
        return subprocess.run([self.annulus, "send", str(self.path("acceptor1")), str(command)],
                              capture_output=True, text=True, timeout=60, check=True).stdout

    def check_fails(self, text):
        def fails():
            result = self.cluster_command("status", "--check")
            return result.returncode != 0 and text in result.stdout
        eventually(f"--check fails with '{text}'", fails)

    def answers(self):
        sent = subprocess.run([self.annulus, "send", str(self.path("acceptor1")), str(READ)],
                              capture_output=True, text=True, timeout=60, check=False)
        return sent.stdout.startswith("ok")

    def answers_nothing_alone(self, name):
        """Once the others are gone, a command gets no answer rather than a wrong one."""
        others = [other for other in self.replicas if other != name]
        self.kill(*others)
        sent = subprocess.run([self.annulus, "send", str(self.path("acceptor1")), str(COUNT)],
                              capture_output=True, text=True, timeout=60, check=False)
        assert not sent.stdout.startswith("ok"), sent


def outvoted_replica_stops(cluster):
    """Of three replicas the one that differs stops, and a restart repairs it."""
    cluster.create(3)
    cluster.send(MISCOUNT)
    cluster.said("replica3", "has stopped answering", "a majority of the replicas agree")
    cluster.said("replica1",
                 f"differs from that of the replica at 127.0.0.1:{cluster.ports['replica3']}")
    cluster.check_fails("a majority of the replicas agree on another state")
    assert [cluster.send(COUNT) for _ in range(3)] == ["ok 2\n", "ok 3\n", "ok 4\n"]
    cluster.kill("replica3")
    cluster.start("replica3")
    eventually("the cluster is healthy again", cluster.healthy)


def two_replicas_both_stop(cluster):
    """Of two replicas neither is outvoted, so both stop until the operator keeps one."""
    cluster.create(2)
    cluster.send(MISCOUNT)
    for name in cluster.replicas:
        cluster.said(name, "differs from that of the replica", "has stopped answering")
        cluster.said(name, "service 'fragile' is not deterministic")
    cluster.check_fails("differs from that of another one")
    cluster.check_fails("service 'fragile' is not deterministic")
    assert not cluster.answers()
    kept = cluster.cluster_command("keep", "replica2")
    assert kept.returncode == 0, kept
    cluster.said("replica1", "the operator has chosen another")
    cluster.restart("replica1")
    eventually("the cluster is healthy again", cluster.healthy)
    assert cluster.send(READ) == "ok 2\n"


def corrupt_replica_stops(cluster):
    """A replica whose state does not match its own hash answers nothing, even as the last one."""
    cluster.create(2)
    cluster.send(ROT)
    cluster.said("replica2", "has stopped answering", "does not match the hash")
    cluster.check_fails("does not match its own hash")
    assert cluster.send(COUNT) == "ok 2\n"
    cluster.answers_nothing_alone("replica2")


if __name__ == "__main__":
    sys.exit(perform(FragileNodes(sys.argv[1]), outvoted_replica_stops, two_replicas_both_stop,
                     corrupt_replica_stops))
