#!/usr/bin/env python3
"""What `annulus dev --durability disk` makes of the directory it is given, in one process or, with
--processes, in three: a first start that failed is made again, logs hold less
than is written and lose nothing when all is killed, a copy is a cluster of its own, and neither way
of running takes the other's directory.

usage: dev_directory.py ANNULUS [--processes]
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from harness.ports import free_port
from harness.redis_clients import RedisClients, expect, require_clients
from harness.waiting import kill_and_wait

LOG_MB = 16
VALUE = "v" * 40_000


class Dev:
    """One run of `annulus dev`, and all that it says."""

    runs = []

    def __init__(self, annulus, options, directory, *more):
        self.port, self.said = free_port(), []
        self.process = subprocess.Popen(
            [annulus, "dev", "--durability", "disk", *options, "--dir", directory, "--port",
             str(self.port), *more], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.runs.append(self.process)
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def listen(self):
        for line in self.process.stdout:
            self.said.append(line.strip())

    def says(self, words, seconds=100, whole=False):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            ended = self.process.poll() is not None
            if ended:
                self.listener.join()
            if any(words == line if whole else words in line for line in list(self.said)):
                return True
            if ended:
                break
            time.sleep(0.05)
        return False

    def serving(self):
        assert self.says("ready", whole=True), self.said
        return self

    def cli(self, *words):
        return RedisClients(self.port).cli(*words)

    def end(self):
        """Ctrl-C; its exit status."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGINT)
        return self.process.wait(timeout=60)


def first_start_is_made_again(annulus, options, directory):
    """One acceptor cannot make its log, the others can: the same command works once it can."""
    obstacle = f"{directory}/acceptor3/acceptor.log.new"
    os.makedirs(obstacle)
    dev = Dev(annulus, options, directory, "--log-mb", str(LOG_MB))
    assert dev.says("cannot be opened"), dev.said
    dev.end()
    os.rmdir(obstacle)
    dev = Dev(annulus, options, directory).serving()
    assert not any("acceptor3" in line and "has ended" in line for line in dev.said), dev.said
    expect(dev.cli("SET", "first", "acknowledged"), "OK")
    return dev


def kill(dev, directory):
    """All at once, as when the power goes."""
    pids = Path(directory, "pids")
    nodes = [int(line.split()[1]) for line in pids.read_text().splitlines()] \
        if pids.exists() else []
    kill_and_wait(*nodes, dev.process.pid)
    dev.process.wait(timeout=60)


def logs_go_round(annulus, options, directory, dev):
    """Several times what the logs hold is written, everything is killed, and nothing is lost."""
    for i in range(100):
        expect(dev.cli("SET", f"more{i}", VALUE), "OK")
    for last in ("one", "two"):
        words = ["redis-benchmark", "-p", str(dev.port), "-t", "set", "-d", str(len(VALUE)), "-r",
                 "300", "-n", "1500", "-c", "4", "-q"]
        done = subprocess.run(words, capture_output=True, text=True, timeout=200, check=True)
        assert "rror" not in done.stdout + done.stderr, done
        expect(dev.cli("SET", "last", last), "OK")
        kill(dev, directory)
        log = json.loads(subprocess.run(
            [annulus, "inspect", "log", "--json", f"{directory}/acceptor1"], capture_output=True,
            timeout=60, check=True).stdout)
        assert log["trimmed_below"] > 100 and log["intact"], log
        dev = Dev(annulus, options, directory).serving()
        expect(dev.cli("GET", "first"), "acknowledged")
        expect(dev.cli("GET", "last"), last)
        for i in range(100):
            expect(dev.cli("GET", f"more{i}"), VALUE)
    expect(dev.end(), 0)


def copy_is_a_cluster_of_its_own(annulus, options, directory):
    """Also while the original runs. Larger logs are asked for, and lose nothing."""
    copy = f"{directory}-copy"
    shutil.copytree(directory, copy, ignore=shutil.ignore_patterns("*.sock"))
    original = Dev(annulus, options, directory).serving()
    other = Dev(annulus, options, copy, "--log-mb", str(3 * LOG_MB)).serving()
    try:
        for i in range(3):
            expect(original.cli("SET", "where", f"original{i}"), "OK")
            expect(other.cli("SET", "where", f"copy{i}"), "OK")
            expect(original.cli("GET", "where"), f"original{i}")
        for dev in (original, other):
            expect(dev.cli("GET", "first"), "acknowledged")
            expect(dev.cli("GET", "more99"), VALUE)
    finally:
        ends = [original.end(), other.end()]
    expect(ends, [0, 0])
    sizes = [os.path.getsize(f"{place}/acceptor1/acceptor.log") >> 20
             for place in (directory, copy)]
    # One that was nearly full when everything was killed has grown.
    assert sizes[0] in (LOG_MB, 2 * LOG_MB) and sizes[1] == 3 * LOG_MB, sizes
    dev = Dev(annulus, options, directory).serving()
    expect(dev.cli("GET", "where"), "original2")
    expect(dev.end(), 0)


def start_without_replicas_fails(annulus, options, directory):
    """The logs are put back from an earlier copy, so both replicas stop, and `dev` with them."""
    copy = f"{directory}-rewound"
    shutil.copytree(directory, copy, ignore=shutil.ignore_patterns("*.sock"))
    dev = Dev(annulus, options, copy).serving()
    # This is more than the logs hold, so the replicas write checkpoints.
    subprocess.run(["redis-benchmark", "-p", str(dev.port), "-t", "set", "-d", str(len(VALUE)),
                    "-n", "1500", "-c", "4", "-q"], capture_output=True, timeout=200, check=True)
    expect(dev.end(), 0)
    for name in ("acceptor1", "acceptor2", "acceptor3"):
        shutil.copy(f"{directory}/{name}/acceptor.log", f"{copy}/{name}")
    dev = Dev(annulus, options, copy)
    expect(dev.process.wait(timeout=60), 1)
    assert dev.says("restored from older copies") and "ready" not in dev.said, dev.said


def other_way_is_refused(annulus, options, directory):
    """Its nodes are others, and their logs not meant for it."""
    before = sorted(str(path) for path in Path(directory).rglob("*"))
    dev = Dev(annulus, [] if options else ["--processes"], directory)
    expect(dev.process.wait(timeout=60), 1)
    assert dev.says("start it with" + (" --processes" if options else "out --processes")), dev.said
    expect(sorted(str(path) for path in Path(directory).rglob("*")), before)


def main():
    annulus, options = sys.argv[1], sys.argv[2:]
    require_clients()
    parent = tempfile.mkdtemp(prefix="annulus-")
    directory = f"{parent}/dev"
    try:
        dev = first_start_is_made_again(annulus, options, directory)
        logs_go_round(annulus, options, directory, dev)
        copy_is_a_cluster_of_its_own(annulus, options, directory)
        start_without_replicas_fails(annulus, options, directory)
        other_way_is_refused(annulus, options, directory)
        return 0
    finally:
        for process in Dev.runs:
            if process.poll() is None:
                process.terminate()
                process.wait(timeout=60)
        shutil.rmtree(parent)


if __name__ == "__main__":
    sys.exit(main())
