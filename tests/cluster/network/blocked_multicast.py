#!/usr/bin/env python3
"""A switch stops passing multicast. All nodes still answer questions, but no command is executed,
and `cluster status` must say so.

usage: netns.sh 6 1500 blocked_multicast.py ANNULUS
"""

import os
import re
import subprocess
import sys

from harness.config import WITHOUT_PROXY
from harness.namespaces import in_namespace
from harness.nodes import ConfiguredNodes, perform
from harness.waiting import eventually


class Switched(ConfiguredNodes):
    """Node k runs in namespace k. The last namespace is the operator's machine."""

    def __init__(self, annulus):
        super().__init__(annulus, (), dissemination=None, group="239.10.0.9:4100")
        for number, name in enumerate(WITHOUT_PROXY, 1):
            self.config.add_node(name, f"10.77.0.{number}", 4000)
        self.configure_all()

    def on(self, name):
        return in_namespace([*WITHOUT_PROXY, "admin"].index(name) + 1)


def pass_multicast(setting, *ports):
    for port in ports:
        subprocess.run(["bridge", "-n", f"{os.environ['ANNULUS_NETNS']}-bridge", "link", "set",
                        "dev", f"port{port}", "mcast_flood", setting], check=True, timeout=30)


def says(cluster, code, pattern):
    def look():
        told = cluster.cluster_command("status", "--check")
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
