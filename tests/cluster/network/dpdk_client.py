#!/usr/bin/env python3
"""Native clients of one process share a DPDK port, and a cluster of three servers answers them.

usage: dpdk_client.py FRAGILE
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.telemetry import show_logs


def main():
    fragile = sys.argv[1]
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        dev = subprocess.Popen([fragile, "dev", "--transport", "memif", "--dir", directory],
                               stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        try:
            offer = dev.stdout.readline()
            place = re.fullmatch(r"a client may have address (\S+) and device (\S+)\n", offer)
            assert place, offer
            told = subprocess.run([fragile, "share-port", f"{directory}/cluster.toml",
                                   *place.groups()], capture_output=True, text=True, timeout=120)
            assert told.returncode == 0, told
            count, refusal = told.stdout.splitlines()
            assert count == "100" and "raise RemoteOptions::clients_max" in refusal, told
            return 0
        except BaseException:
            show_logs(Path(directory))
            raise
        finally:
            dev.terminate()
            dev.communicate(timeout=30)


if __name__ == "__main__":
    sys.exit(main())
