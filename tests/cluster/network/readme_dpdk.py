#!/usr/bin/env python3
"""Types the README's commands that run three servers over DPDK with loss and overload. Only the
program's path, the port and the directory differ. Every write must be answered without an error.

usage: readme_dpdk.py ANNULUS
"""

import re
import shlex
import signal
import subprocess
import sys
import tempfile

from harness import ROOT
from harness.ports import free_port
from harness.redis_clients import require_clients
from harness.telemetry import replicas_agree, snapshots


def readme_commands(annulus, directory):
    section = (ROOT / "README.md").read_text().split("\n## Over DPDK")[1].split("\n## ")[0]
    changes = {"6379": str(free_port()), "build/annulus": annulus, "/tmp/annulus-dpdk": directory}
    pattern = "|".join(map(re.escape, changes))
    return [[re.sub(pattern, lambda found: changes[found[0]], word) for word in shlex.split(line)]
            for line in re.findall(r"^ {4}(\S.*)$", section, re.M)]


def main():
    require_clients()
    annulus = sys.argv[1]
    with tempfile.TemporaryDirectory() as directory:
        start, lose, load = readme_commands(annulus, directory)
        cluster = subprocess.Popen(start, stdout=subprocess.PIPE, text=True)
        try:
            assert "ready\n" in cluster.stdout, "the cluster ended before it was ready"
            subprocess.run(lose, check=True, timeout=30)
            done = subprocess.run(load, capture_output=True, text=True, timeout=200)
            said = done.stdout + done.stderr
            assert done.returncode == 0 and "requests per second" in said, said
            assert "error" not in said.lower(), said
            print(said.strip().splitlines()[-1])
            replicas_agree(annulus, directory)
            seen = str(snapshots(annulus, directory, "proxy1"))
            assert re.search(r"'repairs': [1-9]", seen), "no packet was repaired"
        finally:
            cluster.send_signal(signal.SIGINT)
            cluster.wait(timeout=60)
    return 0


if __name__ == "__main__":
    sys.exit(main())
