#!/usr/bin/env python3
"""The clients' network fails while the cluster's own network works. The servers are the first three
namespaces, and the client is in the fourth. A busy machine can cause further switches, so
proxy_directory_test.cc is the test that counts them.

usage: netns.sh 4 1500 client_network.py ANNULUS
"""

import re
import sys
import time

from harness import ROOT
from harness.namespaces import CLIENT_NETWORK, add_client_network, in_namespace, ip
from harness.nodes import Nodes, perform
from harness.process import run
from harness.waiting import eventually

SERVERS = {1, 2, 3}
SENTINEL_PORT = 26379
LOST, BACK = "has lost the clients' network", "is back on the clients' network"


class TwoNetworks(Nodes):
    def __init__(self, annulus):
        super().__init__(annulus)
        add_client_network()
        text = (ROOT / "docs/examples/servers-udp.toml").read_text()
        text = text.replace('listen = "10.0.0.', f'listen = "{CLIENT_NETWORK}')
        text = text.replace("10.0.0.", "10.77.0.")
        text = re.sub("/var/lib/annulus|/etc/annulus", str(self.directory), text)
        text = text.replace("[[acceptors]]\n", "[[acceptors]]\nlog_mb = 32\n")
        self.file.write_text(f'{text}[process]\nruntime = "{self.directory}"\nidle = "sleep"\n')
        self.run("keygen", self.directory / "cluster.key")
        (self.directory / "redis-password").touch(0o600)
        (self.directory / "redis-password").write_text("secret")

    def on(self, name):
        return in_namespace(name[-1])

    def wait_until_lost(self, servers):
        def is_lost(k):
            log = self.log(f"server{k}").read_text()
            return log.rfind(LOST) > log.rfind(BACK)
        eventually(f"exactly {servers} report the loss",
                   lambda: set(filter(is_lost, SERVERS)) == servers)


def ask(k, *words):
    return run(*in_namespace(4), "redis-cli", "-h", f"{CLIENT_NETWORK}{k}", *words, code=None)


def sentinel(k, subcommand):
    return ask(k, "-p", SENTINEL_PORT, "SENTINEL", subcommand, "annulus")


def master_among(servers):
    """Waits until the Sentinels of these servers name one of them, and that takes a write."""
    def agreed():
        named = {sentinel(k, "GET-MASTER-ADDR-BY-NAME") for k in servers}
        return [k for k in servers if named == {f"{CLIENT_NETWORK}{k}\n6379\n"} and
                "OK" in ask(k, "-a", "secret", "SET", "k", "v")]
    return eventually(f"the Sentinels agree on one of {servers}", agreed)[0]


def probes_are_not_clients(cluster):
    """A proxy accepts no connection while the others probe it."""
    for k in SERVERS:
        cluster.start(f"server{k}", "--bootstrap")
    cluster.wait_until_ready(*cluster.running)
    eventually("all are ready", lambda: all("OK 3" in sentinel(k, "CKQUORUM") for k in SERVERS))

    def is_left_alone():
        first = int(ask(1, "-p", SENTINEL_PORT, "CLIENT", "ID"))
        time.sleep(1)
        return int(ask(1, "-p", SENTINEL_PORT, "CLIENT", "ID")) == first + 1
    eventually("a second passes without a connection", is_left_alone)


def master_is_unreachable(cluster):
    """The master is replaced if the switch drops its packets, and if its interface is down."""
    def set_switch_port(k, works):
        ip("bridge", "link", "set", f"clients{k}", *(["master", "bridge1"] if works else
                                                     ["nomaster"]))

    def set_interface(k, works):
        ip(k, "link", "set", "e1", "up" if works else "down")
    for change in (set_switch_port, set_interface):
        old = master_among(SERVERS)
        change(old, False)
        master_among(SERVERS - {old})
        cluster.wait_until_lost({old})
        change(old, True)
        cluster.wait_until_lost(set())


def servers_are_separated(cluster):
    """There is still a master if the switch lets the servers talk only to clients."""
    for k in SERVERS:
        ip("bridge", "link", "set", f"clients{k}", "type", "bridge_slave", "isolated", "on")
    cluster.wait_until_lost(SERVERS)
    old = master_among(SERVERS)
    cluster.kill(f"server{old}")
    master_among(SERVERS - {old})


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(perform(TwoNetworks(sys.argv[1]), probes_are_not_clients, master_is_unreachable,
                     servers_are_separated))
