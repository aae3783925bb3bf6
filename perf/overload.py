#!/usr/bin/env python3
"""Offers the cluster of `init` several times what it can do, and prints what it still answers.

The section "Overload" of docs/internals/measuring.md describes the method.
"""

import argparse
import select
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from local_servers import HOST, PATIENCE_S, free_ports, running
from redis_link import Link, encode

CONNECTIONS = 100
NATIVE_CLIENTS = 200
SCRIPT = b"for i = 1, 1000000 do end return 1"


@dataclass
class Outcomes:
    good: int = 0
    refused: int = 0
    failed: int = 0


@dataclass(frozen=True)
class Cluster:
    program: Path
    config: Path
    port: int
    password: str

    def link(self, host: str = HOST) -> Link:
        link = Link(host, self.port, PATIENCE_S)
        link.call(f"AUTH {self.password}")
        return link


@contextmanager
def three_servers(program: Path) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="annulus-") as name, ExitStack() as servers:
        home, port = Path(name), free_ports(12)
        config = home / "cluster.toml"
        options = {"--dir": home, "--data-dir": "data", "--log-mb": 128, "--memory-mb": 512,
                   "--redis-port": port, "--sentinel-port": port + 1, "--metrics-port": port + 2,
                   "--port": port + 3}
        subprocess.run([program, "init", "127.0.0.1", "127.0.0.2", "127.0.0.3",
                        *(str(word) for pair in options.items() for word in pair)],
                       check=True, stdout=subprocess.DEVNULL)
        config.write_text(config.read_text().replace(
            "[process]", f'[process]\nidle = "sleep"\nruntime = "{home}"'))
        for number in 1, 2, 3:
            servers.enter_context(
                running(home, program, "node", "--name", f"server{number}", "--auto", "--config",
                        config))
        subprocess.run([program, "cluster", "wait", "--timeout", "60", "--config", config],
                       check=True, stdout=subprocess.DEVNULL)
        yield Cluster(program, config, port, (home / "redis-password").read_text().strip())


class Pipeline:
    """A connection that sends one command again and again, and checks the length of each reply."""

    def __init__(self, cluster: Cluster, reply_bytes: int) -> None:
        self.socket = socket.create_connection((HOST, cluster.port))
        self.socket.sendall(encode(b"AUTH", cluster.password.encode()))
        assert self.socket.recv(5) == b"+OK\r\n"
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.reply_bytes = reply_bytes
        self.missing = 0  # of the good reply that is arriving
        self.error = b""  # the part of an error that has arrived

    def receive(self, buffer: bytearray, outcomes: Outcomes) -> None:
        at, end = 0, self.socket.recv_into(buffer)
        assert end, "the server has closed a connection"
        while at < end:
            if self.error or (self.missing == 0 and buffer[at] == ord("-")):
                stop = buffer.find(b"\n", at, end) + 1 or end
                self.error += buffer[at:stop]
                at = stop
                if self.error.endswith(b"\n"):
                    outcomes.refused += b"not executed" in self.error
                    outcomes.failed += b"not executed" not in self.error
                    self.error = b""
                continue
            self.missing = self.missing or self.reply_bytes
            taken = min(self.missing, end - at)
            at, self.missing = at + taken, self.missing - taken
            assert self.missing or buffer[at - 1] == ord("\n"), "a reply has the wrong length"
            outcomes.good += self.missing == 0


def offer_redis(cluster: Cluster, command: bytes, reply_bytes: int, rate: float,
                seconds: int) -> Outcomes:
    """The connections take turns. A rate of 0 keeps four commands outstanding instead."""
    outcomes, buffer, offered = Outcomes(), bytearray(1 << 20), 0
    with ExitStack() as stack:
        poll = stack.enter_context(select.epoll())
        pipelines = [Pipeline(cluster, reply_bytes) for _ in range(CONNECTIONS if rate else 4)]
        by_descriptor = {each.socket.fileno(): each for each in pipelines}
        for each in pipelines:
            poll.register(stack.enter_context(each.socket), select.EPOLLIN)
        begun = time.monotonic()
        while (passed := time.monotonic() - begun) < seconds:
            ended = outcomes.good + outcomes.refused + outcomes.failed
            while offered < (rate * passed if rate else ended + 4):
                pipelines[offered % len(pipelines)].socket.sendall(command)
                offered += 1
            for descriptor, _ in poll.poll(0.005):
                by_descriptor[descriptor].receive(buffer, outcomes)
    return outcomes


def offer_native(cluster: Cluster, rate: float, seconds: int) -> Outcomes:
    clients = NATIVE_CLIENTS if rate else 1
    printed = subprocess.run([cluster.program, "load", cluster.config, str(clients), str(rate),
                              str(seconds)], check=True, stdout=subprocess.PIPE, text=True).stdout
    return Outcomes(*map(int, printed.split()))


Offer = Callable[[float, int], Outcomes]


def prepare_loads(cluster: Cluster) -> dict[str, Offer]:
    link = cluster.link()
    for first in range(0, 200_000, 5_000):
        sets = (encode(b"SET", b"key:%d" % i, b"v") for i in range(first, first + 5_000))
        link.set_all(b"".join(sets), 5_000)
    for _ in range(10):
        link.call("RPUSH list" + f" {'v' * 100}" * 500)

    def redis(reply_bytes: int, *words: bytes) -> Offer:
        return partial(offer_redis, cluster, encode(*words), reply_bytes)

    return {"slow-scripts": redis(4, b"EVAL", SCRIPT, b"1", b"key"),
            "slow-reads": redis(4, b"KEYS", b"*nothing*"),
            "long-replies": redis(7 + 5_000 * 108, b"LRANGE", b"list", b"0", b"-1"),
            "own-service": partial(offer_native, cluster)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="build/perf/overload_service")
    parser.add_argument("--seconds", type=int, default=10, help="of each overload")
    parser.add_argument("--factors", type=float, nargs="+", default=[2, 10])
    parser.add_argument("--loads", nargs="+", help="all by default")
    options = parser.parse_args()
    print("load          capacity/s  offered  goodput  refused  failed  next answer")
    with three_servers(options.program.resolve()) as cluster:
        probe = cluster.link("127.0.0.2")
        for name, offer in prepare_loads(cluster).items():
            if options.loads and name not in options.loads:
                continue
            for factor in options.factors:
                brief = max(options.seconds // 3, 1)
                capacity = offer(0, brief).good / brief
                outcomes = offer(factor * capacity, options.seconds)
                ended = time.monotonic()
                probe.call("INCR probe")
                cluster.link().call("GET probe")
                print(f"{name:<13} {capacity:>10,.0f} {factor:>7g}x "
                      f"{outcomes.good / options.seconds / capacity:>8.2f} {outcomes.refused:>8} "
                      f"{outcomes.failed:>7} {1e3 * (time.monotonic() - ended):>9.0f} ms",
                      flush=True)


if __name__ == "__main__":
    main()
