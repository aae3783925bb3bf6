"""Three servers and a standby at a second site, in the namespaces of `netns.sh --kernel 4 6 1500`.

Nodes 1 to 3 are the servers, in 10.77.0.0/24, and node 4 is their router. Node 5 is the router of
10.77.1.0/24, and node 6 the standby. A long line joins the routers.
"""

import re
import sys
from pathlib import Path

from harness.namespaces import DEVICES, in_namespace, ip, namespace
from harness.nodes import Nodes
from harness.process import run
from harness.servers import Connection
from harness.telemetry import ask
from harness.waiting import eventually

SERVERS = ("server1", "server2", "server3")
NEAR_ROUTER, FAR_ROUTER, STANDBY = 4, 5, 6


def standby_lag_ms(directory, name="standby1"):
    """Returns None until the standby has caught up."""
    if not (directory / f"{name}-replica.sock").exists():
        return None
    try:
        told = ask(directory, f"{name}-replica", "/status")
    except OSError:
        return None
    return None if told.get("waits") else told.get("standby_lag_ms")


def await_standby(directory, name="standby1", seconds=60):
    eventually(f"{name} has caught up",
               lambda: standby_lag_ms(directory, name) in range(500), seconds)


def lay_out_sites(transport):
    ip("bridge", "link", "add", "bridge2", "up", "type", "bridge")
    for node in FAR_ROUTER, STANDBY:
        ip("bridge", "link", "set", f"port{node}", "master", "bridge2")
    ip(FAR_ROUTER, "address", "add", "10.77.1.5/24", "dev", "e0")
    for router, far in (NEAR_ROUTER, "10.77.1.0/24"), (FAR_ROUTER, "10.77.0.0/24"):
        ip(router, "tuntap", "add", "wan", "mode", "tun")
        ip(router, "link", "set", "wan", "txqueuelen", 4096, "up")
        ip(router, "route", "add", far, "dev", "wan")
        run(*in_namespace(router), "sysctl", "-w", "net.ipv4.ip_forward=1")
    for node in (1, 2, 3, STANDBY) if transport == "udp" else ():
        subnet, router = ("10.77.1.", FAR_ROUTER) if node == STANDBY else ("10.77.0.", NEAR_ROUTER)
        ip(node, "address", "add", f"{subnet}{node}/24", "dev", "e0")
        ip(node, "route", "add", "10.77.0.0/16", "via", f"{subnet}{router}")


class TwoSites(Nodes):
    def __init__(self, annulus, transport, log_mb=32, memory_mb=64):
        super().__init__(annulus)
        self.transport = transport
        lay_out_sites(transport)
        port = ["--device", DEVICES["af_packet", 1500]] if transport == "dpdk" else []
        self.run("init", "10.77.0.1", "10.77.0.2", "10.77.0.3", *port, "--dir", self.directory,
                 "--data-dir", "data", "--log-mb", log_mb, "--memory-mb", memory_mb)
        text = self.file.read_text().replace(
            "[process]", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"')
        routers = 'routers = ["10.77.0.4/24", "10.77.1.5/24"]' if port else ""
        text = text.replace("[server_defaults]", f"[server_defaults]\n{routers}")
        self.file.write_text(text)

    def on(self, name):
        return in_namespace(name[-1] if name in SERVERS else STANDBY if "standby" in name else 1)

    def start_first_site(self):
        for name in SERVERS:
            self.start(name, "--auto")
        self.wait_until_healthy()

    def add_standby(self):
        with self.file.open("a") as file:
            file.write('[[servers]]\nname = "standby1"\nhost = "10.77.1.6"\nstandby = true\n')
            if self.transport == "dpdk":
                # The ring of an af_packet device stands for the receive queue of a card.
                device = DEVICES["af_packet", 1500].replace("framecnt=512", "framecnt=4096")
                file.write(f'device = "{device}"\n')

    def lay_line(self, round_trip_ms):
        if "line" in self.running:
            self.kill("line")
        self.launch("line", [sys.executable, Path(__file__).with_name("long_line.py"), NEAR_ROUTER,
                             FAR_ROUTER, round_trip_ms])
        self.wait_until_ready("line")

    def start_standby(self):
        self.start("standby1", "--auto")
        await_standby(self.directory)

    def redis_host(self, node):
        """Returns the address of a node's Redis port, for a client in its own namespace."""
        return "127.0.0.1" if self.transport == "dpdk" else f"10.77.{int(node == STANDBY)}.{node}"

    def connect(self, node):
        with namespace(node):
            connection = Connection(6379, host=self.redis_host(node))
        password = (self.directory / "redis-password").read_text().strip()
        assert re.match(rb"\+OK", connection.call("AUTH", password))
        return connection
