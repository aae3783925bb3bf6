#!/usr/bin/env python3
"""A cluster of real processes under stock Redis clients: 3 acceptors, 2 replicas, 1 proxy, started
by `annulus dev --processes`, over udp or over memif through the hub; optionally with frames lost,
delayed and swapped.

usage: processes.py ANNULUS udp|memif [FAULT ...]     FAULT as `annulus hub --help` has them
"""

import sys
from pathlib import Path

from harness.config import WITH_PROXY
from harness.dev import DevNodes
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.telemetry import replicas_agree, snapshots


def survive_spare(cluster):
    """A killed acceptor that is no coordinator is not missed; started again it is admitted anew."""
    cluster.kill("acceptor2")
    for i in range(20):
        expect(cluster.clients.cli("SET", f"after{i}", str(i)), "OK")
    cluster.start("acceptor2")
    snapshots(cluster.annulus, cluster.directory, "acceptor2")
    expect(cluster.clients.cli("GET", "after19"), "19")
    cluster.stop()


def main():
    annulus, transport, faults = sys.argv[1], sys.argv[2], sys.argv[3:]
    require_clients()
    with workspace() as directory:
        cluster = DevNodes(annulus, directory, "--transport", transport)
        pids = cluster.dev.pids()
        assert set(WITH_PROXY) <= pids.keys(), pids
        for fault in faults:
            cluster.run("hub", "--dir", directory / "hub", "--tell", fault)
        cluster.clients.commands_work()
        cluster.clients.benchmark_works(500 if faults else 5_000)
        cluster.clients.flush_works(lossy=bool(faults))
        replicas_agree(annulus, directory)
        if not faults:
            survive_spare(cluster)
        expect(cluster.dev.interrupt(30), 0)
        for name, pid in pids.items():
            assert not Path(f"/proc/{pid}").exists(), f"{name} still runs"
    return 0


if __name__ == "__main__":
    sys.exit(main())
