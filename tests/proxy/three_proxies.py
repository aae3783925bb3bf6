"""Three durable servers with a proxy each, and connections whose replies are plain values."""

from families import parse_reply
from harness.nodes import ConfiguredNodes
from harness.servers import Connection, encode
from harness.waiting import eventually

SERVERS = ("server1", "server2", "server3")


def plain(reply):
    """An error is a text that begins with a minus sign, and a null is None."""
    kind, content = reply
    if isinstance(content, list):
        return [plain(each) for each in content]
    if kind == ":":
        return int(content)
    if kind in "_*" or (kind == "$" and content == b"-1"):
        return None
    return "-" * (kind == "-") + content.decode("latin-1")


class Client(Connection):
    def __init__(self, port, *login):
        super().__init__(port)
        if login:
            self.ok("AUTH", *login)

    def __call__(self, *words):
        self.send(encode(*words))
        return self.next()

    def next(self):
        """Returns the next reply or message, or "closed"."""
        reply = self.reply()
        return plain(parse_reply(reply)) if reply else "closed"

    def ok(self, *words):
        reply = self(*words)
        assert reply == "OK", (words, reply)

    def fails(self, beginning, *words):
        reply = self(*words)
        assert str(reply).startswith("-" + beginning), (words, reply)


class ThreeProxies(ConfiguredNodes):
    def __init__(self, annulus, password=None, **cluster):
        super().__init__(annulus, (), durability="disk", log_mb=32, **cluster)
        secret = self.directory / "password"
        secret.touch(0o600)
        secret.write_text(password or "")
        for k, server in enumerate(SERVERS, 1):
            self.config.add_node(f"acceptor{k}")
            self.config.add_node(f"replica{k}")
            self.config.add_node(f"proxy{k}", password_file=secret if password else None)
            self.config.add_server(server, [f"acceptor{k}", f"replica{k}", f"proxy{k}"])
        self.redis_ports = list(self.config.redis_ports.values())
        self.write_file()

    def path(self, name):
        return self.file

    def write_file(self):
        self.file.write_text(self.config.text())

    def start_all(self, *words):
        for server in SERVERS:
            self.start(server, *words)
        self.wait_until_ready(*SERVERS)
        eventually("the cluster is healthy", self.healthy)
