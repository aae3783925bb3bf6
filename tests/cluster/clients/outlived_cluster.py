#!/usr/bin/env python3
"""A proxy in a process of its own keeps running while its cluster is founded anew. Nothing that it
knows of the first cluster may count in the second.

usage: outlived_cluster.py ANNULUS
"""

import socket
import sys

from harness.config import WITH_PROXY, WITHOUT_PROXY
from harness.nodes import ConfiguredNodes, perform
from harness.redis_clients import RedisClients, expect
from harness.waiting import eventually


def proxy_starts_again(cluster):
    """It closes its connections, and forgets the users of the first cluster."""
    cluster.bootstrap()
    cluster.wait_until_ready(*WITH_PROXY)
    clients = RedisClients(cluster.port)
    expect(clients.cli("ACL", "SETUSER", "shop", "on", ">word", "~*", "+@all"), "OK")
    expect(clients.cli("SET", "counter", "100"), "OK")
    with socket.create_connection(("127.0.0.1", int(cluster.port)), timeout=30) as subscriber:
        subscriber.sendall(b"SUBSCRIBE news\r\n")
        assert b"subscribe" in subscriber.recv(100)
        cluster.kill(*WITHOUT_PROXY)
        cluster.bootstrap(*WITHOUT_PROXY)
        cluster.said("proxy1", "its cluster has been founded anew")
        expect(subscriber.recv(100), b"")
    eventually("the proxy listens again",
               lambda: cluster.log("proxy1").read_text().count("telemetry ") == 2)
    expect([clients.cli("INCR", "counter") for _ in range(3)], ["1", "2", "3"])
    expect(clients.cli("ACL", "USERS"), "default")


if __name__ == "__main__":
    sys.exit(perform(ConfiguredNodes(sys.argv[1], WITH_PROXY), proxy_starts_again))
