"""The nodes of netns.sh as hosts that have names and no multicast, like those of a cloud."""

import ctypes
import os

from harness.namespaces import ip
from harness.process import run
from harness.servers import Connection

CLONE_NEWNET = 0x40000000


class NamedHosts:
    """Node K has the name `names[K]` in `file`, which stands in for /etc/hosts. This process moves
    to the node after the last, and is their client."""

    def __init__(self, file, names):
        self.file, self.names = file, names
        self.addresses = {k: f"10.77.0.{k}" for k in names}
        self.write_file()
        prefix = os.environ["ANNULUS_NETNS"]
        for k in names:
            ip(k, "route", "delete", "224.0.0.0/4")
            run("bridge", "-n", f"{prefix}-bridge", "link", "set", "dev", f"port{k}",
                "mcast_flood", "off")
        with open(f"/run/netns/{prefix}-{len(names) + 1}") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0

    def write_file(self):
        """Writes in place, so that bind mounts see the change."""
        self.file.write_text("127.0.0.1 localhost\n" + "".join(
            f"{self.addresses[k]} {name}\n" for k, name in self.names.items()))
        self.file.chmod(0o644)

    def change_address(self, k):
        ip(k, "address", "flush", "dev", "e0")
        self.addresses[k] = f"10.77.0.{100 + k}"
        ip(k, "address", "add", f"{self.addresses[k]}/24", "dev", "e0")
        self.write_file()

    def connect(self, k, password=None, port=6379, timeout=60):
        """Raises ConnectionError if the server is down, also if its address has gone."""
        try:
            connection = Connection(port, timeout=5, host=self.addresses[k])
        except OSError as error:
            raise ConnectionError(error) from error
        connection.socket.settimeout(timeout)
        if password and (reply := connection.call("AUTH", password)) != b"+OK\r\n":
            raise ConnectionError(f"AUTH was answered with {reply!r}")
        return connection
