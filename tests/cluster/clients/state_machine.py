#!/usr/bin/env python3
"""A service that keeps its state in ordinary containers, tools/example/seats.cc, over logs on disk
that hold a part of it: all of its nodes are killed and start again, and nothing is lost.

usage: state_machine.py SEATS
"""

import json
import subprocess
import sys
import time

from harness.config import REPLICAS
from harness.dev import Dev
from harness.process import run, workspace
from harness.telemetry import counter, snapshots, states_agree
from harness.waiting import eventually

NAME = "Ada Lovelace " * 8_000  # of who takes the seats: 100 kB each
SEATS = 60


def ask(seats, directory, command):
    return run(seats, "ask", f"{directory}/cluster.toml", command)


def claim(seats, directory, number, name):
    """Whose the seat is afterwards."""
    told = ask(seats, directory, f"{number} {name}")
    if told.startswith("reply_dropped"):  # executed, but so long an answer is not kept
        told = ask(seats, directory, str(number))
    return told


def take(seats, directory, numbers):
    for number in numbers:
        told = claim(seats, directory, number, f"{number} {NAME}")
        assert told == f"ok: {number} {NAME}\n", told[:200]


def are_taken(seats, directory, numbers):
    for number in numbers:
        told = ask(seats, directory, str(number))
        assert told == f"ok: {number} {NAME}\n", f"seat {number}: {told[:200]}"


def saved_bytes(seats, directory, name):
    """What a replica, which is down, has on disk of the service's state."""
    told = json.loads(run(seats, "inspect", "checkpoint", f"{directory}/{name}", "--json"))
    newest = max(told["checkpoints"], key=lambda checkpoint: checkpoint["instance"])
    return sum(service["bytes"] for service in newest["services"] if service["service"] == 1)


def start(seats, directory, *options):
    return Dev(seats, "--durability", "disk", "--log-mb", "4", *options, directory=directory,
               redis=False).wait_until_ready()


def status_names_a_state_that_is_too_large(seats):
    with workspace() as directory:
        start(seats, directory, "--memory-mb", "1")
        take(seats, directory, range(4 * SEATS))  # An image is due after more than 16 MiB.
        status = [seats, "cluster", "status", "--check", "--config", f"{directory}/cluster.toml"]

        def is_reported():
            told = subprocess.run(status, capture_output=True, text=True, timeout=60)
            return told.returncode != 0 and "too large for checkpoints" in told.stdout
        eventually("the status reports it", is_reported)


def main():
    seats = sys.argv[1]
    with workspace() as directory:
        dev = start(seats, directory)
        begun = time.monotonic()
        take(seats, directory, range(SEATS))
        print(f"{SEATS} seats taken in {time.monotonic() - begun:.1f} s", flush=True)
        assert claim(seats, directory, 7, NAME) == f"ok: 7 {NAME}\n", "the first has it"
        dev.kill_all()
        saved = saved_bytes(seats, directory, "replica1")
        assert saved > 10 * len(NAME), saved

        start(seats, directory)
        are_taken(seats, directory, range(SEATS))
        eventually("both have one state", lambda: states_agree(seats, directory, REPLICAS))
        now = snapshots(seats, directory, *REPLICAS)
        reads = sum(counter(now[name], "worker", "reads") for name in REPLICAS)
        assert reads >= SEATS, f"one replica alone executed {reads} of {SEATS} questions"
        print(f"all is there after a kill of everything, {saved} bytes of it as saved")
    status_names_a_state_that_is_too_large(seats)
    return 0


if __name__ == "__main__":
    sys.exit(main())
