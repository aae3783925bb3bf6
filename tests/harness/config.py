"""Writes configuration files for the nodes and servers of a cluster."""

import itertools
import json

from harness.ports import free_port

CLUSTER_ID = 0x1234
ACCEPTORS = ("acceptor1", "acceptor2", "acceptor3")
REPLICAS = ("replica1", "replica2")
WITHOUT_PROXY = (*ACCEPTORS, *REPLICAS)
WITH_PROXY = (*WITHOUT_PROXY, "proxy1")
NODE_TABLES = {"acceptor": "[[acceptors]]", "replica": "[[replicas]]", "proxy": "[[proxies]]"}


class Literal(str):
    """A value that is written as it stands, such as a hexadecimal number."""


def table(header, /, **keys):
    """Returns the text of a TOML table. A key whose value is None is left out."""
    return f"{header}\n" + "".join(
        f"{key} = {value if isinstance(value, Literal) else json.dumps(value, default=str)}\n"
        for key, value in keys.items() if value is not None)


def kind_of(name):
    return name.rstrip("0123456789")


def node_table(name, /, **keys):
    """Returns the table of a node. Its name, such as replica3, tells its kind."""
    return table(NODE_TABLES[kind_of(name)], **keys)


class Config:
    """The tables of a configuration file. Nodes get free ports on loopback, and keep their sockets
    and data in `directory`. `cluster` and `process` are keys of those tables, and `log_mb` is that
    of every durable acceptor. Without `named`, the tables of nodes have no names."""

    def __init__(self, directory, names=(), named=True, log_mb=None, process=None, **cluster):
        self.directory, self.named, self.log_mb = directory, named, log_mb
        self.cluster = {"id": CLUSTER_ID, "dissemination": "fanout", **cluster}
        self.process = {"runtime": directory, **(process or {})}
        self.nodes, self.servers, self.services = {}, [], []
        self.ports, self.redis_ports = {}, {}
        self.ids = itertools.count(1)
        for name in names:
            self.add_node(name)

    def add_node(self, name, /, host="127.0.0.1", port=None, **keys):
        """Returns the text of the new table. `keys` add to the usual ones or replace them."""
        self.ports[name] = port or free_port()
        usual = {"name": name if self.named else None, "id": next(self.ids),
                 "address": f"{host}:{self.ports[name]}"}
        if kind_of(name) == "proxy":
            self.redis_ports[name] = free_port()
            usual["listen"] = f"127.0.0.1:{self.redis_ports[name]}"
        elif self.cluster.get("durability") == "disk":
            usual["directory"] = self.directory / name
            usual["log_mb"] = self.log_mb if kind_of(name) == "acceptor" else None
        self.nodes[name] = usual | keys
        return node_table(name, **self.nodes[name])

    def add_server(self, name, nodes, device=None):
        self.servers.append({"name": name, "nodes": list(nodes), "device": device})

    def is_on_network(self):
        """Whether a node has an address that is neither loopback nor that of a memif port."""
        devices = {node: each["device"] for each in self.servers for node in each["nodes"]}
        return any(not str(keys["address"]).startswith("127.") and
                   not (keys.get("device") or devices.get(name) or "").startswith("net_memif")
                   for name, keys in self.nodes.items())

    def text(self, more="", cluster=None, process=None):
        """`more` is appended. `cluster` and `process` have keys that differ in this file."""
        cluster, process = self.cluster | (cluster or {}), self.process | (process or {})
        if self.is_on_network():
            cluster["durability"] = cluster.get("durability") or "memory"
            process.setdefault("trusted_network", True)
        return "".join([table("[cluster]", **cluster), table("[process]", **process),
                        *(table("[[services]]", **keys) for keys in self.services),
                        *(table("[[servers]]", **keys) for keys in self.servers),
                        *(node_table(name, **keys) for name, keys in self.nodes.items()), more])
