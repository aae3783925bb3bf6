#!/usr/bin/env python3
"""Members of a cluster of real processes come and go under a Redis client: acceptors that lost
their memory, or their log, are admitted anew; one is added, replaced, removed; and replicas.

usage: members.py ANNULUS memory|disk
"""

import shutil
import sys
import time

from harness.config import node_table
from harness.dev import DevNodes
from harness.nodes import acceptors_settled
from harness.ports import free_port
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.telemetry import states_agree


class Members(DevNodes):
    def __init__(self, annulus, directory, durability):
        super().__init__(annulus, directory, "--transport", "udp", "--durability", durability)
        self.durability, self.sets = durability, 0

    def command(self, *words, code=0):
        return self.run("cluster", *words, "--config", self.file, code=code)

    def write(self, count=20):
        for _ in range(count):
            self.sets += 1
            expect(self.clients.cli("SET", f"key{self.sets}", str(self.sets)), "OK")

    def everything_is_there(self):
        keys = [f"key{i}" for i in range(1, self.sets + 1)]
        expect(self.clients.cli("MGET", *keys).split(), [str(i) for i in range(1, self.sets + 1)])

    def wait_for(self, what, seconds=30):
        until = time.monotonic() + seconds
        while not what(self.report()):
            assert time.monotonic() < until, self.status()
            time.sleep(0.05)

    def admitted(self, name, epoch):
        """Of a newer configuration, and holding what it must."""
        def check(status):
            own = status["by_node"].get(name)
            return own and own["standing"] == "member" and own["settled"] and own["epoch"] > epoch
        return check

    def lose(self, name):
        """Dies, and comes back without what it promised."""
        self.wait_for(acceptors_settled)
        epoch = self.report()["members"]["epoch"]
        self.kill(name)
        self.write()
        if self.durability == "disk":
            shutil.rmtree(self.directory / name)
            assert "--join" in self.run("node", "--config", self.file, "--name", name, code=1)
            self.start(name, "--join")
        else:
            self.start(name)
        begun = time.monotonic()
        self.wait_for(self.admitted(name, epoch))
        print(f"{name} admitted anew within {time.monotonic() - begun:.2f} s")

    def add_to_file(self, name):
        text = self.file.read_text()
        disk = self.durability == "disk" and name.startswith("acceptor")
        node = node_table(name, name=name, id=len(text), address=f"127.0.0.1:{free_port()}",
                          joins=True, directory=self.directory / name if disk else None,
                          log_mb=64 if disk else None)
        # In one step: nodes that are being started read it.
        whole = self.file.with_suffix(".new")
        whole.write_text(f"{text}\n{node}")
        whole.rename(self.file)


def members_change(cluster):
    """Whoever comes and goes, commands are executed and nothing is lost."""
    cluster.write()
    for name in ("acceptor2", "acceptor1", "acceptor3"):
        cluster.lose(name)
        cluster.write()
    cluster.add_to_file("acceptor4")
    told = cluster.command("add", "acceptor4", "--seconds", "0.3", code=3)
    assert "must be running" in told, told
    operation = told.split("operation ")[1].split()[0]
    cluster.command("status", "--operation", operation, code=3)
    # A removal that waits behind the addition must not follow it once that is out of the way.
    told = cluster.command("remove", "acceptor3", "--seconds", "0", code=3)
    assert "has expired" in told and f"cluster cancel {operation}" in told, told
    assert "the addition of acceptor4 is pending" in cluster.command("status")
    cluster.command("cancel", operation)
    assert "is not pending" in cluster.command("cancel", operation, code=1)
    cluster.start("acceptor4")
    cluster.command("status", "--operation", operation, code=3)
    cluster.command("add", "acceptor4", "--operation", operation)
    cluster.command("add", "acceptor4", "--operation", operation)  # it is done once
    assert "done already" in cluster.command("cancel", operation, code=1)
    cluster.command("status", "--operation", operation)
    assert len(cluster.report()["members"]["acceptors"]) == 4
    assert "proxies can be started and stopped" in cluster.command("remove", "proxy1", code=1)
    comes_again(cluster, "acceptor2")
    cluster.command("remove", "acceptor2")
    cluster.write()
    cluster.add_to_file("acceptor5")
    cluster.start("acceptor5")
    cluster.command("replace", "acceptor3", "acceptor5")
    cluster.write()
    # Of the three that are left now, one may die.
    cluster.wait_for(acceptors_settled)
    cluster.kill("acceptor1")
    cluster.write()
    replicas(cluster)
    cluster.everything_is_there()
    until = time.monotonic() + 20
    while not states_agree(cluster.annulus, str(cluster.directory), ("replica3", "replica4")):
        assert time.monotonic() < until, "the replicas do not tell their states"


def comes_again(cluster, name):
    """One that was taken out says how it comes back, and does."""
    cluster.command("remove", name)
    cluster.said(name, "to add it again, start it again")
    cluster.wait_for_exit(name)
    cluster.start(name, *(["--join"] if cluster.durability == "disk" else []))
    cluster.command("add", name)
    cluster.write()
    assert len(cluster.report()["members"]["acceptors"]) == 4


def replicas(cluster):
    """A third is added, the first replaced, the second removed; the new ones hold everything."""
    for name in ("replica3", "replica4"):
        cluster.add_to_file(name)
        cluster.start(name)
    cluster.said("replica3", "waits to be admitted")
    cluster.command("add", "replica3")
    cluster.write()
    assert len(cluster.report()["members"]["replicas"]) == 3
    cluster.command("replace", "replica1", "replica4")
    cluster.said("replica1", "was removed from the cluster")
    cluster.write()
    cluster.command("remove", "replica2")  # waits for the others to have its state
    cluster.said("replica2", "was removed from the cluster")
    cluster.write()
    # Of the acceptors that the cluster was created with, none is left: the proxy asks the others.
    cluster.kill("proxy1")
    cluster.start("proxy1")
    cluster.wait_until_ready("proxy1")
    cluster.write()
    # Without state and without its votes on anything, it comes back as who it was.
    cluster.kill("replica3")
    cluster.write()
    cluster.start("replica3")
    cluster.write()
    assert len(cluster.report()["members"]["replicas"]) == 2


def main():
    require_clients()
    with workspace() as directory:
        members_change(Members(sys.argv[1], directory, sys.argv[2]))
    return 0


if __name__ == "__main__":
    sys.exit(main())
