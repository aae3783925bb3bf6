#!/usr/bin/env python3
"""A read on which a service throws gets an error, and no node ends. A read that crashes the service
leads to no advice of a `skip`, and the replicas come back with every write.

usage: fragile_reads.py FRAGILE
"""

import sys
from pathlib import Path

from harness.config import REPLICAS
from harness.dev import Dev
from harness.process import Process, kill, run, workspace
from harness.telemetry import states_agree
from harness.waiting import eventually

# The commands of tests/support/fragile_service.h, and the flags of statemachine/client.h.
WRITE, READ, THROWING_READ, ABORTING_READ = "0", "5", "6", "7"
AS_WRITE, BY_INDEX, ORDERED, STALE = "0", "1", "65", "129"


def start(fragile, directory):
    return Dev(fragile, "--durability", "disk", "--log-mb", "32", "--per-node",
               directory=directory, redis=False).wait_until_ready()


def logs(directory):
    return "".join(Path(directory, f"{name}.log").read_text() for name in REPLICAS)


def main():
    fragile = sys.argv[1]
    with workspace() as directory:
        send = [fragile, "send", directory / "cluster.toml"]
        dev = start(fragile, directory)
        assert run(*send, WRITE) == "ok 1\n"
        for flags in AS_WRITE, BY_INDEX, ORDERED, STALE:
            assert run(*send, THROWING_READ, flags).startswith("failed "), flags
        assert run(*send, WRITE) == "ok 2\n"
        assert "failed in a read (it threw: " in logs(directory)
        assert "ended this process" not in logs(directory)

        killer = Process([*send, ABORTING_READ, ORDERED], stderr=None)
        eventually("a replica ends on the read", lambda: "(abort) on a read" in logs(directory))
        kill(killer)
        dev.interrupt(30)
        assert "skip =" not in logs(directory)

        dev = start(fragile, directory)
        assert run(*send, WRITE) == "ok 3\n"
        assert run(*send, READ, ORDERED) == "ok 3\n"
        eventually("both replicas have one state",
                   lambda: states_agree(fragile, directory, REPLICAS))
        dev.interrupt(30)
    return 0


if __name__ == "__main__":
    sys.exit(main())
