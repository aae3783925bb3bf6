#!/usr/bin/env python3
"""A delay is planted in turn in the log's disk, a link, a service and a stopped worker. `annulus
trace` must name each, within 10 % of what a native client has measured. The test needs root.

usage: traces.py TRACED FAULTY_FILE
"""

import ctypes
import fcntl
import json
import os
import queue
import signal
import struct
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from harness.config import ACCEPTORS, table
from harness.faulty_file import skip, use_private_mounts
from harness.nodes import ConfiguredNodes, perform
from harness.process import run, workspace
from harness.slow_disk import SlowDisk
from harness.telemetry import metrics_page
from harness.waiting import eventually

DELAY = 0.4  # It is long, so that the pauses of a busy machine stay below a tenth of it.
SERVERS, CLIENT = "10.79.0.1", "10.79.0.2"
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x40000000
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000


class Link:
    """Two TUN devices, between which this process carries the packets after `delay` seconds."""

    def __init__(self):
        self.delay = 0.0
        ends = [os.open("/dev/net/tun", os.O_RDWR) for _ in range(2)]
        for end, name in zip(ends, (b"servers", b"client")):
            fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", name, IFF_TUN_NO_PI))
        for source, target in (ends, ends[::-1]):
            packets = queue.SimpleQueue()
            for job, end in ((self.take, source), (self.give, target)):
                threading.Thread(target=job, args=(end, packets), daemon=True).start()

    def take(self, end, packets):
        with suppress(OSError):  # The device goes with the client's namespace.
            while packet := os.read(end, 65_536):
                packets.put((time.monotonic() + self.delay, packet))

    @staticmethod
    def give(end, packets):
        while True:
            due, packet = packets.get()
            time.sleep(max(due - time.monotonic(), 0))
            with suppress(OSError):  # The device is not up yet.
                os.write(end, packet)


class Traced(ConfiguredNodes):
    """Three acceptors on one disk, a replica whose worker has a CPU of its own, and a client at
    the other end of a link."""

    def __init__(self, annulus, disk):
        super().__init__(annulus, (), log_mb=16, durability="disk", process={"idle": "sleep"})
        self.disk, self.link = disk, Link()
        self.config.services.append({"name": "spinner"})
        for name in ACCEPTORS:
            self.config.add_node(name, SERVERS, directory=disk.directory / name)
        self.config.add_node("replica1", SERVERS)
        first, second = map(str, sorted(os.sched_getaffinity(0))[:2])
        self.configure_all(table("[cores]", acceptor=first, learner=first, worker=second))

    def connect(self):
        self.launch("client", ["unshare", "--net", "sh", "-c", 'echo; read go; exec "$@"', "sh",
                               self.annulus, "time", self.path("replica1")],
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.client = self.running["client"]
        self.client.stdout.readline()
        run("ip", "link", "set", "client", "netns", self.client.pid)
        enter = ("nsenter", "--net", "--target", self.client.pid)
        for inside, device, address in (((), "servers", SERVERS), (enter, "client", CLIENT)):
            run(*inside, "ip", "address", "add", f"{address}/24", "dev", device)
            run(*inside, "ip", "link", "set", device, "up")
            run(*inside, "ip", "link", "set", "lo", "up")
        print(file=self.client.stdin, flush=True)

    def call(self, milliseconds=0, meanwhile=lambda: None, status="ok"):
        """Returns how many nanoseconds the client has measured."""
        print(milliseconds, file=self.client.stdin, flush=True)
        meanwhile()
        told, nanos = self.client.stdout.readline().split()
        assert told == status, told
        return int(nanos)

    def expect(self, part, beside=None, **how):
        """Makes a call, and returns its trace, which must name `part`, and may have `beside`."""
        time.sleep(1.1)  # Only the slowest batch of each second is kept.
        began = time.monotonic()
        measured = self.call(**how)

        def look():
            age = time.monotonic() - began
            told = json.loads(self.run("trace", "--json", "--dir", self.directory))
            return [batch for report in told for batch in report["slowest"]
                    if batch["age_seconds"] < age + 0.5]
        batch = min(eventually("the batch is traced", look), key=lambda each: each["age_seconds"])
        print(f"the client measured {measured} ns: {batch}", flush=True)
        parts = batch["parts_ns"]
        assert measured >= 0.9 * DELAY * 1e9 and sum(parts.values()) == batch["total_ns"]
        assert 0.9 * measured <= parts[part] + parts.get(beside, 0)
        assert max(parts, key=parts.get) == part and batch["total_ns"] <= 1.1 * measured
        assert batch["client"].startswith(CLIENT) and batch["replica"] == "replica1"
        return batch

    def screen(self, *words):
        return " ".join(self.run(*words, "--dir", self.directory).split())


def nothing_is_traced_yet(cluster):
    """The command says what traces need."""
    cluster.connect()
    cluster.bootstrap()
    cluster.wait_until_ready(*cluster.ports)
    assert "No batch was traced in the last 10 s" in cluster.screen("trace")
    for _ in range(20):
        cluster.call()


def slow_disk(cluster):
    """The time counts for the log. The client meanwhile orders its batch again."""
    cluster.disk.delay_syncs(DELAY)
    cluster.expect("log", beside="retry")
    cluster.disk.delay_syncs(0)


def slow_link(cluster):
    """The time counts for the network."""
    cluster.link.delay = DELAY / 2
    cluster.expect("network")
    cluster.link.delay = 0


def slow_service(cluster):
    """The time counts for execution, and the worker has worked."""
    stall = cluster.expect("execution", milliseconds=round(DELAY * 1e3))["stall"]
    assert (stall["place"], stall["stage"], stall["cause"]) == ("replica1", "worker", "worked")
    assert "mostly execution" in cluster.screen("trace")


def stopped_worker(cluster):
    """The time counts for the queue, and the worker was off its CPU."""
    tasks = Path(f"/proc/{cluster.running['replica1'].pid}/task")
    worker, = (int(task.name) for task in tasks.iterdir()
               if (task / "comm").read_text() == "worker\n")
    assert LIBC.ptrace(PTRACE_SEIZE, worker, 0, 0) == 0, os.strerror(ctypes.get_errno())
    assert LIBC.ptrace(PTRACE_INTERRUPT, worker, 0, 0) == 0
    os.waitpid(worker, WAIT_ALL)

    def resume():
        time.sleep(DELAY)
        assert LIBC.ptrace(PTRACE_DETACH, worker, 0, 0) == 0
    stall = cluster.expect("queue", meanwhile=resume)["stall"]
    assert (stall["place"], stall["stage"], stall["cause"]) == ("replica1", "worker", "off_cpu")
    print(cluster.run("trace", "--dir", cluster.directory))
    assert "On replica1, the stage worker was off its CPU for" in cluster.screen("trace")


def timeouts_are_counted(cluster):
    """The replica hears of a timeout although nothing is ordered."""
    for name in ACCEPTORS:
        cluster.running[name].send_signal(signal.SIGSTOP)
    try:
        cluster.call(status="outcome_unknown")
        eventually("the timeout is counted",
                   lambda: 'annulus_native_timeouts_total{node="replica1"} 1\n'
                   in metrics_page(cluster.directory / "replica1.sock"))
    finally:
        for name in ACCEPTORS:
            cluster.running[name].send_signal(signal.SIGCONT)


def main():
    use_private_mounts()
    if len(os.sched_getaffinity(0)) < 2:
        skip("the worker needs a CPU of its own")
    if not os.access("/dev/net/tun", os.W_OK) or LIBC.unshare(CLONE_NEWNET) != 0:
        skip("this machine allows no TUN device in a new network namespace")
    with workspace() as home, SlowDisk(sys.argv[2], home / "disk") as disk:
        return perform(Traced(sys.argv[1], disk), nothing_is_traced_yet, slow_disk, slow_link,
                       slow_service, stopped_worker, timeouts_are_counted)


if __name__ == "__main__":
    sys.exit(main())
