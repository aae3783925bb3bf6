#!/usr/bin/env python3
"""The example of docs/embedding/client.md, against a cluster of processes: Redis clients see its
writes.

usage: kv_client.py ANNULUS KV_CLIENT
"""

import subprocess
import sys
import tempfile

from harness.nodes import start_dev
from harness.ports import free_port
from harness.redis_clients import RedisClients, expect, require_clients


def main():
    require_clients()
    annulus, example = sys.argv[1:3]
    clients = RedisClients(free_port())
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        dev = start_dev(annulus, directory, "--processes", "--port", str(clients.port))
        try:
            output = subprocess.check_output([example, f"{directory}/cluster.toml"], text=True,
                                             timeout=120)
            expect(output, "greeting: hello\nincrements: 1000\n")
            expect(clients.cli("GET", "greeting"), "hello")
            expect(clients.cli("GET", "visits"), "1000")
        finally:
            dev.terminate()
            dev.communicate(timeout=120)
    return 0


if __name__ == "__main__":
    sys.exit(main())
