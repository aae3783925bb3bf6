"""A cluster whose configuration file is written by hand, as an operator does it: three acceptors,
two replicas and a proxy, in tables without names."""

import json
import re
import subprocess
import tempfile
from pathlib import Path

from harness.nodes import Nodes
from harness.ports import free_port
from harness.redis_clients import RedisClients
from harness.waiting import eventually

ACCEPTORS = ("acceptor1", "acceptor2", "acceptor3")
REPLICAS = ("replica1", "replica2")


class FileCluster(Nodes):
    def __init__(self, annulus, durability="disk"):
        self.annulus, self.running, self.ports = annulus, {}, {}
        self.disk = durability == "disk"
        self.directory = Path(tempfile.mkdtemp(prefix="annulus-"))
        self.file = self.directory / "cluster.toml"
        self.port = free_port()
        self.clients = RedisClients(self.port)
        self.file.write_text(f'[cluster]\nid = 4711\ndissemination = "fanout"\nmtu = 9000\n'
                             f'durability = "{durability}"\n'
                             f'[process]\nruntime = "{self.directory}"\nidle = "sleep"\n')
        self.tables = 0
        for name in (*ACCEPTORS, *REPLICAS, "proxy1"):
            self.add_table(name)

    def path(self, name):
        return self.file

    def add_table(self, name, more=""):
        kind = name.rstrip("0123456789")
        self.tables += 1
        self.ports[name] = free_port()
        table = (f'\n[[{"proxies" if kind == "proxy" else kind + "s"}]]\nid = {self.tables}\n'
                 f'address = "127.0.0.1:{self.ports[name]}"\n{more}')
        if kind == "proxy":
            table += f'listen = "127.0.0.1:{self.port}"\n'
        elif self.disk:
            table += f'directory = "{self.directory / name}"\n'
            table += "log_mb = 16\n" if kind == "acceptor" else ""
        self.file.write_text(self.file.read_text() + table)

    def delete_table(self, name):
        address = f':{self.ports.pop(name)}"'
        tables = re.split(r"(?=^\[\[)", self.file.read_text(), flags=re.M)
        self.file.write_text("".join(table for table in tables if address not in table))

    def edit(self, old, new):
        assert old in self.file.read_text(), old
        self.file.write_text(self.file.read_text().replace(old, new))

    def run(self, *words, code=0):
        """Returns all that `annulus WORDS` prints; `code` None allows any exit status."""
        done = subprocess.run([self.annulus, *map(str, words)], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=120, check=False)
        assert code in (None, done.returncode), (words, done.returncode, done.stdout)
        return done.stdout

    def change(self, *words):
        return self.run("cluster", *words, "--config", self.file, "--seconds", "60")

    def check(self):
        """The exit status and the output of `cluster status --check`."""
        done = subprocess.run([self.annulus, "cluster", "status", "--check", "--config", self.file],
                              capture_output=True, text=True, timeout=120, check=False)
        return done.returncode, done.stdout + done.stderr

    def report(self):
        return json.loads(self.status("--json"))

    def wait_until_healthy(self):
        def healthy():
            ended = [name for name, process in self.running.items() if process.poll() is not None]
            assert not ended, f"{ended} have ended"
            return self.check()[0] == 0
        eventually("the cluster is healthy", healthy)

    def wait_for_exit(self, name):
        code = self.running[name].wait(timeout=60)
        del self.running[name]
        return code

    def restart(self, *names):
        self.kill(*[name for name in names if name in self.running])
        for name in names:
            self.start(name)
