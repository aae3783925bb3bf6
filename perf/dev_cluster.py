"""Runs `annulus dev` with three servers on disk."""

import json
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from local_servers import free_ports, running, wait_for

SERVERS = 3
SKIPPED = 77


class DevCluster:
    def __init__(self, annulus: Path, directory: Path, transport: str, *options: object) -> None:
        if shutil.which("redis-benchmark") is None:
            print("redis-benchmark is missing: apt-get install redis-tools")
            sys.exit(SKIPPED)
        self.annulus, self.directory = annulus.resolve(), directory
        self.port = free_ports(SERVERS)
        self.options = ("--transport", transport, *options)

    @contextmanager
    def started(self) -> Iterator[None]:
        """A later start finds the data of the earlier one."""
        with running(self.directory, self.annulus, "dev", "--port", self.port, "--processes",
                     "--durability", "disk", "--replicas", SERVERS, "--secret", "--mtu", 1500,
                     "--dir", self.directory, *self.options):
            yield

    def wait_until_loaded(self) -> None:
        for port in range(self.port, self.port + SERVERS):
            wait_for(port, "KEYS no-such-key", [])

    def counters(self, name: str) -> Counter[tuple[str, str]]:
        """Returns the counters of that name, by node and group."""
        told = subprocess.check_output([self.annulus, "top", "--dir", self.directory, "--json"])
        return Counter({(group["node"], group["stage"]): group["values"][name]
                        for process in json.loads(told) for group in process["groups"]
                        if name in group["values"]})
