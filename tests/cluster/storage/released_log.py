#!/usr/bin/env python3
"""Logs that an earlier release wrote open whole: the cluster has everything it had, and goes on.

usage: released_log.py ANNULUS

released/acceptor_log_1.tar.xz holds the three acceptors' logs of a cluster that `annulus dev
--durability disk` ran, of format 1.
"""

import os
import subprocess
import sys

from harness import ROOT
from harness.dev import Dev
from harness.process import workspace
from harness.redis_clients import expect, require_clients

LOGS = ROOT / "tests/cluster/released/acceptor_log_1.tar.xz"
KEYS = {f"gold:{i}": f"value-{7 * i}" for i in range(3, 500)} | {"gold:1": "-more"}


def whole(dev):
    expect(dev.cli("DBSIZE"), "503")
    expect(dev.cli("GET", "counter"), "42")
    expect(dev.cli("STRLEN", "bin"), "25600")
    expect(dev.cli("BT.RANGE", "0", "1000"), "100\nabc\n200\ndef")
    expect(dev.cli("EXISTS", "gold:0", "gold:2"), "0")  # deleted
    found = dict(zip(KEYS, dev.cli("MGET", *KEYS).split("\n")))
    assert found == KEYS, {key: value for key, value in found.items() if value != KEYS[key]}


def main():
    annulus = os.path.abspath(sys.argv[1])
    require_clients()
    with workspace() as directory:
        subprocess.run(["tar", "-xf", LOGS, "-C", directory], check=True)
        dev = Dev(annulus, "--durability", "disk", directory=directory).wait_until_ready()
        whole(dev)
        expect(dev.cli("SET", "later", "1"), "OK")
        assert dev.interrupt() == 0
        again = Dev(annulus, "--durability", "disk", directory=directory).wait_until_ready()
        expect(again.cli("GET", "later"), "1")
        expect(again.cli("DEL", "later"), "1")
        whole(again)
        assert again.interrupt() == 0


if __name__ == "__main__":
    main()
