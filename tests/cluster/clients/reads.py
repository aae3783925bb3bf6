#!/usr/bin/env python3
"""Whole pipelines through failures, on nodes of their own: busy clients of a proxy, whose reads
take no place in the order while they can, compare each reply with a model of their own keys. Then
what connections in READONLY see, at last without a majority of the acceptors.

usage: reads.py ANNULUS
"""

import math
import socket
import sys
import threading
import time

from harness.config import WITH_PROXY
from harness.nodes import ConfiguredNodes, perform
from harness.servers import encode
from harness.telemetry import counter, snapshots, states_agree
from harness.waiting import eventually
from workers import Client


def kill_beside(clients, cluster, names, seconds):
    """Kills and restarts one after the other under busy clients, to whom it must not show. These
    go on until all are back, and for `seconds` at least."""
    until = time.monotonic() + seconds
    for client in clients:
        client.start()
    try:
        for name in names:
            time.sleep(0.6)
            cluster.settle()
            cluster.kill(name)
            time.sleep(0.6)
            cluster.start(name)
            cluster.said(name, "\nready\n")
    finally:
        for client in clients:
            client.until = until
    for client in clients:
        client.join()
        assert client.problem is None, f"{client.name}: {client.problem}"


def kill_in_turn(cluster, names, seconds):
    """While clients are busy, each of whose replies has to be right."""
    with socket.create_connection(("127.0.0.1", cluster.port)) as connection:
        connection.sendall(encode(b"FLUSHALL"))
        assert connection.recv(99) == b"+OK\r\n"
    clients = [Client(number, cluster.port, math.inf) for number in range(4)]
    kill_beside(clients, cluster, names, seconds)
    return sum(client.commands for client in clients)


def pipelines_keep_their_order(cluster):
    """Through the death of each coordinator, every reply is the one that Redis would give."""
    cluster.bootstrap()
    for name in cluster.ports:
        cluster.said(name, "\nready\n")
    commands = kill_in_turn(cluster, ["acceptor1", "acceptor2", "acceptor3"], 6)
    print(f"{commands} commands")


def reads_see_what_was_written(cluster):
    """Through the death of each replica, every reply is the one that Redis would give."""
    commands = kill_in_turn(cluster, ["replica1", "replica2"], 5)
    proxy = snapshots(cluster.annulus, str(cluster.directory), "proxy1")["proxy1"]
    by_index = counter(proxy, "client", "reads_by_index")
    assert by_index > 0, "all reads were ordered"
    print(f"{commands} commands, {by_index} reads by index")


class Stale:
    """A connection in READONLY, or one that is not."""

    def __init__(self, port, readonly=True):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.file = self.socket.makefile("rb")
        if readonly:
            self.ask(b"READONLY")

    def ask(self, *command):
        """The answer's text; None for a null."""
        self.socket.sendall(encode(*command))
        line = self.file.readline()
        assert line[:1] in (b"+", b"$"), f"{command} was answered {line}"
        if line[:1] == b"+" or line == b"$-1\r\n":
            return None
        return self.file.read(int(line[1:]) + 2)[:-2]


class Counter(threading.Thread):
    """Counts in a key of its own: reads what it wrote last; and another one's, which only grows."""

    def __init__(self, port, key, others, until):
        super().__init__()
        self.connection = Stale(port)
        self.key, self.others, self.until = key, others, until
        self.reads = 0
        self.problem = "it did not end"

    def run(self):
        try:
            last = 0
            while time.monotonic() < self.until:
                self.reads += 1
                self.connection.ask(b"SET", self.key, b"%d" % self.reads)
                own = self.connection.ask(b"GET", self.key)
                assert own == b"%d" % self.reads, f"read {own} after it wrote {self.reads}"
                for _ in range(3):
                    seen = int(self.connection.ask(b"GET", self.others) or 0)
                    assert seen >= last, f"read {seen} after {last}"
                    last = seen
            self.problem = None
        except (AssertionError, OSError) as failure:
            self.problem = failure


def stale_reads_do_not_go_back(cluster):
    """Each connection sees its own writes and no older state, through the death of each replica."""
    clients = [Counter(cluster.port, b"count%d" % i, b"count%d" % (1 - i % 2), math.inf)
               for i in range(4)]
    kill_beside(clients, cluster, ["replica1", "replica2"], 6)
    proxy = snapshots(cluster.annulus, str(cluster.directory), "proxy1")["proxy1"]
    stale = counter(proxy, "client", "stale_reads")
    assert stale > 0, "no read was one that may be stale"
    print(f"{sum(client.reads for client in clients)} writes, {stale} reads that may be stale")


def stale_reads_need_no_majority(cluster):
    """With one acceptor and one replica left, connections in READONLY read, and no others."""
    connections = [Stale(cluster.port) for _ in range(4)]
    for number, connection in enumerate(connections):
        connection.ask(b"SET", b"last%d" % number, b"%d" % number)
    eventually("the replica that will be left has these writes, too",
               lambda: states_agree(cluster.annulus, cluster.directory, ("replica1", "replica2")))
    up_to_date = Stale(cluster.port, readonly=False)
    cluster.kill("acceptor2", "acceptor3")
    up_to_date.socket.sendall(encode(b"GET", b"last0"))
    longest = 0
    for turn in range(400):
        if turn == 200:
            cluster.kill("replica1")
        for number, connection in enumerate(connections):
            began = time.monotonic()
            assert connection.ask(b"GET", b"last%d" % number) == b"%d" % number
            longest = max(longest, time.monotonic() - began)
    assert longest < 2, f"a read took {longest} s"
    line = up_to_date.file.readline()
    assert line.startswith(b"-") and b"outcome unknown" in line, line
    print(f"the longest of 1600 reads took {1e3 * longest:.1f} ms")


if __name__ == "__main__":
    sys.exit(perform(ConfiguredNodes(sys.argv[1], WITH_PROXY, process={"reads": "index"}),
                     pipelines_keep_their_order, reads_see_what_was_written,
                     stale_reads_do_not_go_back, stale_reads_need_no_majority))
