#!/usr/bin/env python3
"""A cluster whose cores others want, too: two CPUs, a process that never rests on each, and stock
Redis clients. It must serve, rest whenever it is idle, and be free to move between the CPUs.

usage: neighbours.py ANNULUS
"""

import os
import sys
import time
from pathlib import Path

from harness.dev import Dev
from harness.process import Process, workspace
from harness.redis_clients import require_clients
from harness.telemetry import counter, snapshots

BUSY = ["sh", "-c", "while :; do :; done"]


def rests(annulus, directory):
    """How often its cores have rested."""
    (snapshot,) = snapshots(annulus, directory).values()
    return counter(snapshot, "core", "sleeps")


def cpus_of_threads(pid):
    """The CPUs that each thread may run on."""
    return {tuple(sorted(os.sched_getaffinity(int(task.name))))
            for task in Path(f"/proc/{pid}/task").iterdir()}


def main():
    annulus = sys.argv[1]
    require_clients()
    cpus = sorted(os.sched_getaffinity(0))[:2]
    os.sched_setaffinity(0, cpus)  # and of all that is started here
    with workspace() as directory:
        for _ in cpus:
            Process(BUSY)
        os.environ["XDG_RUNTIME_DIR"] = str(directory)
        dev = Dev(annulus, "--idle", "auto").wait_until_ready()
        told = next(directory.rglob("*.sock"))
        dev.clients.commands_work()
        before = rests(annulus, told.parent)
        dev.clients.benchmark_works(5_000)
        for _ in range(100):  # it may have had a core to itself for a while
            if rests(annulus, told.parent) > before + 100:
                break
            time.sleep(0.1)
        assert rests(annulus, told.parent) > before + 100, "it polls on cores that others want"
        allowed = cpus_of_threads(dev.pid)
        assert allowed == {tuple(cpus)}, f"threads are bound to {allowed}, not free on {cpus}"
    print("served beside busy neighbours: ok")


if __name__ == "__main__":
    main()
