#!/usr/bin/env python3
"""Runs `annulus bench jobs` briefly, with the BullMQ that the other tests use.

usage: bench_jobs.py ANNULUS
"""

import subprocess
import sys
import tempfile

from applications import install_node_packages
from libraries import PACKAGES

with tempfile.TemporaryDirectory() as directory:
    command = [sys.argv[1], "bench", "jobs", "--packages", directory, "--rounds", "1",
               "--jobs", "200"]
    refused = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "npm install bullmq" in refused.stderr, refused
    install_node_packages(directory, PACKAGES)
    run = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert run.returncode == 0 and "completed" in run.stdout, run
