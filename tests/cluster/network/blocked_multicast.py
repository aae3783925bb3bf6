#!/usr/bin/env python3
"""A switch stops passing multicast. All nodes still answer questions, but no command is executed,
and `cluster status` must say so.

usage: netns.sh 6 1500 blocked_multicast.py ANNULUS
"""

import os
import re
import subprocess
import sys

from harness.namespaces import in_namespace
from harness.nodes import Nodes, perform
from harness.waiting import eventually


class Switched(Nodes):
    """Node k runs in namespace k. The last namespace is the operator's machine."""

    def configure(self, name, cluster=0x1234, limits=""):
        text = (f'[cluster]\nid = {cluster}\ngroup = "239.10.0.9:4100"\n'
                f'[process]\nruntime = "{self.directory}"\n')
        for number, node in enumerate(self.ports, 1):
            text += (f'[[{node[:-1]}s]]\nname = "{node}"\nid = {number}\n'
                     f'address = "10.77.0.{number}:4000"\n')
        self.path(name).write_text(text)

    def start(self, name, *options):
        with open(self.log(name), "w") as log:
            self.running[name] = subprocess.Popen(
                [*in_namespace(list(self.ports).index(name) + 1), self.annulus, "node", "--config",
                 str(self.path(name)), "--name", name, *options], stdout=log, stderr=log)

    def check(self):
        return subprocess.run([*in_namespace(6), self.annulus, "cluster", "status", "--check",
                               "--config", str(self.path("acceptor1"))],
                              capture_output=True, text=True, timeout=60)


def pass_multicast(setting, *ports):
    for port in ports:
        subprocess.run(["bridge", "-n", f"{os.environ['ANNULUS_NETNS']}-bridge", "link", "set",
                        "dev", f"port{port}", "mcast_flood", setting], check=True, timeout=30)


def says(cluster, code, pattern):
    def look():
        told = cluster.check()
        print(told.stdout, flush=True)
        return told.returncode == code and re.search(pattern, told.stdout, re.S)
    eventually(f"--check exits with {code} and prints '{pattern}'", look)


def multicast_is_blocked(cluster):
    """No node receives multicast for a while."""
    cluster.bootstrap()
    says(cluster, 0, "^serves: ")
    pass_multicast("off", 1, 2, 3, 4, 5)
    says(cluster, 5, "^does not serve: .*replica1 [^\n]* stalled")
    pass_multicast("on", 1, 2, 3, 4, 5)
    says(cluster, 0, "^serves: ")


def one_machine_is_cut_off(cluster):
    """Its process runs, so the operator must be sent to the network."""
    # The operator's machine would not have the node's socket.
    (cluster.directory / "acceptor3.sock").unlink()
    route = [*in_namespace(3), "ip", "route"]
    subprocess.run([*route, "add", "blackhole", "10.77.0.0/29"], check=True, timeout=30)
    says(cluster, 4, "acceptor3 is silent[^\n]* cut off[^\n]* check the network")
    subprocess.run([*route, "del", "blackhole", "10.77.0.0/29"], check=True, timeout=30)
    says(cluster, 0, "^serves: ")


def one_replica_is_cut_off(cluster):
    """It still answers the operator, but hears nothing from the acceptors."""
    pass_multicast("off", 5)
    subprocess.run([*in_namespace(5), "ip", "route", "add", "blackhole", "10.77.0.0/30"],
                   check=True, timeout=30)
    says(cluster, 4, "^serves: .*replica2 [^\n]* stalled")


if __name__ == "__main__":
    sys.exit(perform(Switched(sys.argv[1]), multicast_is_blocked, one_machine_is_cut_off,
                     one_replica_is_cut_off))
