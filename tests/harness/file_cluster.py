"""A cluster with one configuration file, which a test edits as an operator does: three acceptors,
two replicas and a proxy, by default in tables without names."""

import re

from harness.config import WITH_PROXY
from harness.nodes import ConfiguredNodes
from harness.redis_clients import RedisClients


class FileCluster(ConfiguredNodes):
    def __init__(self, annulus, durability="disk", named=False, **cluster):
        super().__init__(annulus, WITH_PROXY, named=named, log_mb=16, process={"idle": "sleep"},
                         id=4711, mtu=9000, durability=durability, **cluster)
        self.disk = durability == "disk"
        self.clients = RedisClients(self.port)

    def path(self, name):
        return self.file

    def append(self, text):
        self.file.write_text(self.file.read_text() + text)

    def add_table(self, name, **keys):
        self.append(self.config.add_node(name, name=name, **keys))

    def add_joiner(self, name, **keys):
        self.add_table(name, joins=True, **keys)
        self.start(name)

    def delete_table(self, name):
        address = f':{self.ports.pop(name)}"'
        tables = re.split(r"(?=^\[\[)", self.file.read_text(), flags=re.M)
        self.file.write_text("".join(table for table in tables if address not in table))

    def edit(self, old, new):
        assert old in self.file.read_text(), old
        self.file.write_text(self.file.read_text().replace(old, new))

    def change(self, *words):
        return self.run("cluster", *words, "--config", self.file, "--seconds", "60")
