#!/usr/bin/env python3
"""A cluster on a network: 3 acceptors, 2 replicas and a proxy, each a process with a DPDK port and
a network namespace of its own, under stock Redis clients. A second proxy has no such port: it
speaks to the same nodes through the kernel's sockets. An acceptor is killed on the way.

Usage: netns_cluster_test.py ANNULUS (af_packet|af_xdp)     (under netns.sh --kernel 7 7 1500)
"""

import random
import subprocess
import sys
import time

from harness.config import Config
from harness.namespaces import DEVICES, in_namespace, kernel_has_xdp
from harness.nodes import Nodes, perform
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import replicas_agree, snapshots
from peers import eventually

MTU = 1500
REDIS_PORT = 6379
# Node K of the network is 10.77.0.K. The kernel has an address on the last one only.
NODES = ["acceptor1", "acceptor2", "acceptor3", "replica1", "replica2", "proxy1", "proxy2"]
BY_KERNEL = "proxy2"


def configuration(driver, directory, cluster_id):
    """The nodes' file, or with driver None the same cluster for a process with kernel sockets."""
    # Each node has an address, but not a machine, of its own: they share its cores.
    config = Config(directory, process={"idle": "yield"}, id=cluster_id, dissemination=None,
                    transport="dpdk" if driver else "udp", mtu=MTU, group="239.77.0.1:4100")
    for number, name in enumerate(NODES, 1):
        is_proxy = name.startswith("proxy")
        if not (is_proxy and (name == BY_KERNEL) == bool(driver)):
            config.add_node(name, f"10.77.0.{number}", 4000, id=number,
                            listen=f"127.0.0.1:{REDIS_PORT}" if is_proxy else None,
                            device=DEVICES[driver, MTU] if driver else None)
    return config.text()


class Cluster(Nodes):
    def __init__(self, annulus, driver):
        super().__init__(annulus)
        cluster_id = random.getrandbits(62) | 1
        for name, its_driver in (("acceptor1", driver), (BY_KERNEL, None)):
            self.path(name).write_text(configuration(its_driver, self.directory, cluster_id))
            self.run("config", "check", self.path(name))

    def path(self, name):
        return self.directory / ("kernel.toml" if name == BY_KERNEL else "nodes.toml")

    def on(self, name):
        return in_namespace(NODES.index(name) + 1)

    def clients(self, name):
        """Clients of a proxy that serves."""
        prefix = self.on(name)
        clients = RedisClients(REDIS_PORT, prefix)

        def served():
            assert self.running[name].poll() is None, f"{name} has ended"
            return subprocess.run([*prefix, "redis-cli", "-p", str(REDIS_PORT), "GET", "none"],
                                  capture_output=True, timeout=30).stdout == b"\n"
        eventually(f"{name} serves", served, 60)
        return clients


def exercise(cluster):
    """Both proxies serve, also without an acceptor, and every process ends cleanly."""
    for name in NODES:
        cluster.start(name, *["--bootstrap"] * name.startswith("acceptor"),
                      subcommand="proxy" if name.startswith("proxy") else "node")
    clients = cluster.clients("proxy1")
    clients.commands_work()
    print("redis-cli through the proxy with a DPDK port: ok", flush=True)
    clients.benchmark_works(2_000)

    kernel = cluster.clients(BY_KERNEL)
    expect(kernel.cli("GET", "k"), "vw")
    expect(kernel.cli("INCR", "n"), "3")
    expect(kernel.cli("BT.RANGE", "1", "4").split(), ["1", "value1", "3", "value3"])
    kernel.benchmark_works(2_000)
    expect(clients.cli("GET", "n"), "3")
    print("redis-cli through the proxy with kernel sockets: ok", flush=True)

    replicas_agree(cluster.annulus, str(cluster.directory))
    found = snapshots(cluster.annulus, str(cluster.directory), *NODES)
    assert set(found) == set(NODES), found.keys()
    cluster.kill("acceptor2")
    started = time.monotonic()
    for i in range(20):
        expect(clients.cli("SET", f"after{i}", str(i)), "OK")
    expect(kernel.cli("GET", "after19"), "19")
    print(f"20 writes after an acceptor's death: {time.monotonic() - started:.2f} s", flush=True)
    processes = dict(cluster.running)
    cluster.stop()
    for name, process in processes.items():
        assert process.returncode == 0, f"{name} ended with {process.returncode}"


def main():
    annulus, driver = sys.argv[1], sys.argv[2]
    require_clients()
    if driver == "af_xdp" and not kernel_has_xdp():
        print("this kernel has no AF_XDP sockets")
        return 77
    return perform(Cluster(annulus, driver), exercise)


if __name__ == "__main__":
    sys.exit(main())
