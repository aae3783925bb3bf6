"""A load on several Redis ports that records its replies, and checks the stored data against them.

Each write is a transaction that appends a unique token to the list `order`, and adds it to a key of
every other type. Its reply gives the token's position in the list, which must never change.
"""

import itertools
import os
import re
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from harness.servers import Connection, encode
from harness.waiting import eventually

FILLER_BYTES = 32_000  # Each write has this much more, so that logs fill and are trimmed.
READ_COMMANDS = {
    "order": ("LRANGE", "order", 0, -1),
    "string": ("GET", "string"),
    "hash": ("HKEYS", "hash"),
    "set": ("SMEMBERS", "set"),
    "sorted": ("ZRANGE", "sorted", 0, -1),
    "stream": ("XRANGE", "stream", "-", "+"),
}


def transaction(token, number):
    return [("MULTI",),
            ("RPUSH", "order", token),
            ("APPEND", "string", token),
            ("HSET", "hash", token, number),
            ("EVAL", "return redis.call('SADD', KEYS[1], ARGV[1])", 1, "set", token),
            ("ZADD", "sorted", number, token),
            ("XADD", "stream", "*", "token", token),
            ("SET", f"filler{number % 50}", os.urandom(FILLER_BYTES), "PX", 500 + number % 2_000),
            ("EXEC",)]


def exchange(connection, *commands):
    """Returns the last reply, or the first that is an error."""
    connection.send(b"".join(encode(*words) for words in commands))
    replies = [connection.reply().decode() for _ in commands]
    if not replies[-1].endswith("\r\n"):
        raise ConnectionError("the server closed the connection")
    return next((reply for reply in replies if reply.startswith("-")), replies[-1])


def is_unavailable(reply):
    """Whether this is one of the errors that a change of the coordinator may cause."""
    return reply.startswith(("-LOADING", "-UNAVAILABLE", "-ERR outcome unknown"))


class CheckedLoad:
    """Runs one client for each port during a `with` block. With another `connect`, a port is any
    number by which that function finds a server."""

    def __init__(self, ports, connect=Connection):
        self.ports, self.connect = ports, connect
        self.restarting_ports = []  # Only these may close or refuse a connection.
        self.positions = {}  # by acknowledged token, from 1
        self.uncertain = set()  # tokens that may or may not have been written
        self.latest_position = dict.fromkeys(ports, 0)
        self.rounds = dict.fromkeys(ports, 0)  # in which the write and the read both succeeded
        self.is_stopping = False

    def __enter__(self):
        self.pool = ThreadPoolExecutor(len(self.ports))
        self.clients = [self.pool.submit(self.run_client, port) for port in self.ports]
        return self

    def __exit__(self, *_):
        self.is_stopping = True
        self.pool.shutdown()
        self.raise_client_failure()

    def raise_client_failure(self):
        for client in self.clients:
            if client.done():
                client.result()

    def run_client(self, port):
        numbers = itertools.count()
        while not self.is_stopping:
            try:
                with self.connect(port, timeout=60) as connection:
                    while not self.is_stopping:
                        if self.write(connection, port, next(numbers)) and self.read(connection):
                            self.rounds[port] += 1
                        time.sleep(0.005)
            except ConnectionError:
                assert port in self.restarting_ports, f"port {port} has dropped its client"
                time.sleep(0.05)

    def write(self, connection, port, number):
        token = f"<{port}.{number}>"
        self.uncertain.add(token)
        reply = exchange(connection, *transaction(token, number))
        if reply.startswith(("-LOADING", "-UNAVAILABLE")):
            self.uncertain.remove(token)
        if is_unavailable(reply):
            return False
        match = re.fullmatch(r"\*7 :(\d+) :\d+ :1 :1 :1 \$\d+ \d+-\d+ \+OK ",
                             reply.replace("\r\n", " "))
        assert match, f"the write of {token} was answered with {reply!r}"
        self.positions[token] = self.latest_position[port] = int(match[1])
        self.uncertain.remove(token)
        return True

    def read(self, connection):
        """A read must see the writes that any port has acknowledged before."""
        acknowledged = max(self.latest_position.values())
        reply = exchange(connection, ("LLEN", "order"))
        if is_unavailable(reply):
            return False
        assert int(reply[1:]) >= acknowledged, f"stale read: {reply!r} after {acknowledged} writes"
        return True

    def wait_for_progress(self, ports, megabytes=2):
        """Waits until this much more has been written, an equal share through each port."""
        share = (megabytes << 20) // FILLER_BYTES // len(ports)
        before = dict(self.rounds)

        def has_progressed():
            self.raise_client_failure()
            return all(self.rounds[port] > before[port] + share for port in ports)
        eventually(f"the ports {ports} take {megabytes} MiB of writes", has_progressed, 180)

    def violations(self, port):
        """Returns the tokens that are wrong at this port, by fault. The load must have ended."""
        with self.connect(port, timeout=60) as connection:
            def read_tokens(command):
                reply = eventually(f"port {port} answers", lambda: not is_unavailable(
                    answer := exchange(connection, command)) and answer)
                return re.findall(r"<[\d.]+>", reply)
            stored = {key: read_tokens(command) for key, command in READ_COMMANDS.items()}
        order = stored["order"]
        found = {
            "lost or moved": [token for token, position in self.positions.items()
                              if order[position - 1:position] != [token]],
            "repeated": [token for token, count in Counter(order).items() if count > 1],
            "refused or never sent": set(order) - self.positions.keys() - self.uncertain,
        }
        for key, tokens in stored.items():
            found[f"missing in {key}"] = Counter(order) - Counter(tokens)
            found[f"extra in {key}"] = Counter(tokens) - Counter(order)
        return {fault: list(tokens)[:10] for fault, tokens in found.items() if tokens}
