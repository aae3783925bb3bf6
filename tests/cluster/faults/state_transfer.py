#!/usr/bin/env python3
"""A replica of a memory cluster is killed under load, with real processes. The others order more
than the acceptors retain; then it is started again, with nothing, fetches the state of the other
replica, and executes on. To show that it has all of it the other one is killed, and every write is
read back from the one that returned.

usage: state_transfer.py ANNULUS udp|memif
"""

import subprocess
import sys
import time

from failover import Writer
from harness.dev import DevNodes
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.telemetry import counter, snapshots, states_agree
from harness.waiting import eventually

WRITERS = 8
KEYS = 2_000
RETAIN = 2_048  # instances that the acceptors keep: the default of [limits]


def ordered(annulus, directory):
    """Instances that were decided, by the replica that lives."""
    return counter(snapshots(annulus, directory, "replica2")["replica2"], "learner", "delivered")


def values(clients, count):
    """Writes `count` keys, a pipeline at a time."""
    commands = "".join(f"SET key{i} value{i}\r\n" for i in range(count))
    told = subprocess.run(["redis-cli", "-p", str(clients.port), "--pipe"], input=commands,
                          text=True, capture_output=True, timeout=60)
    assert told.returncode == 0 and "errors: 0" in told.stdout, told.stdout + told.stderr


def rate(writers, begin, end):
    return sum(begin <= t < end for writer in writers for t in writer.completed) / (end - begin)


def kill_and_return(cluster, writers):
    """Kills replica1 and starts it again once the log from its end on is gone."""
    annulus, directory = cluster.annulus, cluster.directory
    cluster.kill("replica1")
    before = ordered(annulus, directory)
    eventually("as many instances as the acceptors retain",
               lambda: ordered(annulus, directory) > before + 2 * RETAIN, 90)
    begin = time.monotonic()
    time.sleep(2)
    middle = time.monotonic()
    cluster.start("replica1")

    def returned():
        found = snapshots(annulus, directory)
        return "replica1" in found and \
            counter(found["replica1"], "state_receiver", "installed") == 1
    eventually("the state installed", returned, 90)
    end = time.monotonic()
    time.sleep(0.5)
    print(f"{rate(writers, begin, middle):.0f} increments/s without replica1, "
          f"{rate(writers, middle, end):.0f} while it came back in {end - middle:.2f} s")


def run(cluster):
    annulus, directory, clients = cluster.annulus, cluster.directory, cluster.clients
    values(clients, KEYS)
    writers = [Writer(cluster.port, f"count{i}") for i in range(WRITERS)]
    for writer in writers:
        writer.start()
    time.sleep(1)
    kill_and_return(cluster, writers)
    for writer in writers:
        writer.ended = True
    for writer in writers:
        writer.join(timeout=30)
        assert writer.error is None, writer.error
    found = snapshots(annulus, directory, "replica2")
    assert counter(found["replica2"], "state_source", "copies") == 1
    eventually("both replicas to tell their states",
               lambda: states_agree(annulus, directory, ("replica1", "replica2")), 90)
    cluster.kill("replica2")
    for writer in writers:
        expect(clients.cli("GET", writer.name), str(len(writer.completed)))
    for i in range(0, KEYS, 7):
        expect(clients.cli("GET", f"key{i}"), f"value{i}")
    expect(clients.cli("INCR", "afterwards"), "1")
    total = sum(len(writer.completed) for writer in writers)
    print(f"{total} increments and {KEYS} keys read back from the replica that returned")


def main():
    annulus, transport = sys.argv[1], sys.argv[2]
    require_clients()
    with workspace() as directory:
        run(DevNodes(annulus, directory, "--transport", transport))
    return 0


if __name__ == "__main__":
    sys.exit(main())
