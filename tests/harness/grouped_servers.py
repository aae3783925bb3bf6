"""A cluster from `annulus init` that is split and merged. serverN has the host 127.0.0.N."""

import re
import shutil

import redis

from harness.nodes import Nodes
from harness.ports import free_port
from harness.process import Process, run


def hosts(*numbers):
    return [f"127.0.0.{number}" for number in numbers]


class GroupedServers(Nodes):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.port, self.sentinel_port = free_port(), free_port()

    def init(self, *words):
        """The two settings that it adds let many servers and tests share a machine."""
        self.run("init", *words, "--dir", self.directory, "--data-dir", "data",
                 "--port", free_port(), "--redis-port", self.port, "--metrics-port", free_port(),
                 "--sentinel-port", self.sentinel_port)
        self.file.write_text(self.file.read_text().replace(
            "[process]\n", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"\n'))

    def start_servers(self, *numbers):
        for number in numbers:
            self.start(f"server{number}", "--auto")

    def discard(self, *numbers):
        """Stops servers without an acceptor, and empties their disks."""
        for number in numbers:
            self.running.pop(f"server{number}").stop()
            shutil.rmtree(self.directory / f"data/replica{number}")

    def command(self, *words, code=0):
        return run(self.annulus, "cluster", *words, "--config", self.file, code=code, timeout=600)

    def begin(self, *words):
        """Starts `annulus cluster WORDS`, and then the servers that it asks for."""
        process = Process([self.annulus, "cluster", *words, "--config", self.file])
        self.start_servers(*re.findall(r"--name server(\d+) --auto", process.said("--auto")))
        return process

    def grow(self, *words):
        process = self.begin(*words)
        assert process.wait(600) == 0, process.output()
        return process.output()

    def switch_to_backup(self, backup, folder, *words):
        """Writes the folder of a restore, with whose file servers start from now on."""
        told = self.run("restore", "--config", self.file, "--from", self.directory / backup,
                        "--to", self.directory / folder, *words)
        self.file = self.directory / folder / "cluster.toml"
        return told

    def groups(self):
        """Returns the numbers of the servers, by their partitions."""
        return {held: [int(name.removeprefix("replica")) for name in names]
                for held, names in self.report()["partitions"].items()}

    def listed(self):
        return [int(number) for number in re.findall(r'"server(\d+)"', self.file.read_text())]

    def connect(self, number=1):
        password = (self.directory / "redis-password").read_text().strip()
        return redis.Redis(*hosts(number), self.port, password=password, socket_timeout=60,
                           decode_responses=True)
