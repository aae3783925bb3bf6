#!/usr/bin/python3
"""Builds the exchange outside the source tree against the installed library, runs it on three
servers over DPDK, and restores a backup, with the commands of docs/embedding/deploying.md.

usage: netns.sh --kernel 4 4 1500 exchange.py BUILD_DIRECTORY|PROGRAM
       A program that was built before is used as it is.
"""

import os
import shutil
import sys
from pathlib import Path

from harness import ROOT
from harness.installed import Installed
from harness.namespaces import CLIENT_NETWORK, DEVICES, add_client_network, in_namespace
from harness.nodes import Nodes, perform
from harness.page import Page
from harness.process import run, workspace
from harness.redis_clients import expect, require_clients

PAGE = Page(ROOT, "docs/embedding/deploying.md")
COMPILE, INIT = PAGE.commands("Creating the cluster")
BACKUP, RESTORE = PAGE.commands("Backups")
EXAMPLE = ROOT / "tools/example/exchange"
NUMBERS = (1, 2, 3)


def build_exchange(build, place):
    installed = Installed(build, ROOT, str(place))
    home = shutil.copytree(EXAMPLE, place / "source")
    run("sh", "-c", COMPILE, cwd=home, env=installed.environment, timeout=600)
    return home / "exchange"


class Exchanges(Nodes):
    def on(self, name):
        return in_namespace(1 if name == "admin" else name[-1])

    def type(self, command, *more):
        words = command.replace("/var/backups/", "").split()[1:]
        return run(*self.on("admin"), self.annulus, *words, *more, cwd=self.directory)

    def restart_with(self, folder):
        self.file = self.directory / folder / "cluster.toml"
        for name in (f"server{number}" for number in NUMBERS):
            if name in self.running:
                expect(self.running.pop(name).stop(), 0)
            self.start(name, "--auto")
        self.wait_until_ready(*self.running)
        self.wait_until_healthy()

    def call(self, number, command):
        password = self.file.with_name("redis-password").read_text().strip()
        return run(*in_namespace(4), "redis-cli", "-e", "-h", f"{CLIENT_NETWORK}{number}",
                   "SERVICE.CALL", "exchange", *command.split(),
                   env={**os.environ, "REDISCLI_AUTH": password}).strip()


def trades_over_dpdk(cluster):
    """Orders through different servers meet in one book."""
    add_client_network()
    told = cluster.type(
        INIT.replace("db", "10.77.0."), "--device", DEVICES["af_packet", 1500], "--client-hosts",
        ",".join(f"{CLIENT_NETWORK}{number}" for number in NUMBERS), "--log-mb", 16,
        "--memory-mb", 64, "--data-dir", cluster.directory / "data")
    assert "annulus-dpdk@server1" in told, told
    file = cluster.directory / "annulus-cluster/cluster.toml"
    file.write_text(file.read_text().replace(
        "[process]\n", f'[process]\nidle = "sleep"\nruntime = "{cluster.directory}"\n').replace(
        "[server_defaults]\n", "[server_defaults]\ncommand_deadline_ms = 60000\n"))
    cluster.restart_with("annulus-cluster")
    expect(cluster.call(1, "sell ACME 10 100"), "1 0")
    expect(cluster.call(2, "buy ACME 4 101"), "2 4")
    expect(cluster.call(3, "quote ACME"), "0 100 1")


def is_restored(cluster):
    """An order that was cancelled after the backup is open again."""
    cluster.type(BACKUP, "--config", cluster.file)
    expect(cluster.call(1, "cancel ACME 1"), "6")
    told = cluster.type(RESTORE, "--config", cluster.file)
    assert f"root@{CLIENT_NETWORK}2 'systemctl restart annulus-dpdk@server2'" in told, told
    cluster.restart_with("restored")
    expect(cluster.call(3, "buy ACME 9 100"), "3 6")
    expect(cluster.call(2, "quote ACME"), "100 0 1")


def main():
    require_clients()
    assert len((EXAMPLE / "exchange.h").read_text().splitlines()) <= 150
    built = Path(sys.argv[1])
    with workspace() as place:
        program = built if built.is_file() else build_exchange(built, place)
        return perform(Exchanges(program), trades_over_dpdk, is_restored)


if __name__ == "__main__":
    sys.exit(main())
