#!/usr/bin/env python3
"""Servers with host names, a secret and disks, which start before their names resolve, move to
other addresses, and are joined by one that their files do not list. Every process has a private
hosts file, and uses no DNS.

usage: netns.sh 5 1500 host_names.py ANNULUS KV_CLIENT udp|dpdk
"""

import json
import os
import sys

from harness.namespaces import DEVICES, in_namespace
from harness.nodes import Nodes, perform
from harness.process import run
from harness.redis_clients import expect, require_clients
from harness.waiting import eventually

PRIVATE_FILES = ('mount --bind "$0/hosts$1" /etc/hosts; mount --bind "$0/nsswitch" '
                 '/etc/nsswitch.conf; mount --bind "$0/cgroup" /sys/fs/cgroup; shift; exec "$@"')


class NamedServers(Nodes):
    """Server K has the host name dbK. Its Redis port listens on that name, or on [::]."""

    def __init__(self, annulus, kv_client, transport):
        super().__init__(annulus)
        self.kv_client, self.dpdk = os.path.abspath(kv_client), transport == "dpdk"
        self.machines = {"server1": 1, "server2": 2, "server3": 3, "server4": 4, "admin": 1}
        self.writes = 0
        (self.directory / "nsswitch").write_text("hosts: files\n")
        (self.directory / "cgroup").mkdir()
        (self.directory / "cgroup/memory.max").write_text(f"{48 << 20}\n")
        for machine in range(1, 6):
            run(*in_namespace(machine), "sysctl", "-w", "net.ipv6.conf.lo.disable_ipv6=0")
        self.run("keygen", self.directory / "key")
        network = 'dissemination = "fanout"\nmtu = 1280'
        if self.dpdk:
            network = 'group = "239.10.0.1:4100"'
        text = (f'[cluster]\nid = 7\ndurability = "disk"\ntransport = "{transport}"\n'
                f'{network}\nsecret_file = "key"\n'
                '[[services]]\nname = "kv"\nmemory_mb = 64\n'
                f'[process]\nidle = "sleep"\nmetrics = "[::1]:9464"\nruntime = "{self.directory}"\n'
                'trusted_network = true\n'
                + self.tables(1) + self.tables(2) + self.tables(3))
        self.file.write_text(text)
        self.path("server4").write_text(text + self.tables(4))
        # With this file, a tool finds no local sockets and has to use the network.
        self.remote_file = self.directory / "remote.toml"
        self.remote_file.write_text(text.replace(f'"{self.directory}"', f'"{self.directory}/no"'))

    def tables(self, k):
        text = f'[[servers]]\nnodes = ["acceptor{k}", "replica{k}", "proxy{k}"]\n'
        text += f'device = "{DEVICES["af_packet", 1500]}"\n' * self.dpdk
        for i, (table, kind) in enumerate([("acceptors", "acceptor"), ("replicas", "replica"),
                                           ("proxies", "proxy")]):
            text += (f'[[{table}]]\nname = "{kind}{k}"\nid = {3 * k + i}\n'
                     f'address = "db{k}:{4000 + i}"\n' + "log_mb = 32\n" * (kind == "acceptor"))
            if kind != "proxy":
                text += f'directory = "{self.directory}/{kind}{k}"\n' + "joins = true\n" * (k == 4)
        host = "[::]" if self.dpdk or k == 2 else f"db{k}"
        return (text + f'listen = "{host}:6379"\nsentinel_listen = "{host}:26379"\n'
                + f'announce_host = "db{k}"\n' * (host == "[::]"))

    def path(self, name):
        return self.directory / "grown.toml" if name == "server4" else self.file

    def on(self, name):
        machine = str(self.machines[name])
        return [*in_namespace(machine), "unshare", "--mount", "sh", "-ec", PRIVATE_FILES,
                self.directory, machine]

    def address(self, k):
        return f"10.77.0.{self.machines[f'server{k}'] + 100 * self.dpdk}"

    def publish(self, *servers, machines=range(1, 6)):
        """Makes just these names resolve. Machine 1 has Debian's entry for its own name."""
        for machine in machines:
            (self.directory / f"hosts{machine}").write_text("".join(
                f"{'127.0.1.1' if k == machine == 1 and not self.dpdk else self.address(k)} db{k}\n"
                for k in servers))

    def cli(self, k, *words, host=None):
        machine = self.machines[f"server{k}"]
        return run(*in_namespace(machine), "redis-cli", "-h", host or f"10.77.0.{machine}", *words,
                   code=None).strip()

    def serves(self, k):
        """The server takes a write, and has all earlier ones."""
        self.writes += 1
        eventually(f"server{k} serves", lambda: self.cli(k, "SADD", "set", self.writes).isdigit()
                   and self.cli(k, "SCARD", "set") == str(self.writes))

    def tool(self, *words):
        return run(*self.on("admin"), self.annulus, *words)


def late_names(cluster):
    """Servers wait for their own names and for those of their peers."""
    cluster.publish(1)
    for k in 1, 2, 3:
        cluster.start(f"server{k}", "--auto")
    cluster.said("server1", "cannot resolve 'db2'", "the cgroup's memory limit is 48 MiB")
    cluster.publish(1, 2)
    cluster.said("server1", f"db2 is now at {cluster.address(2)}")
    cluster.said("server3", "waits for its host name")
    cluster.publish(1, 2, 3)
    for k in 1, 2, 3:
        cluster.serves(k)
    cluster.wait_until_healthy()


def ipv6_ports(cluster):
    """The TCP ports take IPv6, and Sentinels answer with names."""
    assert " addr=[::1]:" in cluster.cli(2, "CLIENT", "INFO", host="::1")
    assert " addr=10.77.0.2:" in cluster.cli(2, "CLIENT", "INFO")
    eventually("a master is named", lambda: cluster.cli(
        2, "-p", 26379, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "annulus", host="::1").split()
        in ([f"db{k}", "6379"] for k in (1, 2, 3)))
    fetch = ("import http.client; c = http.client.HTTPConnection('::1', 9464);"
             "c.request('GET', '/metrics'); print(c.getresponse().read())")
    assert "annulus_" in run(*in_namespace(2), sys.executable, "-c", fetch)


def new_address(cluster):
    """A server returns at another address before its name does, and votes again."""
    cluster.kill("server3")
    cluster.serves(1)
    cluster.machines["server3"] = 5
    if not cluster.dpdk:
        cluster.start("server3")
        cluster.said("server3", "10.77.0.3, which is not an address of this machine")
    cluster.publish(1, 2, 3, machines=[5])
    if cluster.dpdk:
        cluster.start("server3")
    cluster.said("server2", f"packets of 'db3' from {cluster.address(3)} are ignored")
    cluster.publish(1, 2, 3)
    cluster.said("server2", f"db3 is now at {cluster.address(3)}")
    cluster.kill("server1")
    cluster.serves(3)


def tools_and_clients(cluster):
    """Tools and native clients work although the first name in the file does not resolve."""
    cluster.publish(2, 3)
    cluster.tool("backup", "--config", cluster.remote_file, "--to", cluster.directory / "backup")
    if not cluster.dpdk:
        assert "increments: 1000" in run(*cluster.on("admin"), cluster.kv_client, cluster.file)
        expect(cluster.cli(2, "GET", "greeting"), "hello")


def unlisted_server(cluster):
    """Servers and tools learn the name of a new server from their peers."""
    cluster.publish(1, 2, 3, 4)
    cluster.start("server1")
    cluster.wait_until_healthy()
    cluster.start("server4")
    for node in "replica4", "acceptor4":
        cluster.tool("cluster", "add", node, "--config", cluster.path("server4"))
    cluster.serves(4)
    cluster.settle()
    cluster.kill("server4")
    cluster.machines["server4"] = 3
    cluster.publish(1, 2, 3, 4)
    cluster.start("server4")
    cluster.said("server2", f"db4 is now at {cluster.address(4)}")

    def is_shown():
        report = cluster.tool("cluster", "status", "--json", "--config", cluster.remote_file)
        return any(node["address"] == "db4:4000" and node["told"]
                   for node in json.loads(report)["nodes"])
    eventually("a tool with the old file reaches the new server", is_shown)


def name_service_outage(cluster):
    """The servers keep the addresses that they know."""
    cluster.publish()
    cluster.said("server2", "cannot resolve 'db4'")
    cluster.kill("server1")
    cluster.serves(2)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(NamedServers(*sys.argv[1:]), late_names, ipv6_ports, new_address,
                     tools_and_clients, unlisted_server, name_service_outage))
