"""A durable cluster with a process for each node and a proxy, and a client that parses replies."""

import subprocess

from harness.nodes import CLUSTER, Nodes
from harness.ports import free_port
from harness.servers import Connection, encode


class Client(Connection):
    """Strings, errors (with their minus sign), numbers and None; arrays stay as they came."""

    def __call__(self, *words):
        return self.pipeline([words])[0]

    def pipeline(self, commands):
        self.send(b"".join(encode(*words) for words in commands))
        return [self.parse(self.reply().decode()) for _ in commands]

    @staticmethod
    def parse(reply):
        assert reply, "the server closed the connection"
        head, _, rest = reply.partition("\r\n")
        if head[0] == "$":
            return None if head == "$-1" else rest[:-2]
        return {":": lambda: int(head[1:]), "+": lambda: head[1:], "-": lambda: head,
                "*": lambda: reply}[head[0]]()

    def info(self, section):
        lines = self("INFO", section).split()
        return dict(line.split(":") for line in lines if ":" in line)

    def fill(self, prefix="key"):
        """Writes keys until not even a small one fits, and returns how many were stored."""
        stored = number = 0
        for value in ("v" * 1000, ""):
            replies = ["OK"]
            while replies[-1] == "OK":
                replies = self.pipeline([("SET", f"{prefix}{number + i}", value)
                                         for i in range(100)])
                stored += replies.count("OK")
                number += 100
            assert replies[-1].startswith("-OOM"), replies[-1]
        return stored


class RedisNodes(Nodes):
    """`settings` of configure() is the text of further tables, such as [[services]]."""

    def __init__(self, annulus):
        self.port, self.proxy_address = free_port(), free_port()
        super().__init__(annulus)
        self.names = [*self.ports, "proxy1"]
        self.configure("proxy1")

    def configure(self, name, settings=""):
        text = (f'[cluster]\nid = {CLUSTER}\ndissemination = "fanout"\ndurability = "disk"\n'
                f'mtu = 9000\n[process]\nruntime = "{self.directory}"\n{settings}\n'
                f'[[proxies]]\nid = 9\naddress = "127.0.0.1:{self.proxy_address}"\n'
                f'listen = "127.0.0.1:{self.port}"\n')
        for number, (node, port) in enumerate(self.ports.items(), 1):
            text += (f'[[{node[:-1]}s]]\nid = {number}\naddress = "127.0.0.1:{port}"\n'
                     f'directory = "{self.directory / node}"\n')
            text += "log_mb = 32\n" * node.startswith("acceptor")
        self.path(name).write_text(text)

    def launch(self, names, bootstrap=False, environment=None):
        for name in names:
            first = ["--bootstrap"] * (bootstrap and name.startswith("acceptor"))
            with open(self.log(name), "w") as log:
                self.running[name] = subprocess.Popen(
                    [self.annulus, "node", "--config", str(self.path(name)), "--name", name,
                     *first], stdout=log, stderr=log, env=environment)

    def client(self):
        """Connects once all running nodes are ready."""
        for name in self.running:
            self.said(name, "\nready\n", seconds=90)
        return Client(self.port, timeout=60)

    def healthy(self):
        return subprocess.run([self.annulus, "cluster", "status", "--check", "--config",
                               str(self.path("acceptor1"))], capture_output=True,
                              timeout=60).returncode == 0
