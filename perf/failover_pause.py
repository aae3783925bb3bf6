#!/usr/bin/env python3
"""Measures how long a Sentinel client cannot write when its server fails, and how many of its
acknowledged writes are lost, on three Annulus servers and on three of Redis with Redis Sentinel.

The section "Failover" of docs/internals/measuring.md describes the method. It needs root:

    tests/cluster/netns.sh 4 1500 perf/failover_pause.py build/annulus
"""

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from redis_link import Link

ROOT = Path(__file__).resolve().parent.parent
NETWORK = "10.77.0."
SERVERS = (1, 2, 3)
CLIENT = 4
TIMEOUT_S = 0.5  # as the manual recommends for Sidekiq
WRITE_INTERVAL_S = 0.002
# A server that is cut off may accept writes for a while, so a fault must outlast its failover.
FAULT_S = 6.0


def in_namespace(node: int) -> list[str]:
    return ["ip", "netns", "exec", f"{os.environ['ANNULUS_NETNS']}-{node}"]


class Writer:
    """Adds numbers to a set, and finds its server again after any error, as Sentinel clients do."""

    def __init__(self) -> None:
        self.sentinels = [f"{NETWORK}{k}" for k in SERVERS]
        self.link: Link | None = None
        self.sent = 0
        self.acknowledged: set[str] = set()

    def connect(self) -> Link:
        for sentinel in list(self.sentinels):
            with suppress(OSError, ValueError):
                asked = Link(sentinel, 26379, TIMEOUT_S)
                host, port = asked.call("SENTINEL get-master-addr-by-name annulus")
                self.sentinels.sort(key=sentinel.__ne__)
                link = Link(host, int(port), TIMEOUT_S)
                if link.call("ROLE")[0] == "master":
                    return link
        raise OSError("no Sentinel names a master")

    def write_for(self, seconds: float) -> float:
        """Returns the longest time without an acknowledgement. It ends with an acknowledgement."""
        last, longest = time.monotonic(), 0.0
        end = last + seconds
        while last < end:
            if time.monotonic() > end + 60:
                sys.exit("the client has found no server for a minute")
            time.sleep(WRITE_INTERVAL_S)
            self.sent += 1
            try:
                self.link = self.link or self.connect()
                self.link.call(f"SADD numbers {self.sent}")
            except OSError:
                self.link = None
                continue
            self.acknowledged.add(str(self.sent))
            longest, last = max(longest, time.monotonic() - last), time.monotonic()
        return longest

    def count_lost(self) -> int:
        lost = self.acknowledged - set(self.connect().call("SMEMBERS numbers"))
        self.acknowledged -= lost
        return len(lost)


class Servers:
    """The processes of three machines. `commands` returns those of one, for its first or a later
    start."""

    def __init__(self, commands: Callable[[int, bool], list[list[str]]]) -> None:
        self.commands = commands
        self.running: dict[int, list[subprocess.Popen[bytes]]] = {}

    def start(self, k: int, is_first: bool = False) -> None:
        self.running[k] = [subprocess.Popen([*in_namespace(k), *command], stdout=subprocess.DEVNULL,
                                            stderr=subprocess.DEVNULL)
                           for command in self.commands(k, is_first)]

    def send(self, k: int, number: int) -> None:
        for process in self.running[k]:
            process.send_signal(number)

    def kill(self, k: int) -> None:
        self.send(k, signal.SIGKILL)
        for process in self.running.pop(k):
            process.wait()


def set_cut_off(k: int, is_cut_off: bool) -> None:
    """Frames to an Ethernet address that nobody has are lost silently."""
    for one, other in [(a, b) for a in SERVERS for b in SERVERS if a != b and k in (a, b)]:
        change = ["replace", "lladdr", "02:00:00:00:00:99"] if is_cut_off else ["delete"]
        subprocess.run([*in_namespace(one), "ip", "neighbour", *change, f"{NETWORK}{other}", "dev",
                        "e0"], check=True)


def annulus_servers(annulus: str, directory: Path) -> Servers:
    text = (ROOT / "docs/examples/servers-udp.toml").read_text().replace("10.0.0.", NETWORK)
    text = re.sub("/var/lib/annulus|/etc/annulus", str(directory), text)
    text = re.sub(r"(?m)^password_file.*\n", "", text)
    text = text.replace("[[acceptors]]\n", "[[acceptors]]\nlog_mb = 64\n")
    file = directory / "cluster.toml"
    file.write_text(f'{text}[process]\nruntime = "{directory}"\nidle = "sleep"\n'
                    'trusted_network = true\n')
    subprocess.run([annulus, "keygen", directory / "cluster.key"], check=True, capture_output=True)
    return Servers(lambda k, is_first: [[annulus, "node", "--config", str(file), "--name",
                                         f"server{k}", *["--bootstrap"] * is_first]])


def redis_servers(directory: Path) -> Servers:
    for k in SERVERS:
        (directory / str(k)).mkdir()
        common = f"protected-mode no\ndir {directory / str(k)}\n"
        (directory / f"redis{k}.conf").write_text(
            f"{common}appendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0\n" +
            f"replicaof {NETWORK}1 6379\n" * (k != 1))
        (directory / f"sentinel{k}.conf").write_text(
            f"{common}sentinel monitor annulus {NETWORK}1 6379 2\n"
            "sentinel down-after-milliseconds annulus 500\n"
            "sentinel failover-timeout annulus 2000\n")
    return Servers(lambda k, _: [["redis-server", f"{directory}/redis{k}.conf"],
                                 ["redis-server", f"{directory}/sentinel{k}.conf", "--sentinel"]])


def count_masters() -> int:
    roles = [Link(f"{NETWORK}{k}", 6379, TIMEOUT_S).call("ROLE")[0] for k in SERVERS]
    return roles.count("master")


def measure(name: str, servers: Servers, masters: int, rounds: int) -> None:
    """The servers have recovered from a fault when `masters` of them call themselves so."""
    writer = Writer()

    def settle() -> None:
        for _ in range(60):
            writer.write_for(1)
            with suppress(OSError):
                if count_masters() == masters:
                    writer.write_for(3)
                    return
        sys.exit(f"{name} has not recovered within a minute")
    faults: dict[str, tuple[Callable[[int], None], Callable[[int], None]]] = {
        "killed": (servers.kill, servers.start),
        "frozen": (lambda k: servers.send(k, signal.SIGSTOP),
                   lambda k: servers.send(k, signal.SIGCONT)),
        "cut off": (lambda k: set_cut_off(k, True), lambda k: set_cut_off(k, False))}
    try:
        for k in SERVERS:
            servers.start(k, is_first=True)
        settle()
        for fault, (begin, end) in faults.items():
            pauses, lost = [], []
            for _ in range(rounds):
                assert writer.link is not None
                k = int(writer.link.host.removeprefix(NETWORK))
                begin(k)
                pauses.append(writer.write_for(FAULT_S))
                end(k)
                settle()
                lost.append(writer.count_lost())
            print(f"{name}, {fault}: longest pause {min(pauses):.2f} to {max(pauses):.2f} s, "
                  f"acknowledged writes lost {min(lost)} to {max(lost)}", flush=True)
    finally:
        for k in list(servers.running):
            servers.kill(k)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--is-client", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if "ANNULUS_NETNS" not in os.environ:
        parser.error("run it through tests/cluster/netns.sh 4 1500")
    if not options.is_client:
        os.execvp("ip", [*in_namespace(CLIENT), sys.executable, *sys.argv, "--is-client"])
    print("kernel UDP and TCP, MTU 1500, logs on disk, one SADD of a few bytes at a time")
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        measure("Annulus", annulus_servers(options.annulus, Path(directory)), 3, options.rounds)
        measure("Redis", redis_servers(Path(directory)), 1, options.rounds)


if __name__ == "__main__":
    main()
