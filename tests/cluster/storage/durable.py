#!/usr/bin/env python3
"""Durability on disk, with real processes: what was acknowledged survives kill -9 of everything,
an acceptor that was killed comes back with its votes and catches up, damage is mended from the
others, and a disk that is full is told.

usage: durable.py ANNULUS
"""

import json
import os
import re
import socket
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from harness.config import WITH_PROXY
from harness.dev import Dev, DevNodes
from harness.nodes import wait_for_files
from harness.ports import free_port
from harness.process import workspace
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import snapshots
from harness.waiting import eventually


def cli(port, *words):
    return RedisClients(port).cli(*words)


def count_to(port, key, number):
    """Adds one. A disk may stall for longer than the proxy waits; the sum is then made sure of."""
    told = cli(port, "INCR", key)
    if told.startswith(("ERR outcome unknown", "LOADING", "UNAVAILABLE")):
        assert int(cli(port, "GET", key) or 0) in (number - 1, number)
        expect(cli(port, "SET", key, str(number)), "OK")
    else:
        expect(told, str(number))


class DurableNodes(DevNodes):
    def __init__(self, annulus, directory, port):
        super().__init__(annulus, directory, "--transport", "udp", "--durability", "disk",
                         port=port)

    def start(self, name):
        super().start(name, subcommand="proxy" if name.startswith("proxy") else "node")

    def kill(self, *names):
        super().kill(*names)
        wait_for_files(self.directory, names)


def wait_served(port, seconds=90):
    """Until a read is answered: the replicas have executed the whole log again."""
    end = time.monotonic() + seconds
    last = ""
    while time.monotonic() < end:
        try:
            last = cli(port, "GET", "annulus:ready")
            if last == "":
                return
        except (AssertionError, subprocess.TimeoutExpired) as error:
            last = str(error)
        time.sleep(0.2)
    raise AssertionError(f"not served after {seconds} s: {last}")


class Writer(threading.Thread):
    """Sets keys one after another; remembers what was acknowledged."""

    def __init__(self, port, prefix):
        super().__init__(daemon=True)
        self.port, self.prefix = port, prefix
        self.acknowledged, self.ended = 0, False

    def run(self):
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as connection:
            replies = connection.makefile("rb")
            while not self.ended:
                number = self.acknowledged
                connection.sendall(f"SET {self.prefix}{number} value{number}\r\n".encode())
                reply = replies.readline()
                if reply == b"+OK\r\n":
                    self.acknowledged += 1
                elif not reply.startswith((b"-ERR outcome unknown", b"-LOADING", b"-UNAVAILABLE")):
                    break  # unacknowledged: it may or may not be there

    def reaches(self, count, seconds=60):
        """Other programs may take the cores for a while: what counts is that it goes on."""
        end = time.monotonic() + seconds
        while self.acknowledged < count:
            assert time.monotonic() < end, f"{self.acknowledged} of {count} writes"
            time.sleep(0.01)


def read_back(port, prefix, count):
    for first in range(0, count, 500):
        numbers = range(first, min(first + 500, count))
        found = cli(port, "MGET", *(f"{prefix}{n}" for n in numbers)).split("\n")
        expect(found, [f"value{n}" for n in numbers])


def power_cut(annulus, directory, port):
    """kill -9 of everything, in the midst of writes, then a start from the directories."""
    cluster = DurableNodes(annulus, directory, port)
    expect(cli(port, "SET", "big", "x" * 40_000), "OK")
    for i in range(20):
        count_to(port, "counter", i + 1)
    writer = Writer(port, "first")
    writer.start()
    writer.reaches(200)
    cluster.kill(*WITH_PROXY)
    cluster.dev.stop(30)
    writer.join(timeout=20)
    cluster.restart(*WITH_PROXY)
    wait_served(port)
    read_back(port, "first", writer.acknowledged)
    expect(cli(port, "GET", "counter"), "20")  # each once
    expect(len(cli(port, "GET", "big")), 40_000)
    print(f"{writer.acknowledged} acknowledged writes survived the loss of every process")
    return cluster, writer.acknowledged


def acceptor_returns(cluster, port):
    """kill -9 of an acceptor under load: nothing stops, and it votes again when it is back."""
    writer = Writer(port, "second")
    writer.start()
    writer.reaches(20)
    cluster.kill("acceptor2")
    before = writer.acknowledged
    writer.reaches(before + 100)
    cluster.start("acceptor2")
    # The ring of the others must not be needed: with acceptor 3 gone, acceptor 2 has to vote.
    snapshots(cluster.annulus, cluster.directory, "acceptor2")
    time.sleep(2)
    cluster.kill("acceptor3")
    writer.reaches(writer.acknowledged + 100)
    writer.ended = True
    writer.join(timeout=20)
    cluster.start("acceptor3")
    read_back(port, "second", writer.acknowledged)
    print(f"{writer.acknowledged} writes, also while an acceptor was dead")
    return writer.acknowledged


def inspect(annulus, path):
    told = subprocess.run([annulus, "inspect", "log", path, "--json"], text=True,
                          capture_output=True, timeout=60)
    return told.returncode, json.loads(told.stdout)


def damage_is_mended(cluster, annulus, directory, port, written):
    """Blocks of one acceptor's log rot while all is down: the others give back what they held."""
    cluster.kill(*WITH_PROXY)
    log = f"{directory}/acceptor1/acceptor.log"
    code, found = inspect(annulus, log)
    assert code == 0 and found["intact"], found
    first = 16 + found["blocks_used"] // 3
    # Around an election, a block may hold only a promise, or votes that a later block repeats.
    for block in range(first, first + 100, 10):
        with open(log, "r+b") as file:
            # A block's first record lies here. The rest of it may be padding, which holds no data.
            file.seek(block * 4096 + 100)
            file.write(b"rotten")
        code, found = inspect(annulus, log)
        assert code == 1 and not found["intact"], found
        if found["missing"]:
            break
    assert found["missing"], found
    for name in WITH_PROXY:
        cluster.start(name)
    wait_served(port)
    for prefix, count in written.items():
        read_back(port, prefix, count)
    for _ in range(300):
        _, found = inspect(annulus, log)
        if not found["missing"]:
            print("damaged instances were had from the other acceptors")
            return
        time.sleep(0.2)
    raise AssertionError(f"still missing: {found['missing'][:10]}")


def started_again_by_dev(annulus, directory, port, written):
    dev = DurableNodes(annulus, directory, port).dev
    for prefix, count in written.items():
        read_back(port, prefix, count)
    expect(dev.interrupt(), 0)
    wait_for_files(directory, WITH_PROXY)


def embedded_survives(annulus, directory):
    """A whole cluster in one process: the same, and an identity that its logs remember."""
    for life in range(3):
        dev = Dev(annulus, "--durability", "disk", directory=directory / "embedded")
        count_to(dev.wait_until_ready().port, "lives", life + 1)
        dev.kill_all()
        wait_for_files(dev.directory, WITH_PROXY)


def lost_log_is_refused(annulus, directory):
    """An acceptor whose log is gone has lost its votes, and must not start as if it had none."""
    os.rename(f"{directory}/acceptor2/acceptor.log", f"{directory}/aside")
    node = [annulus, "node", "--config", f"{directory}/cluster.toml", "--name", "acceptor2"]
    told = subprocess.run(node, text=True, capture_output=True, timeout=60)
    assert told.returncode == 1 and "does not exist" in told.stderr, told
    os.rename(f"{directory}/aside", f"{directory}/acceptor2/acceptor.log")
    told = subprocess.run([*node, "--bootstrap"], text=True, capture_output=True, timeout=60)
    assert told.returncode == 1 and "may have promised and voted" in told.stderr, told


def cluster_is_never_written_over(annulus, directory):
    """A directory with a durable cluster is no place for another, whichever way it is asked for."""
    configured = Path(f"{directory}/cluster.toml").read_text()
    dev = [annulus, "dev", "--processes", "--port", str(free_port()), "--dir"]
    for arguments, reason in (([directory], "with durability disk over udp"),
                              ([directory, "--durability", "disk", "--transport", "memif"],
                               "with durability disk over udp"),
                              ([f"{directory}/embedded", "--durability", "disk"],
                               "runs in one process")):
        told = subprocess.run([*dev, *arguments], text=True, capture_output=True, timeout=60)
        assert told.returncode == 1 and reason in told.stderr, told
    assert Path(f"{directory}/cluster.toml").read_text() == configured
    assert not os.path.exists(f"{directory}/embedded/cluster.toml")


def port_of_another_is_refused(annulus, directory):
    """Whoever else answers Redis commands at the port is not taken for the cluster's proxy."""
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        told = subprocess.run([annulus, "dev", "--processes", "--dir", f"{directory}/none",
                               "--port", str(other.getsockname()[1])], text=True,
                              capture_output=True, timeout=60)
    assert told.returncode == 1 and "another program listens there" in told.stderr, told


def start_goes_on_without_one(annulus, directory, port, written):
    """One acceptor that cannot start is told at once, and is not missed."""
    with open(f"{directory}/acceptor2/acceptor.log", "r+b") as log:
        log.write(bytes(1 << 20))
    dev = DurableNodes(annulus, directory, port).dev
    for prefix, count in written.items():
        read_back(port, prefix, count)
    gone = Path(f"/proc/{dev.pids()['acceptor2']}")
    eventually("dev has seen acceptor2 end", lambda: not gone.exists())
    expect(dev.interrupt(), 0)
    assert re.search("acceptor2.*has ended", dev.output()), dev.output()


def full_disk_is_told(annulus, directory):
    """A disk without room for the log: said at start, with what to do."""
    small = f"{directory}/small"
    os.makedirs(small, exist_ok=True)
    mounted = os.geteuid() == 0 and subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", small], capture_output=True,
        check=False).returncode == 0
    if not mounted:
        print("no full disk was tried: mounting a small one needs root")
        return
    try:
        config = Path(f"{directory}/cluster.toml").read_text()
        config = config.replace(f'directory = "{directory}/acceptor2"', f'directory = "{small}/a"')
        Path(f"{directory}/full.toml").write_text(config)
        told = subprocess.run([annulus, "node", "--bootstrap", "--config", f"{directory}/full.toml",
                               "--name", "acceptor2"], text=True, capture_output=True, timeout=60)
        assert told.returncode == 1, told
        assert "make room for" in told.stderr or "O_DIRECT" in told.stderr, told.stderr
        print("full disk: " + told.stderr.strip())
        told = subprocess.run([annulus, "dev", "--processes", "--durability", "disk", "--dir",
                               f"{small}/c", "--port", str(free_port())], text=True,
                              capture_output=True, timeout=60)
        assert told.returncode == 1, "goes on waiting though all acceptors have ended"
        assert "make room for" in told.stderr or "O_DIRECT" in told.stderr, told.stderr
    finally:
        # The kernel gives back what a process had registered with io_uring a moment after its end.
        for _ in range(100):
            if subprocess.run(["umount", small], capture_output=True, check=False).returncode == 0:
                break
            time.sleep(0.1)
        assert not os.path.ismount(small)


def main():
    annulus = sys.argv[1]
    require_clients()
    port = free_port()
    with workspace() as directory:
        cluster, first = power_cut(annulus, directory, port)
        second = acceptor_returns(cluster, port)
        written = {"first": first, "second": second}
        time.sleep(1)
        damage_is_mended(cluster, annulus, directory, port, written)
        cluster.stop()
        wait_for_files(directory, WITH_PROXY)
        started_again_by_dev(annulus, directory, port, written)
        embedded_survives(annulus, directory)
        lost_log_is_refused(annulus, directory)
        cluster_is_never_written_over(annulus, directory)
        port_of_another_is_refused(annulus, directory)
        start_goes_on_without_one(annulus, directory, port, written)
        full_disk_is_told(annulus, directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
