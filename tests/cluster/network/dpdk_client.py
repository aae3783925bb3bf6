#!/usr/bin/env python3
"""Native clients of one process share a DPDK port, and a cluster of three servers answers them.

usage: dpdk_client.py FRAGILE
"""

import re
import subprocess
import sys

from harness.dev import Dev
from harness.process import workspace


def main():
    fragile = sys.argv[1]
    with workspace() as directory:
        dev = Dev(fragile, "--transport", "memif", directory=directory, redis=False)
        offer = dev.wait_until_ready().output()
        place = re.match(r"a client may have address (\S+) and device (\S+)\n", offer)
        assert place, offer
        told = subprocess.run([fragile, "share-port", directory / "cluster.toml", *place.groups()],
                              capture_output=True, text=True, timeout=120)
        assert told.returncode == 0, told
        count, refusal = told.stdout.splitlines()
        assert count == "100" and "raise RemoteOptions::clients_max" in refusal, told
    return 0


if __name__ == "__main__":
    sys.exit(main())
