#!/usr/bin/env python3
"""`annulus dev` sleeps while no client uses it, and still answers at once.

usage: dev_idle.py ANNULUS [OPTION OF DEV ...]

On a busy machine a polling loop gets little CPU time, too. So the loops' turns are counted as well,
which are many thousands a second unless they doze.
"""

import socket
import statistics
import sys
import time

from harness.dev import Dev
from harness.process import cpu_seconds, workspace
from harness.telemetry import snapshots

CPU_SHARE_MAX = 0.2  # of one core, for all processes together
TURNS_PER_SECOND_MAX = 750  # of each core; sleeps of 5 ms make 200, and heartbeats some more
FIRST_REPLY_SECONDS_MAX = 0.1


def start(annulus, directory, options):
    files = "--processes" in options or "disk" in options
    more = ["--runtime", directory] * ("--processes" not in options)
    more += ["--log-mb", "16"] * ("disk" in options)
    # Scripts wait for `ready` on stdout, so stderr is not read here.
    return Dev(annulus, *options, *more, directory=directory if files else None,
               stderr=None).wait_until_ready()


def turns(annulus, directory):
    return {(process, group["node"]): group["values"]["turns"]
            for process, snapshot in snapshots(annulus, directory).items()
            for group in snapshot["groups"] if group["stage"] == "core"}


def turns_per_second(annulus, directory):
    """The rate of the busiest core during half a second."""
    begun, before = time.monotonic(), turns(annulus, directory)
    time.sleep(0.5)
    after = turns(annulus, directory)
    most = max(after[core] - before[core] for core in after.keys() & before.keys())
    return most / (time.monotonic() - begun)


def reads(annulus, directory):
    return sum(group["values"].get("reads_by_index", 0)
               for snapshot in snapshots(annulus, directory).values()
               for group in snapshot["groups"] if group["node"] == "proxy1")


def sleeps_while_idle(annulus, directory, pids):
    time.sleep(1)
    reads_before = reads(annulus, directory)
    begun, cpu = time.monotonic(), cpu_seconds(pids)
    # An idle proxy still orders a few commands of its own, and cores poll for 100 ms after each.
    rate = statistics.median(turns_per_second(annulus, directory) for _ in range(8))
    share = (cpu_seconds(pids) - cpu) / (time.monotonic() - begun)
    print(f"idle: {100 * share:.1f} % of a core, {rate:.0f} turns a second on the busiest")
    assert reads(annulus, directory) <= reads_before + 1, "a proxy without clients keeps reading"
    assert share < CPU_SHARE_MAX and rate < TURNS_PER_SECOND_MAX


def answers_after_a_pause(port):
    waits = []
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        for _ in range(9):
            time.sleep(0.3)
            begun = time.monotonic()
            connection.sendall(b"SET k v\r\n")
            assert connection.recv(100) == b"+OK\r\n"
            waits.append(time.monotonic() - begun)
    print(f"a command after a pause takes {1000 * statistics.median(waits):.1f} ms")
    assert statistics.median(waits) < FIRST_REPLY_SECONDS_MAX, waits


def main():
    annulus, options = sys.argv[1], sys.argv[2:]
    with workspace() as directory:
        dev = start(annulus, directory, options)
        sleeps_while_idle(annulus, directory, {dev.pid, *dev.pids().values()})
        answers_after_a_pause(dev.port)


if __name__ == "__main__":
    main()
