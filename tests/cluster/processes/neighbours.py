#!/usr/bin/env python3
"""A cluster whose cores others want, too: two CPUs, a process that never rests on each, and stock
Redis clients. It must serve, rest whenever it is idle, and be free to move between the CPUs.

usage: neighbours.py ANNULUS
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness.ports import free_port
from harness.redis_clients import RedisClients, require_clients
from harness.telemetry import counter, snapshots

BUSY = ["sh", "-c", "while :; do :; done"]


def start(annulus, port):
    dev = subprocess.Popen([annulus, "dev", "--idle", "auto", "--port", str(port)],
                           stdout=subprocess.PIPE, text=True)
    said = []
    for line in dev.stdout:
        said.append(line)
        if line == "ready\n":
            return dev
    dev.wait()
    raise AssertionError("annulus dev ended: " + "".join(said))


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
    running = [subprocess.Popen(BUSY) for _ in cpus]
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        os.environ["XDG_RUNTIME_DIR"] = directory
        try:
            port = free_port()
            running.append(start(annulus, port))
            told = next(Path(directory).rglob("*.sock"))
            clients = RedisClients(port)
            clients.commands_work()
            before = rests(annulus, told.parent)
            clients.benchmark_works(5_000)
            for _ in range(100):  # it may have had a core to itself for a while
                if rests(annulus, told.parent) > before + 100:
                    break
                time.sleep(0.1)
            assert rests(annulus, told.parent) > before + 100, "it polls on cores that others want"
            allowed = cpus_of_threads(running[-1].pid)
            assert allowed == {tuple(cpus)}, f"threads are bound to {allowed}, not free on {cpus}"
        finally:
            for process in reversed(running):
                process.terminate()
                process.wait(timeout=60)
    print("served beside busy neighbours: ok")


if __name__ == "__main__":
    main()
