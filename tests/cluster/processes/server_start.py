#!/usr/bin/env python3
"""docs/examples/servers-udp.toml on this machine, in memory: its servers are started one after
another as a service manager does it, and one is lost with all of its memory.

usage: server_start.py ANNULUS
"""

import os
import signal
import socket
import sys
import time

from harness.example_file import small_example_in_memory
from harness.nodes import Nodes, perform
from harness.redis_clients import RedisClients, expect, require_clients

DEADLINE_MS = 700


class Example(Nodes):
    def __init__(self, annulus):
        super().__init__(annulus)
        text, port = small_example_in_memory()
        self.clients = RedisClients(port)
        self.file.write_text(f"{text}command_deadline_ms = {DEADLINE_MS}\n"
                             "wait_while_unready = true\n"
                             f'[process]\nruntime = "{self.directory}"\n')
        self.run("keygen", self.directory / "cluster.key")

    def start_as_service(self, name, *options):
        """Returns when the process has told its service manager that it has started."""
        notify = self.directory / f"{name}.notify"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(notify))
            manager.settimeout(60)
            self.start(name, *options, env={**os.environ, "NOTIFY_SOCKET": str(notify)})
            expect(manager.recv(100), b"READY=1")


def started_one_after_another(cluster):
    """The first server does not hold up the service manager, though its proxy cannot serve yet."""
    cluster.start_as_service("server3", "--bootstrap")
    assert "\nready\n" not in cluster.said("server3", "proxy3: waits for a majority")
    for server in ("server1", "server2"):
        cluster.start_as_service(server, "--bootstrap")
    for server in cluster.running:
        cluster.said(server, "\nready\n")
    expect(cluster.clients.cli("SET", "k", "v"), "OK")
    cluster.settle()


def lost_server_comes_back(cluster):
    """Its acceptor is admitted anew, even with --bootstrap, and its replica fetches the state."""
    cluster.kill("server1")
    expect(cluster.clients.cli("GET", "k"), "v")
    cluster.start("server1", "--bootstrap")
    cluster.said("server1", "--bootstrap is ignored", "replica1: serves", "\nready\n")
    cluster.settle()
    cluster.kill("server2")
    expect(cluster.clients.cli("GET", "k"), "v")


def commands_have_the_configured_deadline(cluster):
    """Without a majority the proxy gives up after command_deadline_ms, not after the default."""
    cluster.running["server1"].send_signal(signal.SIGSTOP)
    try:
        begun = time.monotonic()
        told = cluster.clients.cli("INCR", "n")
        waited_ms = 1000 * (time.monotonic() - begun)
    finally:
        cluster.running["server1"].send_signal(signal.SIGCONT)
    assert told.startswith("ERR") and DEADLINE_MS <= waited_ms < 4_900, (told, waited_ms)


def main():
    require_clients()
    return perform(Example(sys.argv[1]), started_one_after_another, lost_server_comes_back,
                   commands_have_the_configured_deadline)


if __name__ == "__main__":
    sys.exit(main())
