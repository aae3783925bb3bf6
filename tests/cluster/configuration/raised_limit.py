#!/usr/bin/env python3
"""Raises the memory limit as the manual says, in the file of `annulus init`, and in that of release
0.5, which has no [[services]]. `config check` refuses what a server with data would refuse.

usage: raised_limit.py ANNULUS
"""

import re
import sys

from harness import ROOT
from harness.nodes import Nodes, perform
from harness.page import Page
from harness.ports import free_port
from harness.redis_clients import expect
from harness.servers import Connection
from harness.waiting import eventually

SERVERS = ("server1", "server2", "server3")
SERVICE_TABLES = r'\[\[services\]\]\nname = "\w+"\nmemory_mb = \d+\n'


class Servers(Nodes):
    def create(self, edit=lambda text: text):
        self.port = free_port()
        self.run("init", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--dir", self.directory,
                 "--data-dir", "data", "--log-mb", 16, "--memory-mb", 64, "--port", free_port(),
                 "--redis-port", self.port, "--sentinel-port", self.port + 1,
                 "--metrics-port", free_port())
        process = f'[process]\nidle = "sleep"\nruntime = "{self.directory}"\n'
        self.file.write_text(edit(self.file.read_text()).replace("[process]\n", process))
        for name in SERVERS:
            self.start(name, "--auto")
        self.wait_until_healthy()
        expect(self.call("SET", "k", "v"), b"+OK\r\n")

    def call(self, *words):
        with Connection(self.port) as client:
            client.call("AUTH", (self.directory / "redis-password").read_text().strip())
            return client.call(*words)

    def expect_limit(self, memory_mb):
        eventually(f"the limit is {memory_mb} MiB",
                   lambda: b"\n%d\r" % (memory_mb << 20) in self.call("CONFIG", "GET", "maxmemory"))

    def expect_refused(self, text, reason):
        changed = self.directory / "changed.toml"
        changed.write_text(text)
        for options in ([], ["--name", "server2"]):
            told = self.run("config", "check", changed, *options, code=1)
            assert reason in told, told

    def roll_out(self, text):
        self.file.write_text(text)
        self.run("config", "check", self.file)
        for name in SERVERS:
            self.kill(name)
            self.start(name, "--auto")
            self.wait_until_ready(name)
            self.wait_until_healthy()
        expect(self.call("GET", "k"), b"$1\r\nv\r\n")


def present_file(servers):
    """The limit that `init` wrote is in effect, and rises."""
    servers.create()
    servers.expect_limit(64)
    text = servers.file.read_text()
    servers.expect_refused(text.replace("hash_tags = true", ""), "hash_tags = true")
    servers.expect_refused(text + "[limits]\nsessions = 4\n", "sessions = 131072")
    servers.expect_refused(re.sub(r"\nid = \d+", "\nid = 7", text), "says `[cluster] id = 7`")
    servers.roll_out(text.replace("memory_mb = 64", "memory_mb = 128"))
    servers.expect_limit(128)


def released_file(servers):
    """A file without [[services]] gets the tables of the manual."""
    servers.create(lambda text: re.sub(SERVICE_TABLES, "", text))
    servers.expect_limit(512)
    text = servers.file.read_text()
    servers.expect_refused(text + '[[services]]\nname = "kv"\nmemory_mb = 4096\n',
                           'in this order: `name = "kv"`, `name = "btree"`')
    servers.roll_out(text + Page(ROOT, "docs/operating/configuration.md").file("The memory limit"))
    servers.expect_limit(4096)


if __name__ == "__main__":
    for scenario in (present_file, released_file):
        perform(Servers(sys.argv[1]), scenario)
