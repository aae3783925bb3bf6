"""Three servers that each have an acceptor, a replica and a proxy, with one configuration file."""

from contextlib import suppress

from harness.nodes import ConfiguredNodes
from harness.redis_nodes import Client
from harness.waiting import eventually

SERVERS = ("server1", "server2", "server3")


class FullServers(ConfiguredNodes):
    """`host` is the servers' address, in which {} stands for a server's number."""

    def __init__(self, annulus, durability="disk", host="127.0.0.1"):
        super().__init__(annulus, (), log_mb=16, durability=durability, process={"idle": "sleep"})
        for number, server in enumerate(SERVERS, 1):
            nodes = [f"{kind}{number}" for kind in ("acceptor", "replica", "proxy")]
            self.config.add_server(server, nodes)
            for node in nodes:
                self.config.add_node(node, host.format(number))
        self.configure_all()

    def path(self, name):
        return self.file

    def write(self, number, *words):
        """Repeats an idempotent command on a server until it succeeds, and returns the reply."""
        def attempt():
            port = self.config.redis_ports[f"proxy{number}"]
            with suppress(OSError, AssertionError), Client(port) as client:
                reply = client(*words)
                return not str(reply).startswith("-") and [reply]
        return eventually(f"server{number} executes {words[0]}", attempt)[0]


def is_created(cluster):
    """Three servers create a cluster."""
    for server in SERVERS:
        cluster.start(server, "--bootstrap")
    cluster.wait_until_healthy()
