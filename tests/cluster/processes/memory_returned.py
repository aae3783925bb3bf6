#!/usr/bin/env python3
"""The memory of deleted keys goes back to the operating system, also while no commands come, and
can be used again.

usage: memory_returned.py ANNULUS
"""

import os
import sys
from pathlib import Path

from harness.dev import Dev
from harness.process import workspace
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.waiting import eventually

KEYS, VALUE_BYTES = 2_000, 100_000


def resident_bytes(process):
    pages = int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def freed_without_commands(dev, client):
    """Replicas free collections, and a flushed database beside another one, only in steps."""
    fill = "for i = 1, 500 do redis.call('RPUSH', KEYS[1], ('v'):rep(100000)) end"
    for key in ("expired", "deleted", "overwritten"):
        expect(client("EVAL", fill, 1, key), None)
    wanted = resident_bytes(dev) - 3 * 50_000_000 * 3 // 4
    client("PEXPIRE", "expired", 100), client("DEL", "deleted"), client("SET", "overwritten", "v")
    eventually("the lists' memory is freed", lambda: resident_bytes(dev) < wanted, 60)

    client("SELECT", 1)
    client("MSET", *range(10_000))
    client("SELECT", 0)
    expect({client("COPY", "k0", f"k{i}") for i in range(1, KEYS)}, {1})
    wanted = resident_bytes(dev) - KEYS * VALUE_BYTES * 3 // 4
    expect(client("FLUSHDB"), "OK")
    eventually("the database's memory is freed", lambda: resident_bytes(dev) < wanted, 60)


def main():
    with workspace() as home, Dev(sys.argv[1], "--replicas", 1, "--runtime", home) as dev:
        with Client(dev.wait_until_ready().port, timeout=60) as client:
            for deletion in (["FLUSHALL"], ["DEL", *(f"k{i}" for i in range(1, KEYS))]):
                # Copies take no memory in the buffers of the proxy and the acceptors.
                expect(client("SET", "k0", "v" * VALUE_BYTES), "OK")
                expect({client("COPY", "k0", f"k{i}") for i in range(1, KEYS)}, {1})
                wanted = resident_bytes(dev) - KEYS * VALUE_BYTES * 3 // 4
                assert client(*deletion) in ("OK", KEYS - 1)
                eventually(f"{deletion[0]} frees memory", lambda: resident_bytes(dev) < wanted, 30)
            assert client("GET", "k0") == "v" * VALUE_BYTES
            freed_without_commands(dev, client)
    return 0


if __name__ == "__main__":
    sys.exit(main())
