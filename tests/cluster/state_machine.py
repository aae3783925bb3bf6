#!/usr/bin/env python3
"""A service that keeps its state in ordinary containers, tools/example/seats.cc, over logs on disk
that hold a part of it: all of its nodes are killed and start again, and nothing is lost.

usage: state_machine.py SEATS
"""

import json
import os
import signal
import sys
import tempfile
import time
from pathlib import Path

from nodes import start_dev
from own_service import run
from telemetry import counter, show_logs, snapshots, states_agree

NAME = "Ada Lovelace " * 8_000  # of who takes the seats: 100 kB each
SEATS = 60


def ask(seats, directory, command):
    return run(seats, "ask", f"{directory}/cluster.toml", command)


def take(seats, directory, numbers):
    for number in numbers:
        told = ask(seats, directory, f"{number} {number} {NAME}")
        if told.startswith("reply_dropped"):  # executed, but so long an answer is not kept
            told = ask(seats, directory, str(number))
        assert told == f"ok: {number} {NAME}\n", told[:200]


def are_taken(seats, directory, numbers):
    for number in numbers:
        told = ask(seats, directory, str(number))
        assert told == f"ok: {number} {NAME}\n", f"seat {number}: {told[:200]}"


def kill_all(dev, directory):
    for line in Path(directory, "pids").read_text().splitlines():
        os.kill(int(line.split()[1]), signal.SIGKILL)
    dev.kill()
    dev.communicate(timeout=30)


def saved_bytes(seats, directory, name):
    """What a replica, which is down, has on disk of the service's state."""
    told = json.loads(run(seats, "inspect", "checkpoint", f"{directory}/{name}", "--json"))
    newest = max(told["checkpoints"], key=lambda checkpoint: checkpoint["instance"])
    return sum(service["bytes"] for service in newest["services"] if service["service"] == 1)


def main():
    seats = sys.argv[1]
    dev = None
    with tempfile.TemporaryDirectory(prefix="annulus-seats-") as directory:
        try:
            options = ("--durability", "disk", "--log-mb", "4")
            dev = start_dev(seats, directory, *options)
            begun = time.monotonic()
            take(seats, directory, range(SEATS))
            print(f"{SEATS} seats taken in {time.monotonic() - begun:.1f} s", flush=True)
            assert ask(seats, directory, f"7 {NAME}") == f"ok: 7 {NAME}\n", "the first has it"
            kill_all(dev, directory)
            saved = saved_bytes(seats, directory, "replica1")
            assert saved > 10 * len(NAME), saved
            dev = start_dev(seats, directory, *options)
            are_taken(seats, directory, range(SEATS))
            now = snapshots(seats, directory)
            reads = sum(counter(now[name], "worker", "reads_skipped")
                        for name in ("replica1", "replica2"))
            assert reads >= SEATS, f"one replica alone executed {reads} of {SEATS} questions"
            assert states_agree(seats, directory, ("replica1", "replica2"))
            print(f"all is there after a kill of everything, {saved} bytes of it as saved")
            return 0
        except BaseException:
            show_logs(Path(directory))
            raise
        finally:
            if dev is not None and dev.poll() is None:
                dev.terminate()
                dev.communicate(timeout=30)


if __name__ == "__main__":
    sys.exit(main())
