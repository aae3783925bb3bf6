#!/usr/bin/env python3
"""What `annulus dev --durability disk` makes of the directory it is given, in one process or, with
--processes, in three: a first start that failed is made again, logs hold less
than is written and lose nothing when all is killed, a copy is a cluster of its own, and neither way
of running takes the other's directory.

usage: dev_directory.py ANNULUS [--processes]
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from harness.dev import Dev
from harness.process import workspace
from harness.redis_clients import expect, require_clients

LOG_MB = 16
VALUE = "v" * 40_000


def start(annulus, options, directory, *more):
    return Dev(annulus, "--durability", "disk", *options, *more, directory=directory)


def first_start_is_made_again(annulus, options, directory):
    """One acceptor cannot make its log, the others can: the same command works once it can."""
    obstacle = f"{directory}/acceptor3/acceptor.log.new"
    os.makedirs(obstacle)
    dev = start(annulus, options, directory, "--log-mb", str(LOG_MB))
    dev.said("cannot be opened")
    dev.interrupt()
    os.rmdir(obstacle)
    dev = start(annulus, options, directory).wait_until_ready()
    assert not re.search("acceptor3.*has ended", dev.output()), dev.output()
    expect(dev.cli("SET", "first", "acknowledged"), "OK")
    return dev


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
        dev.kill_all()
        log = json.loads(subprocess.run(
            [annulus, "inspect", "log", "--json", f"{directory}/acceptor1"], capture_output=True,
            timeout=60, check=True).stdout)
        assert log["trimmed_below"] > 100 and log["intact"], log
        dev = start(annulus, options, directory).wait_until_ready()
        expect(dev.cli("GET", "first"), "acknowledged")
        expect(dev.cli("GET", "last"), last)
        for i in range(100):
            expect(dev.cli("GET", f"more{i}"), VALUE)
    expect(dev.interrupt(), 0)


def copy_is_a_cluster_of_its_own(annulus, options, directory):
    """Also while the original runs. Larger logs are asked for, and lose nothing."""
    copy = f"{directory}-copy"
    shutil.copytree(directory, copy, ignore=shutil.ignore_patterns("*.sock"))
    original = start(annulus, options, directory).wait_until_ready()
    other = start(annulus, options, copy, "--log-mb", str(3 * LOG_MB)).wait_until_ready()
    try:
        for i in range(3):
            expect(original.cli("SET", "where", f"original{i}"), "OK")
            expect(other.cli("SET", "where", f"copy{i}"), "OK")
            expect(original.cli("GET", "where"), f"original{i}")
        for dev in (original, other):
            expect(dev.cli("GET", "first"), "acknowledged")
            expect(dev.cli("GET", "more99"), VALUE)
    finally:
        ends = [original.interrupt(), other.interrupt()]
    expect(ends, [0, 0])
    sizes = [os.path.getsize(f"{place}/acceptor1/acceptor.log") >> 20
             for place in (directory, copy)]
    # One that was nearly full when everything was killed has grown.
    assert sizes[0] in (LOG_MB, 2 * LOG_MB) and sizes[1] == 3 * LOG_MB, sizes
    dev = start(annulus, options, directory).wait_until_ready()
    expect(dev.cli("GET", "where"), "original2")
    expect(dev.interrupt(), 0)


def start_without_replicas_fails(annulus, options, directory):
    """The logs are put back from an earlier copy, so both replicas stop, and `dev` with them."""
    copy = f"{directory}-rewound"
    shutil.copytree(directory, copy, ignore=shutil.ignore_patterns("*.sock"))
    dev = start(annulus, options, copy).wait_until_ready()
    # This is more than the logs hold, so the replicas write checkpoints.
    subprocess.run(["redis-benchmark", "-p", str(dev.port), "-t", "set", "-d", str(len(VALUE)),
                    "-n", "1500", "-c", "4", "-q"], capture_output=True, timeout=200, check=True)
    expect(dev.interrupt(), 0)
    for name in ("acceptor1", "acceptor2", "acceptor3"):
        shutil.copy(f"{directory}/{name}/acceptor.log", f"{copy}/{name}")
    dev = start(annulus, options, copy)
    expect(dev.wait(timeout=60), 1)
    dev.said("restored from older copies")
    assert not dev.is_ready(), dev.output()


def other_way_is_refused(annulus, options, directory):
    """Its nodes are others, and their logs not meant for it."""
    before = sorted(str(path) for path in Path(directory).rglob("*"))
    dev = start(annulus, [] if options else ["--processes"], directory)
    expect(dev.wait(timeout=60), 1)
    dev.said("start it with" + (" --processes" if options else "out --processes"))
    expect(sorted(str(path) for path in Path(directory).rglob("*")), before)


def main():
    annulus, options = sys.argv[1], sys.argv[2:]
    require_clients()
    with workspace() as parent:
        directory = f"{parent}/dev"
        dev = first_start_is_made_again(annulus, options, directory)
        logs_go_round(annulus, options, directory, dev)
        copy_is_a_cluster_of_its_own(annulus, options, directory)
        start_without_replicas_fails(annulus, options, directory)
        other_way_is_refused(annulus, options, directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
