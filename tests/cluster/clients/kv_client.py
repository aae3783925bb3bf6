#!/usr/bin/env python3
"""The example of docs/embedding/client.md, against a cluster of processes: Redis clients see its
writes.

usage: kv_client.py ANNULUS KV_CLIENT
"""

import subprocess
import sys

from harness.dev import Dev
from harness.process import workspace
from harness.redis_clients import expect, require_clients


def main():
    require_clients()
    annulus, example = sys.argv[1:3]
    with workspace() as directory:
        dev = Dev(annulus, "--processes", directory=directory).wait_until_ready()
        output = subprocess.check_output([example, directory / "cluster.toml"], text=True,
                                         timeout=120)
        expect(output, "greeting: hello\nincrements: 1000\n")
        expect(dev.cli("GET", "greeting"), "hello")
        expect(dev.cli("GET", "visits"), "1000")
    return 0


if __name__ == "__main__":
    sys.exit(main())
