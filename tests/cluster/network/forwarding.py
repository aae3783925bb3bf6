#!/usr/bin/env python3
"""Further groups cost the coordinator's server hardly any traffic, because other servers pass the
values on to them.

usage: forwarding.py ANNULUS GROUPS
"""

import re
import sys

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.telemetry import counter, snapshots
from harness.waiting import eventually

ROUNDS, PIPELINE, VALUE_BYTES = 40, 100, 1024
GROWTH_MAX = 1.6


class Groups(Nodes):
    def create(self, groups):
        self.stop()
        self.file = self.directory / f"groups{groups}" / "cluster.toml"
        self.port = free_port()
        numbers = range(1, 3 * groups + 1)
        self.run("init", *[f"127.0.0.{i}" for i in numbers], "--groups", groups,
                 "--dir", self.file.parent, "--data-dir", "data", "--log-mb", 64, "--memory-mb", 64,
                 "--port", free_port(), "--redis-port", self.port, "--sentinel-port", free_port(),
                 "--metrics-port", free_port())
        text = re.sub("(?m)^password_file = .*", "", self.file.read_text())
        self.file.write_text(
            text.replace("[process]", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"'))
        for i in numbers:
            self.start(f"server{i}", "--auto")
        self.wait_until_ready(*self.running)

    def coordinator(self):
        """Returns the number of its server."""
        return eventually("an acceptor coordinates", lambda: self.report()["coordinator"])[-1]

    def total(self, stage, name, *nodes):
        found = snapshots(self.annulus, self.directory, *nodes)
        return sum(counter(found[node], stage, name, required=True) for node in nodes)

    def write(self, server, rounds):
        client = Client(self.port, timeout=60, host=f"127.0.0.{server}")
        for _ in range(rounds):
            commands = [("SET", i, "v" * VALUE_BYTES) for i in range(PIPELINE)]
            expect(set(client.pipeline(commands)), {"OK"})

    def bytes_per_command(self):
        """Returns what the coordinator and its replica send, or None after an election."""
        server = self.coordinator()
        nodes = [f"acceptor{server}", f"replica{server}"]
        before = self.total("transport", "tx_bytes", *nodes)
        self.write(server, ROUNDS)
        sent = (self.total("transport", "tx_bytes", *nodes) - before) / (ROUNDS * PIPELINE)
        print(f"{len(self.running)} servers: {sent:.0f} bytes for a command", flush=True)
        return sent if self.coordinator() == server and sent > 2 * VALUE_BYTES else None


def traffic_hardly_grows(cluster):
    """A server that is not scheduled in time is bypassed for a while, hence the retries."""
    cluster.create(1)
    one = min(eventually("one group is measured", cluster.bytes_per_command) for _ in range(3))
    cluster.create(int(sys.argv[2]))
    eventually("the groups get their values from other servers",
               lambda: 0 < (cluster.bytes_per_command() or 0) <= GROWTH_MAX * one, 120)


def children_outlive_their_parent(cluster):
    """The second group is left with the two children of a server that is killed."""
    server = cluster.coordinator()
    parent = 2 if server == "1" else 1
    assert cluster.total("port", "relayed", f"replica{parent}") > 0
    cluster.kill(f"server{parent}", "server6")
    cluster.write(server, 5)

    def needs_no_pulls():
        before = cluster.total("learner", "values_repaired", "replica4", "replica5")
        cluster.write(server, 5)
        return cluster.total("learner", "values_repaired", "replica4", "replica5") == before
    eventually("the coordinator sends to the children", needs_no_pulls)


if __name__ == "__main__":
    sys.exit(perform(Groups(sys.argv[1]), traffic_hardly_grows, children_outlive_their_parent))
