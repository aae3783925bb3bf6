#!/usr/bin/env python3
"""Three servers, a process each, as `annulus dev --processes` starts them: over udp, or over memif
with one DPDK port each. Every server keeps its telemetry sockets in a directory of its own, so
commands see only the local nodes, as they do on separate machines.

usage: three_servers.py ANNULUS udp|memif
"""

import json
import os
import re
import socket
import sys
import tomllib
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.config import node_table
from harness.dev import Dev
from harness.nodes import Nodes, acceptors_settled, perform
from harness.ports import free_port
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import counter, snapshots
from harness.waiting import eventually

SERVERS = {"server1": ["acceptor1", "replica1"], "server2": ["acceptor2", "replica2"],
           "server3": ["acceptor3", "proxy1"]}


class Servers(Nodes):
    def __init__(self, annulus, transport):
        super().__init__(annulus)
        self.transport = transport
        self.clients = RedisClients(free_port())
        self.metrics = free_port()
        self.text = ""
        self.written = 0

    def path(self, name):
        """The file as it lies on that server, or on a machine where nothing runs."""
        path = self.directory / f"{name}.toml"
        own = f'runtime = "{self.directory}/run-{name}"'
        if name == "server1":
            own += f'\nmetrics = "127.0.0.1:{self.metrics}"'
        path.write_text(re.sub(r"^runtime = .*$", own, self.text, flags=re.M))
        return path

    def run_on(self, machine, *words, code=0):
        return self.run(*words, "--config", self.path(machine), code=code)

    def report_on(self, machine, what, condition):
        def look():
            told = json.loads(self.run_on(machine, "cluster", "status", "--json"))
            told["standing"] = {node["name"]: node["standing"] for node in told["nodes"]}
            return condition(told) and told
        return eventually(what, look)

    def is_healthy(self, machine):
        return self.report_on(machine, "the cluster is healthy",
                              lambda told: told["healthy"] and acceptors_settled(told))

    def serves(self):
        """It takes a write, and has all earlier ones."""
        self.written += 1
        expect(self.clients.cli("SET", f"key{self.written}", "v" * 20_000), "OK")
        expect(self.clients.cli("EXISTS", *(f"key{i + 1}" for i in range(self.written))),
               str(self.written))

    def add_replica(self, name, number, server, directory):
        """Lists a replica that joins, and restarts its server."""
        first = tomllib.loads(self.text)["acceptors"][list(SERVERS).index(server)]
        self.text = self.text.replace(f'nodes = ["{first["name"]}"',
                                      f'nodes = ["{first["name"]}", "{name}"')
        self.text += "\n" + node_table(
            name, name=name, id=number, joins=True, directory=directory,
            address=f"{first['address'].split(':')[0]}:{free_port()}")
        expect(self.running[server].stop(), 0)
        self.start(server)
        self.said(server, f"{name}: waits to be admitted")

    def members_are_told_over_the_network(self, replicas):
        """Without an acceptor's telemetry socket, which would tell them too."""
        beside_proxy = self.directory / "run-beside-proxy"
        beside_proxy.mkdir()
        (beside_proxy / "proxy1.sock").symlink_to(self.directory / "run-server3/proxy1.sock")

        def members():
            return self.report_on("beside-proxy", "a status", bool)["members"] or {"replicas": []}
        eventually("the members are told", lambda: len(members()["replicas"]) == replicas, 20)

    def scrape(self, path="/metrics"):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics}{path}", timeout=30) as page:
            return page.read().decode()


def dev_runs_three_servers(cluster):
    """`dev --processes` starts three processes, at the MTU that it is given."""
    with Dev(cluster.annulus, "--processes", "--transport", cluster.transport, "--mtu", "9000",
             "--durability", "disk", "--log-mb", "32", directory=cluster.directory,
             port=cluster.clients.port) as dev:
        pids = dev.wait_until_ready().pids()
        expect(set(pids) - {"hub"}, set(SERVERS))
        found = snapshots(cluster.annulus, cluster.directory, *sum(SERVERS.values(), []))
        for server, nodes in SERVERS.items():
            for node in nodes:
                expect(found[node]["pid"], pids[server])
        cluster.serves()
        assert counter(found["acceptor1"], "stage.worker", "turns") == 0, "that is replica1's"
        dev.interrupt()
    cluster.text = re.sub(r"metrics = .*\n", "", (cluster.directory / "cluster.toml").read_text())
    expect(tomllib.loads(cluster.text)["cluster"]["mtu"], 9000)


def servers_start_by_name(cluster):
    """The same cluster starts from its disks, and each process says `ready` once."""
    if cluster.transport == "memif":
        cluster.launch("hub", [cluster.annulus, "hub", "--dir", cluster.directory / "hub",
                               "--ports", "3", "--mtu", "9000"])
        cluster.said("hub", "ready\n")
    for server in SERVERS:
        cluster.start(server)
    for server, nodes in SERVERS.items():
        told = cluster.said(server, "\nready\n", *(f"{node}: serves\n" for node in nodes))
        expect(told.count("ready\n"), 1)
    cluster.serves()


def status_is_told_on_each_server(cluster):
    """Each server learns how the nodes of the others stand."""
    for server in SERVERS:
        told = cluster.is_healthy(server)
        expect([told["standing"][name] for name in ("replica1", "replica2", "proxy1")],
               ["executes", "executes", "serves"])


def one_metrics_port(cluster):
    """It has all nodes of the process, and what their transports dropped."""
    page = cluster.scrape()
    for name in ("annulus_port_out_of_service", "annulus_port_hangs_total"):
        assert (f'{name}{{node="acceptor1"}} 0\n' in page) == (cluster.transport == "memif"), name
    for node in SERVERS["server1"]:
        assert f'annulus_serving{{node="{node}"}} 1\n' in page, page
        for reason in ("rx_drop_no_buffer", "tx_drop_full"):
            sample = f'annulus_dropped_total{{node="{node}",stage="transport",reason="{reason}"}}'
            assert sample in page, sample
    samples = [line.rsplit(" ", 1)[0] for line in page.splitlines() if not line.startswith("#")]
    expect(len(set(samples)), len(samples))
    try:
        cluster.scrape("/tunnel?survey")
        raise AssertionError("whoever may scrape must not make the server send")
    except urllib.error.HTTPError as error:
        expect(error.code, 404)


def dpdk_telemetry_has_the_counters(cluster):
    """DPDK's own socket serves the counters of all nodes of the process."""
    base = "/var/run" if os.getuid() == 0 else os.environ.get("XDG_RUNTIME_DIR", "/tmp")
    pid = cluster.running["server1"].pid

    def counters(path):
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.settimeout(30)
            if connection.connect_ex(str(path)) != 0:
                return None
            if json.loads(connection.recv(65_536))["pid"] != pid:
                return None
            connection.send(b"/annulus/counters,replica1/transport")
            return json.loads(connection.recv(65_536))["/annulus/counters"]
    found = [counters(path) for path in Path(base, "dpdk/annulus-server1").glob("dpdk_telemetry*")]
    assert any(each and each["rx_frames"] > 0 for each in found), found


def surveys_share_the_port(cluster):
    """Several commands ask through one server at once, while a backup has its tunnel."""
    config = cluster.path("server1")

    def status(_):
        return json.loads(cluster.run("cluster", "status", "--json", "--config", config))

    with socket.socket(socket.AF_UNIX) as backup, ThreadPoolExecutor(4) as commands:
        backup.connect(str(cluster.directory / "run-server1/acceptor1.sock"))
        backup.sendall(b"GET /tunnel? HTTP/1.0\r\n\r\n")
        expect(backup.recv(4, socket.MSG_WAITALL), b"ATUN")
        for told in commands.map(status, range(8)):
            assert told["network_reached"] and all(node["told"] for node in told["nodes"]), told


def device_is_not_shared(cluster):
    """A second process does not get the port of a server that runs."""
    told = cluster.run_on("elsewhere", "node", "--name", "replica1", code=1)
    assert "another process already drives device" in told, told


def unreachable_is_not_dead(cluster):
    """Where nothing can be asked, status says that, and does not advise removing anybody."""
    told = cluster.run_on("elsewhere", "cluster", "status", code=1)
    assert "state of the cluster is unknown" in told, told
    told += cluster.run_on("elsewhere", "cluster", "status", "--json", code=1)
    assert not re.search("remove|silent since|is silent|does not serve", told), told


def server_is_killed_and_restarted(cluster):
    """The other two serve meanwhile, and tell what is missing."""
    cluster.kill("server1")
    cluster.serves()
    told = cluster.report_on("server2", "the rest serves", lambda told: told["serves"])
    expect([told["standing"][node] for node in SERVERS["server1"]], ["silent", "silent"])
    cluster.start("server1")
    cluster.said("server1", "\nready\n")
    cluster.is_healthy("server3")
    cluster.serves()


def replica_joins_beside_others(cluster):
    """The other nodes of its process serve while it waits to be admitted."""
    cluster.add_replica("replica3", 7, "server3", cluster.directory / "replica3")
    told = cluster.said("server3", "acceptor3: serves", "proxy1: serves")
    assert "\nready\n" not in told, told
    cluster.serves()
    cluster.report_on("server2", "replica3 is seen to wait",
                      lambda told: told["standing"]["replica3"] == "waits to be admitted")
    cluster.run_on("server2", "cluster", "add", "replica3")
    cluster.said("server3", "replica3: serves", "\nready\n")
    expect(cluster.is_healthy("server1")["standing"]["replica3"], "executes")
    cluster.members_are_told_over_the_network(3)


def removed_node_ends_alone(cluster):
    """The acceptor of the same process goes on."""
    cluster.run_on("server1", "cluster", "remove", "replica1", "--seconds", "60")
    cluster.said("server1", "replica1: was removed", "replica1: has ended; the other nodes")
    assert not (cluster.directory / "run-server1/replica1.sock").exists()
    assert 'node="replica1"' not in cluster.scrape()
    cluster.is_healthy("server1")
    # The file still lists the replica, which must not hold up a rolling restart.
    cluster.run_on("server1", "cluster", "wait", "--name", "server1", "--timeout", "60")
    cluster.serves()


def failed_node_ends_alone(cluster):
    """A replica fails for its disk once it is admitted; the exit status tells of it in the end."""
    cluster.text = cluster.text.replace('"acceptor1", "replica1"', '"acceptor1"')
    if cluster.transport == "memif":  # no node outside of a server may have its address
        cluster.text = re.sub(r'\[\[replicas\]\]\nname = "replica1"[^[]*', "", cluster.text)
    cluster.add_replica("replica4", 8, "server1", cluster.directory / "cluster.toml/replica4")
    cluster.run_on("server2", "cluster", "add", "replica4")
    cluster.said("server1", "error: ", "replica4: has ended; the other nodes")
    assert 'annulus_serving{node="replica4"} 0\n' in cluster.scrape()
    try:
        readiness = cluster.scrape("/ready")
    except urllib.error.HTTPError as refusal:
        readiness = refusal.read().decode()
    assert "replica4 has ended" in readiness, readiness
    cluster.run_on("server1", "cluster", "remove", "replica4", "--seconds", "60")
    assert "\nready\n" not in (told := cluster.log("server1").read_text()), told
    cluster.serves()


def last_node_ends_the_process(cluster):
    """An acceptor is removed by a command on its own server."""
    cluster.run_on("server1", "cluster", "remove", "acceptor1", "--seconds", "60")
    expect(cluster.running.pop("server1").wait(timeout=60), 1)
    cluster.serves()


def failed_start_ends_the_process(cluster):
    """A proxy that cannot listen keeps the other nodes from starting, unless it is left out."""
    cluster.kill("server3")
    with socket.create_server(("127.0.0.1", int(cluster.clients.port))):
        told = cluster.run_on("server3", "node", "--name", "server3", code=1)
    assert cluster.clients.port in told and "acceptor3" not in told, told
    cluster.start("acceptor3,replica3")
    cluster.said("acceptor3,replica3", "acceptor3: serves", "replica3: serves", "\nready\n")


def main():
    require_clients()
    cluster = Servers(*sys.argv[1:3])
    over_dpdk = [dpdk_telemetry_has_the_counters, surveys_share_the_port, device_is_not_shared,
                 unreachable_is_not_dead] if cluster.transport == "memif" else []
    return perform(cluster, dev_runs_three_servers, servers_start_by_name,
                   status_is_told_on_each_server, one_metrics_port, *over_dpdk,
                   server_is_killed_and_restarted, replica_joins_beside_others,
                   removed_node_ends_alone, failed_node_ends_alone, last_node_ends_the_process,
                   failed_start_ends_the_process)


if __name__ == "__main__":
    sys.exit(main())
