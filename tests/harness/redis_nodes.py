"""A durable cluster with a process for each node and a proxy, and a client that parses replies."""

from harness.config import WITH_PROXY
from harness.nodes import ConfiguredNodes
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


class RedisNodes(ConfiguredNodes):
    def __init__(self, annulus):
        super().__init__(annulus, WITH_PROXY, named=False, log_mb=32, durability="disk", mtu=9000)

    def client(self):
        """Connects once all running nodes are ready."""
        self.wait_until_ready(*self.running)
        return Client(self.port, timeout=60)
