"""Three servers with a secret, each with its own copy of the files, and what the tests over UDP and
over DPDK both do with them."""

import re
import shlex
import shutil
import socket
import threading

from harness import ROOT
from harness.nodes import Nodes
from harness.page import Page
from harness.process import run
from harness.redis_clients import expect
from harness.telemetry import ask, counter, gauge
from harness.waiting import eventually

PAGE = Page(ROOT, "docs/operating/security.md")
SERVERS = ["server1", "server2", "server3"]


class SecretCluster(Nodes):
    """`text` is the configuration, and `process` has further lines of that table. The machine
    "admin" runs no node."""

    def __init__(self, annulus, text, process=""):
        super().__init__(annulus)
        self.text = f'{text}\n[process]\nruntime = "{self.directory}"\nidle = "sleep"\n{process}'
        self.nodes = {name: re.findall(r'"(\w+)"', nodes) for name, nodes in
                      re.findall(r'name = "(server\d)"\nnodes = (.*)', text)}
        for machine in ["admin", *SERVERS]:
            (self.directory / machine).mkdir()
            self.path(machine).write_text(self.text)
        keygen, = PAGE.commands("Setting up")
        self.type(keygen)
        for server in SERVERS:
            self.copy_secret(server)

    def path(self, name):
        return self.directory / name / "cluster.toml"

    def secret(self, machine):
        return self.directory / machine / "cluster.key"

    def copy_secret(self, machine):
        shutil.copy(self.secret("admin"), self.secret(machine))

    def type(self, command, machine="admin", status=0):
        return run(*self.on(machine), self.annulus, *shlex.split(command)[1:], code=status,
                   cwd=self.directory / machine)

    def stranger(self, text, own_key=False):
        """A machine with another configuration, and with the cluster's secret or its own."""
        (self.directory / "stranger").mkdir(exist_ok=True)
        self.path("stranger").write_text(text)
        self.secret("stranger").unlink(missing_ok=True)
        if own_key:
            self.type("annulus keygen cluster.key", "stranger")
        else:
            self.copy_secret("stranger")

    def snapshots(self, server):
        return [eventually(f"{node} answers", lambda: ask(self.directory, node, "/json"))
                for node in self.nodes[server]]

    def count(self, server, *names):
        return sum(counter(each, "auth", name) for each in self.snapshots(server) for name in names)

    def is_healthy(self):
        self.type("annulus cluster wait --config cluster.toml --timeout 100")


class Increments(threading.Thread):
    """Increments a key through `connection` until it is stopped, and checks every reply."""

    def __init__(self, connection: socket.socket):
        super().__init__(daemon=True)
        self.connection, self.done, self.error, self.stopping = connection, 0, None, False
        self.start()

    def run(self):
        try:
            with self.connection, self.connection.makefile("rb") as replies:
                while not self.stopping:
                    self.connection.sendall(b"INCR rotated\r\n" * 8)
                    for _ in range(8):
                        expect(replies.readline(), b":%d\r\n" % (self.done + 1))
                        self.done += 1
        except Exception as error:
            self.error = error

    def goes_on(self):
        target = self.done + 50
        eventually("more increments", lambda: self.error or self.done >= target)
        assert self.error is None, self.error


def servers_start(cluster):
    """The servers form a cluster, which a machine with the secret can ask."""
    for server in SERVERS:
        cluster.start(server, "--bootstrap")
    for server in SERVERS:
        assert "secret" not in cluster.said(server, "\nready\n", seconds=100)
    cluster.is_healthy()


def backup_needs_the_secret(cluster):
    """Access to the servers' sockets is not enough for one."""
    backup = "annulus backup --config cluster.toml --to backup --seconds"
    cluster.stranger(cluster.text, own_key=True)
    told = cluster.type(f"{backup} 2", "stranger", status=1)
    assert re.search("does not have key|not made with the secret", told), told
    assert not (cluster.directory / "stranger/backup/manifest").exists()
    cluster.type(f"{backup} 60")
    cluster.type("annulus backup verify backup")


def key_is_rotated_under_load(cluster):
    """Each step reaches one server after the other, and no command fails."""
    load = Increments(cluster.connect())
    refused = [cluster.count(server, "drop_unknown_key", "drop_bad_tag") for server in SERVERS]
    old_key = gauge(cluster.snapshots("server1")[0], "auth", "current_key")
    for step in PAGE.commands("Rotating the key"):
        keys = re.search(r"current key .*", cluster.type(step))[0]
        assert "its next step is" in cluster.type(step, status=1)
        for server in SERVERS:
            cluster.copy_secret(server)
            cluster.said(server, f"reloaded; {keys}\n")
            load.goes_on()
    load.stopping = True
    load.join()
    assert load.error is None, load.error
    new_key = int(keys.split()[-1], 16)
    assert new_key != old_key
    for server, before in zip(SERVERS, refused):
        expect(cluster.count(server, "drop_unknown_key", "drop_bad_tag"), before)
        for snapshot in cluster.snapshots(server):
            expect([gauge(snapshot, "auth", name) for name in ("current_key", "keys")],
                   [new_key, 1])
    cluster.is_healthy()
