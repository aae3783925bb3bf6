#!/usr/bin/env python3
"""The reference cluster gets one fault after another. `annulus top` and an open status page must
each name the cause within 5 s, and drop it once it has ended. The test needs root.

usage: verdicts.py ANNULUS FAULTY_FILE
"""

import os
import re
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.browser import Browser
from harness.dev import Dev
from harness.faulty_file import skip, use_private_mounts
from harness.process import Process, kill, run, workspace
from harness.redis_nodes import Client
from harness.slow_disk import SlowDisk
from harness.waiting import eventually

NAMED_WITHIN_SECONDS = 5
BUSY_SCRIPT = "for i = 1, 30000 do end return redis.call('INCR', KEYS[1])"


@contextmanager
def cpu_group():
    """Yields a new control group. In version 1 it is below this process's own group."""
    own = re.search(r"^\d+:(cpu|cpu,cpuacct):(.*)", Path("/proc/self/cgroup").read_text(), re.M)
    group = Path("/sys/fs/cgroup", own[1] + own[2] if own else "", f"annulus-test-{os.getpid()}")
    try:
        group.mkdir()
    except OSError as error:
        skip(f"this machine allows no new control group: {error}")
    try:
        if not own and not (group / "cpu.max").exists():
            skip("the control groups of this machine have no CPU controller")
        yield group
    finally:
        group.rmdir()


class Watched:
    def __init__(self, annulus, dev, browser):
        self.annulus, self.dev, self.browser = annulus, dev, browser

    def top(self):
        """Returns what a terminal of 80 by 24 shows, without its line breaks."""
        lines = run(self.annulus, "top", "--once", "--interval", 0.1,
                    "--dir", self.dev.directory).splitlines()
        assert max(map(len, lines)) <= 80, lines
        return " ".join(" ".join(lines[:24]).split())

    def page(self):
        return " ".join(self.browser.text("#verdict").split())

    def expect(self, pattern):
        """The time counts until a look begins, since a busy machine may delay the look itself."""
        began = time.monotonic()
        for look in (self.page, self.top):
            while True:
                seconds, text = time.monotonic() - began, look()
                assert seconds < NAMED_WITHIN_SECONDS, f"{look.__name__} lacks {pattern}: {text}"
                if found := re.search(pattern, text):
                    break
                time.sleep(0.1)
            print(f"{look.__name__} after {seconds:.1f} s: {found[0]}", flush=True)

    @contextmanager
    def naming(self, pattern):
        """Enter it when the fault has begun, and end the fault in its block."""
        try:
            self.expect(pattern)
        finally:
            yield
        for look in (self.page, self.top):
            eventually(f"'{pattern}' is gone", lambda: not re.search(pattern, look()))

    def load(self, *command, clients=4):
        return Process(["redis-benchmark", "-p", self.dev.port, "-c", clients, "-n", 10**8, "-q",
                        *command])


def saturated_worker(cluster):
    # The pipeline keeps the worker supplied while a busy machine delays the clients.
    load = cluster.load("-P", 4, "EVAL", BUSY_SCRIPT, 1, "counter", clients=40)
    with cluster.naming(r"The limit is replica1\.worker, which is busy \d+ %"):
        load.stop()


def slow_disk(cluster, disk):
    with cluster.load("SET", "k", "v"):
        disk.delay_syncs(0.2)
        with cluster.naming(r"The disk of acceptor1 is slow: a write takes [\d.]+ m?s"):
            disk.delay_syncs(0)


def cpu_quota(cluster, group):
    file, unlimited = (("cpu.max", "max") if (group / "cpu.max").exists()
                       else ("cpu.cfs_quota_us", "-1"))
    (group / "cgroup.procs").write_text(str(cluster.dev.pids()["server1"]))
    with cluster.load("SET", "k", "v"):
        (group / file).write_text("10000")
        with cluster.naming("The limit is the CPU quota of server1, 10 % of a CPU"):
            (group / file).write_text(unlimited)


def lossy_network(cluster):
    tell_hub = (cluster.annulus, "hub", "--dir", cluster.dev.directory / "hub", "--tell")
    with cluster.load("SET", "k", "v" * 8_000):
        run(*tell_hub, "loss 0.1")
        with cluster.naming(r"The network loses packets: server1 has to repeat \d+ %"):
            run(*tell_hub, "loss 0")


def full_store(cluster):
    with Client(cluster.dev.port) as client:
        client.fill()
        with cluster.naming("The store kv is full"):
            assert client("FLUSHALL") == "OK"


def no_majority(cluster):
    kill(*(cluster.dev.pids()[name] for name in ("server2", "server3")))
    cluster.expect("^Not serving.*There is no majority: server1 hears 1 of 3.*server3 does not")


def main():
    annulus = sys.argv[1]
    use_private_mounts()
    with cpu_group() as group, workspace() as home, ExitStack() as stack:
        browser = stack.enter_context(Browser(home / "browser"))
        disk = stack.enter_context(SlowDisk(sys.argv[2], home / "disk"))
        run("mkdir", disk.directory / "acceptor1", home / "dev")
        (home / "dev/acceptor1").symlink_to(disk.directory / "acceptor1")
        dev = stack.enter_context(Dev(
            annulus, "--processes", "--transport", "memif", "--durability", "disk", "--secret",
            "--replicas", 3, "--log-mb", 32, "--memory-mb", 2, directory=home / "dev"))
        browser.open(re.search(r"status page (\S+) of server1", dev.wait_until_ready().output())[1])
        cluster = Watched(annulus, dev, browser)
        eventually("nothing is wrong", lambda: "Nothing here is the limit" in cluster.page())
        assert re.match(r"Serving.*: acceptor\d coordinates.* Commands .* Latency .* Memory .*kv",
                        screen := cluster.top()), screen
        saturated_worker(cluster)
        slow_disk(cluster, disk)
        cpu_quota(cluster, group)
        lossy_network(cluster)
        full_store(cluster)
        no_majority(cluster)
    return 0


if __name__ == "__main__":
    sys.exit(main())
