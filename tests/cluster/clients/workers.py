#!/usr/bin/env python3
"""Replicas that execute on two CPUs answer what one after the other would, in every mode: clients
that keep them busy compare each reply with a model of their own keys.

usage: workers.py ANNULUS
"""

import os
import random
import socket
import sys
import tempfile
import threading
import time

from harness.dev import Dev
from harness.servers import encode
from harness.telemetry import counter, snapshots

MODES = ["ranges", "graph", "bitmap"]
CLIENTS = 4
KEYS = 400
PIPELINE = 1_000
SECONDS = 4


def bulk(value):
    return b"$-1\r\n" if value is None else b"$%d\r\n%s\r\n" % (len(value), value)


class Client(threading.Thread):
    """Keys of its own, which lie all over the workers' ranges."""

    def __init__(self, number, port, until):
        super().__init__()
        self.random = random.Random(number)
        self.name = f"client {number}"
        self.prefix = b"client%d:" % number
        self.port = port
        self.until = until
        self.model = {}
        self.commands = 0
        self.problem = "it did not end"

    def keys(self, count):
        return [self.prefix + b"%d" % self.random.randrange(KEYS) for _ in range(count)]

    def draw(self, reads):
        """A command, and what Redis answers to it."""
        model = self.model
        kind = self.random.choice([3, 5]) if reads else self.random.randrange(10)
        if kind < 3:
            key, = self.keys(1)
            model[key] = b"%d" % self.random.randrange(10 ** self.random.randrange(1, 90))
            return encode(b"SET", key, model[key]), b"+OK\r\n"
        if kind < 5:
            key, = self.keys(1)
            return encode(b"GET", key), bulk(model.get(key))
        keys = self.keys(self.random.randrange(2, 12))
        if kind < 7:
            return (encode(b"MGET", *keys),
                    b"*%d\r\n" % len(keys) + b"".join(bulk(model.get(key)) for key in keys))
        if kind == 7:
            value = b"%d" % self.random.randrange(1_000)
            model.update(dict.fromkeys(keys, value))
            return encode(b"MSET", *(word for key in keys for word in (key, value))), b"+OK\r\n"
        if kind == 8:
            return encode(b"EXISTS", *keys), b":%d\r\n" % sum(key in model for key in keys)
        gone = sum(model.pop(key, None) is not None for key in keys)
        return encode(b"DEL", *keys), b":%d\r\n" % gone

    def run(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=60) as connection:
                while time.monotonic() < self.until:
                    reads = self.random.randrange(2) == 0
                    drawn = [self.draw(reads) for _ in range(PIPELINE)]
                    connection.sendall(b"".join(command for command, _ in drawn))
                    self.compare(connection, drawn)
                    self.commands += PIPELINE
            self.problem = None
        except (AssertionError, OSError) as failure:
            self.problem = failure

    def compare(self, connection, drawn):
        wanted = b"".join(reply for _, reply in drawn)
        got = bytearray()
        while len(got) < len(wanted):
            received = connection.recv(1 << 20)
            assert received, "the connection was closed"
            got += received
        if got == wanted:
            return
        at = 0
        for command, reply in drawn:
            there = bytes(got[at:at + len(reply)])
            assert there == reply, f"{command} was answered {there}, and not {reply}"
            at += len(reply)


def run(annulus, mode, cpus, directory):
    with Dev(annulus, "--workers", cpus, "--execution", mode, "--runtime", directory) as dev:
        port = dev.wait_until_ready().port
        clients = [Client(number, port, time.monotonic() + SECONDS) for number in range(CLIENTS)]
        for client in clients:
            client.start()
        for client in clients:
            client.join()
            assert client.problem is None, f"{mode}, {client.name}: {client.problem}"
        found, = snapshots(annulus, directory).values()
        shared = counter(found, "worker", "sections")
        assert shared > 0, f"{mode}: one worker has executed everything"
        print(f"{mode}: {sum(client.commands for client in clients)} commands, "
              f"shared out {shared} times", flush=True)


def main():
    cpus = sorted(os.sched_getaffinity(0))[:2]
    if len(cpus) < 2:
        print("there is one CPU")
        sys.exit(77)
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        for mode in MODES:
            run(sys.argv[1], mode, ",".join(map(str, cpus)), directory)


if __name__ == "__main__":
    main()
