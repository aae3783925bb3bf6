#!/usr/bin/env python3
"""The DPDK cluster of the manual: `init` with a device and the names of the clients' network. Its
ports are in a VLAN, and each machine maps its own name to 127.0.1.1, as Debian does.

usage: netns.sh --kernel 5 4 1500 dpdk_cluster.py ANNULUS
"""

import re
import sys
import time

from harness.namespaces import CLIENT_NETWORK, DEVICES, add_client_network, in_namespace, ip
from harness.nodes import Nodes, perform
from harness.process import run
from harness.waiting import eventually

SERVERS = {1, 2, 3}
CLIENT = 4
VLAN = 100
PRIVATE_FILES = ('mount --bind "$0/hosts$1" /etc/hosts; mount --bind "$0/nsswitch" '
                 '/etc/nsswitch.conf; shift; exec "$@"')
READ_TAG = """import socket
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
wire.bind(("port1", 0))
wire.setsockopt(263, 8, 1)  # PACKET_AUXDATA of SOL_PACKET has the tag, which the kernel removes.
wire.settimeout(20)
print(int.from_bytes(wire.recvmsg(2000, 64)[1][0][2][16:18], "little"))"""


class NamedServers(Nodes):
    def __init__(self, annulus):
        super().__init__(annulus)
        add_client_network()
        (self.directory / "nsswitch").write_text("hosts: files\n")
        for machine in *SERVERS, CLIENT:
            (self.directory / f"hosts{machine}").write_text("".join(
                f"{'127.0.1.1' if k == machine else f'{CLIENT_NETWORK}{k}'} db{k}\n"
                for k in (*SERVERS, CLIENT)))
        self.run("init", *(f"10.77.0.{k}" for k in SERVERS), "--device", DEVICES["af_packet", 1500],
                 "--client-hosts", "db1,db2,db3", "--dir", self.directory, "--data-dir", "data",
                 "--log-mb", 32, "--memory-mb", 64)
        text = self.file.read_text()
        text = text.replace("[process]", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"')
        self.file.write_text(text.replace("[server_defaults]", f"[server_defaults]\nvlan = {VLAN}"))

    def on(self, name):
        machine = name[-1] if name.startswith("server") else 1
        return [*in_namespace(machine), "unshare", "--mount", "sh", "-ec", PRIVATE_FILES,
                self.directory, str(machine)]

    def master_named_by(self, k):
        reply = run(*in_namespace(CLIENT), "redis-cli", "-h", f"{CLIENT_NETWORK}{k}", "-p", 26379,
                    "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "annulus", code=None)
        named = re.fullmatch(r"db(\d)\n6379\n", reply)
        return named and int(named[1])


def serves_in_a_vlan(cluster):
    """The servers find each other, and their frames have the tag."""
    for k in SERVERS:
        cluster.start(f"server{k}", "--auto")
    cluster.wait_until_healthy()
    assert int(run(*in_namespace("bridge"), sys.executable, "-c", READ_TAG)) == VLAN


def is_measured_from_a_client(cluster):
    """A load test gets all servers' counters, also with a file that names CPUs that it lacks."""
    copy = cluster.directory / "copy.toml"
    copy.write_text(cluster.file.read_text() + '[cores]\nworker = "4000"\n')
    (cluster.directory / "no-sockets").mkdir()
    report = run(*cluster.on(f"server{CLIENT}"), cluster.annulus, "bench", "load", "--host", "db1",
                 "--password-file", cluster.directory / "redis-password", "--config", copy, "--dir",
                 cluster.directory / "no-sockets", "--keys", 100, "--max-rate", 200, "--seconds", 1)
    assert re.search(r"(?m)^counters .*server1.*server2.*server3", report), report


def shows_its_ports(cluster):
    """`top` names the transport, shows the traffic of each server, and sums up the usual drops."""
    screen = cluster.run("top", "--once", "--dir", cluster.directory)
    assert "Network   DPDK on net_af_packet0, MTU 1500\n" in screen, screen
    assert "USUAL DROPS" in screen and "tx_drop_no_route" not in screen, screen
    assert len(re.findall(r"(?m)^server\d +in +[1-9]\d* +[\d.]+ +\d+ % +0 ", screen)) == 3, screen


def keeps_its_sentinels(cluster):
    """A new server needs a host on the clients' network."""
    before = cluster.file.read_text()
    done = cluster.cluster_command("replace", "server3", "server4", "--host", "10.77.0.4")
    assert done.returncode != 0 and "--client-host" in done.stderr, done
    assert cluster.file.read_text() == before


def replaces_an_unreachable_master(cluster):
    """The Sentinels name another master when one loses the clients' network."""
    old = eventually("there is a master", lambda: cluster.master_named_by(1))
    time.sleep(1)  # A proxy misses only the peers that its probes have once reached.
    ip("bridge", "link", "set", f"clients{old}", "nomaster")
    eventually("another master is named", lambda: all(
        cluster.master_named_by(k) in SERVERS - {old} for k in SERVERS - {old}))
    cluster.said(f"server{old}", "has lost the clients' network")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(perform(NamedServers(sys.argv[1]), serves_in_a_vlan, is_measured_from_a_client,
                     shows_its_ports, keeps_its_sentinels, replaces_an_unreachable_master))
