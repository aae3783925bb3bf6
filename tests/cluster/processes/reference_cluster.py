#!/usr/bin/env python3
"""`annulus dev --processes --replicas 3 --secret` starts three servers that each have an acceptor,
a replica and a proxy, and restarts them from a directory that has been moved.

usage: reference_cluster.py ANNULUS udp|memif
"""

import re
import socket
import sys
import tomllib
from pathlib import Path

from harness.dev import Dev
from harness.ports import free_port
from harness.process import run, workspace
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import snapshots, states_agree
from harness.waiting import eventually

SERVERS = (1, 2, 3)
KINDS = ("acceptor", "replica", "proxy")


def every_server_has_every_node(annulus, dev):
    pids = dev.pids()
    found = snapshots(annulus, dev.directory, *(f"{kind}{i}" for kind in KINDS for i in SERVERS))
    for i in SERVERS:
        expect([found[f"{kind}{i}"]["pid"] for kind in KINDS], [pids[f"server{i}"]] * len(KINDS))
        dev.said(f"proxy{i} listens on 127.0.0.1:{dev.port + i - 1}\n")


def thread_names(pid):
    try:
        return [path.read_text().strip() for path in Path(f"/proc/{pid}/task").glob("*/comm")]
    except (FileNotFoundError, ProcessLookupError):
        return thread_names(pid)  # A thread has just ended.


def processes_and_threads_have_names(annulus, dev):
    for name, pid in {Path(annulus).name: dev.pid, **dev.pids()}.items():
        expect(Path(f"/proc/{pid}/comm").read_text().strip(), name)
        # A thread without a name of its own has that of the process.
        eventually(f"the threads of {name} have names", lambda: thread_names(pid).count(name) == 1)
    names = thread_names(dev.pids()["server1"])
    assert any(re.fullmatch(r"acceptor|server1/cpu\d+", name) for name in names), names


def every_proxy_serves(annulus, dev, count_before):
    for i in SERVERS:
        expect(RedisClients(dev.port + i - 1).cli("INCR", "count"), str(count_before + i))
    replicas = [f"replica{i}" for i in SERVERS]
    eventually("the replicas agree", lambda: states_agree(annulus, dev.directory, replicas))


def secret_of(directory):
    """Returns the secret, after checking that the cluster is configured with it."""
    cluster = tomllib.loads((directory / "cluster.toml").read_text())["cluster"]
    expect(cluster["secret_file"], str(directory / "cluster.key"))
    return (directory / "cluster.key").read_text()


def mistakes_are_refused(annulus, words, directory, empty):
    def refused(reason, *more):
        told = run(annulus, "dev", *words, *more, code=1)
        assert reason in told, told
    port = free_port()
    refused("with 3 replicas; leave --replicas out", "--dir", directory, "--replicas", "2")
    three = ["--dir", empty, "--replicas", "3"]
    refused("at most 16 replicas", *three, "--partitions", "6")
    refused("'proxy3' would get 65536", *three, "--port", "65534")
    with socket.create_server(("127.0.0.1", port + 2)):
        refused(f"127.0.0.1:{port + 2}: another program listens there", *three, "--port", port)
    config = directory / "cluster.toml"
    lines = config.read_text().splitlines(keepends=True)
    config.write_text("".join(line for line in lines
                              if not line.startswith(("secret_file", "encrypt"))))
    refused("without a secret; leave --secret out", "--dir", directory, "--secret")


def main():
    require_clients()
    annulus, transport = sys.argv[1:3]
    words = ["--processes", "--transport", transport, "--durability", "disk", "--log-mb", "16"]
    with workspace() as home:
        first, moved = home / "first", home / "moved"
        with Dev(annulus, *words, "--replicas", "3", "--secret", directory=first) as dev:
            every_server_has_every_node(annulus, dev.wait_until_ready())
            every_proxy_serves(annulus, dev, 0)
            processes_and_threads_have_names(annulus, dev)
        secret = secret_of(first)
        first.rename(moved)
        with Dev(annulus, *words, directory=moved) as dev:
            every_server_has_every_node(annulus, dev.wait_until_ready())
            every_proxy_serves(annulus, dev, len(SERVERS))
        expect(secret_of(moved), secret)
        mistakes_are_refused(annulus, words, moved, home / "empty")
    return 0


if __name__ == "__main__":
    sys.exit(main())
