#!/usr/bin/env python3
"""Follows docs/operating/upgrading.md with three servers and two releases that differ in their
messages and in their results (two_releases.cc). Redis clients and a native client of the old
release count all the while. None may see an error, and each must see every step: 1 before the
upgrade, 2 after it.

usage: upgrade.py TWO_RELEASES disk|memory
"""

import itertools
import json
import os
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import ROOT
from harness.config import table
from harness.example_file import EXAMPLE, on_loopback
from harness.nodes import perform
from harness.page import LocalPage
from harness.ports import free_port
from harness.process import Process, kill
from harness.redis_clients import RedisClients, expect, require_clients
from harness.redis_nodes import Client
from harness.telemetry import states_agree
from harness.waiting import eventually
from runbooks import DATA, Servers

PAGE = LocalPage(ROOT, "docs/operating/upgrading.md")
WAIT, START, UPGRADE = PAGE.commands("Rolling upgrade")
REPLICAS = ["replica1", "replica2", "replica3"]
OLD, NEW = 8, 9  # kNewestLevel and kTestLevel; see consensus/test_level.h


class Writer(threading.Thread):
    """Increments a key of its own, through whichever proxy the cluster sends clients to."""

    def __init__(self, cluster, key):
        super().__init__(daemon=True)
        self.cluster, self.key, self.sums, self.at = cluster, key, [], None
        self.start()

    def run(self):
        while self.cluster.proxy:
            self.at = self.cluster.proxy
            client = Client(int(self.cluster.clients[self.at].port), timeout=60)
            while self.cluster.proxy == self.at:
                # The large value makes the replicas write checkpoints.
                stored, total = client.pipeline([("SET", f"{self.key}-filler", "v" * 20_000),
                                                 ("INCR", self.key)])
                assert stored == "OK" and isinstance(total, int), (stored, total)
                self.sums.append(total)
                time.sleep(0.005)


class Releases(Servers):
    """The servers have the long form of the example, as those of earlier releases do."""

    def __init__(self, program, durability):
        super().__init__(program)
        self.disk, self.proxy, self.writers, self.native = durability == "disk", 1, [], None
        head, *servers = re.split(r"(?=\[\[servers]])", EXAMPLE)
        self.file.write_text(
            f'{on_loopback(head)}[process]\nruntime = "{self.directory}"\nidle = "sleep"\n')
        for number, tables in enumerate(servers, 1):
            self.add_tables(number, tables)
        lines = self.file.read_text().replace('"disk"', f'"{durability}"').splitlines(True)
        # The writers speak neither TLS nor AUTH, and runbooks.py covers a protected cluster.
        lines = [line for line in lines
                 if not line.startswith(("secret_file", "password_file", "tls_"))]
        self.file.write_text("".join(
            line + "command_deadline_ms = 60000\nwait_while_unready = true\n"
            * line.startswith("listen") for line in lines
            if self.disk or not line.startswith(("directory", "log_mb"))) +
            '[[services]]\nname = "kv"\n[[services]]\nname = "counter"\n')

    def add_tables(self, number, text):
        text = on_loopback(text).replace("[[acceptors]]\n", "[[acceptors]]\nlog_mb = 16\n")
        self.clients[number] = RedisClients(re.search(r'listen = "127.0.0.1:(\d+)"', text)[1])
        self.data(number).mkdir()
        with open(self.file, "a") as file:
            file.write(text.replace(DATA, str(self.data(number))))

    def start_release(self, release, number, options=""):
        if release == "new":
            os.environ["NEXT_RELEASE"] = "1"
        self.type(START + options, number)
        os.environ.pop("NEXT_RELEASE", None)

    def start_native(self):
        self.native = Process([self.annulus, "count", self.file], self.log("native"),
                              stdin=subprocess.PIPE, stderr=None)

    def told(self, command, status=0):
        done = self.attempt([self.annulus, *command.split()[1:]])
        assert done.returncode == status, done
        return done.stdout + done.stderr

    def take_down(self, number):
        self.type(WAIT)
        self.proxy = number % 3 + 1
        self.clients_go_on()
        self.shut_down(number)
        self.clients_go_on()

    def switch(self, number, release):
        self.take_down(number)
        self.start_release(release, number)
        self.type(WAIT)

    def all_sums(self):
        native = self.log("native").read_text().split("\n")[:-1]
        return [list(writer.sums) for writer in self.writers] + [list(map(int, native))]

    def clients_go_on(self):
        eventually("the clients have moved", lambda: all(w.at == self.proxy for w in self.writers))
        before = self.all_sums()
        eventually("the clients go on", lambda: all(
            len(sums) > len(old) + 2 for sums, old in zip(self.all_sums(), before)))

    def expect_steps(self, *steps):
        self.clients_go_on()
        for sums in self.all_sums():
            differences = (b - a for a, b in zip([0, *sums], sums))
            expect([step for step, _ in itertools.groupby(differences)], list(steps))

    def stop_clients(self):
        self.proxy = None
        if self.native:
            self.native.stdin.close()

    def stop(self):
        self.stop_clients()
        if self.native:
            kill(self.native)
        super().stop()


def the_old_release_serves(cluster):
    """There is nothing to upgrade to."""
    for number in (1, 2, 3):
        cluster.start_release("old", number, " --bootstrap")
    cluster.type(WAIT)
    cluster.writers = [Writer(cluster, f"n{i}") for i in range(3)]
    cluster.start_native()
    expect(cluster.told(UPGRADE), f"the cluster is already at feature level {OLD}\n")
    assert f"no node supports feature level {NEW}" in cluster.told(UPGRADE + f" --level {NEW}", 1)
    cluster.expect_steps(1)


def a_mixed_cluster_is_not_upgraded(cluster):
    """The command and the status name the nodes that are behind."""
    cluster.switch(1, "new")
    cluster.switch(2, "new")
    for options in ("", f" --level {NEW}"):
        told = cluster.told(UPGRADE + options, 1)
        assert f"feature level {NEW}, counter version 2: acceptor3, replica3, proxy3." in told, told
    assert "waits for acceptor3, replica3, proxy3\n" in cluster.status()
    cluster.expect_steps(1)


def a_server_goes_back(cluster):
    """The old release runs on what the new one has stored."""
    cluster.switch(3, "new")
    assert f"can be upgraded to feature level {NEW}" in cluster.told(UPGRADE + " --dry-run")
    cluster.switch(1, "old")
    cluster.expect_steps(1)


def a_member_that_is_down_holds_the_upgrade_up(cluster):
    """Nobody knows which release it will come back with."""
    cluster.take_down(1)
    assert "do not answer: acceptor1, replica1." in cluster.told(UPGRADE, 1)
    cluster.start_release("new", 1)
    cluster.type(WAIT)
    cluster.expect_steps(1)


def the_level_is_raised(cluster):
    """The results change once, for every client."""
    with ThreadPoolExecutor() as pool:  # as when it is run on every machine at once
        told = list(pool.map(cluster.told, [UPGRADE + " --seconds 60"] * 3))
    assert f"the cluster is now at feature level {NEW}, counter version 2\n" in told, told
    cluster.expect_steps(1, 2)
    expect(json.loads(cluster.told(UPGRADE + " --json")),
           {"feature_level": NEW, "service_versions": [1, 2], "changed": False})
    assert "cannot be lowered" in cluster.told(UPGRADE + f" --level {OLD}", 1)


def the_old_release_stops(cluster):
    """It says why, and the new one then replays the writes of both levels."""
    cluster.take_down(2)
    cluster.start_release("old", 2)
    cluster.said("server2", f"uses feature level {NEW}, but this program supports only up to {OLD}")
    cluster.said("server2", "acceptor2 has stopped", "replica2 has stopped")
    cluster.shut_down(2)
    cluster.start_release("new", 2)
    cluster.type(WAIT)
    cluster.expect_steps(1, 2)


def the_old_release_cannot_join(cluster):
    """It must not take the place of a replica that works."""
    tables = cluster.file.read_text()
    cluster.file.write_text(tables + table(
        "[[replicas]]", name="late", id=99, joins=True, address=f"127.0.0.1:{free_port()}",
        directory=cluster.data(4) if cluster.disk else None))
    told = cluster.told(START.replace("server1", "late"), 1)
    assert f"late cannot join, because the cluster uses feature level {NEW}" in told, told
    cluster.file.write_text(tables)


def the_replicas_agree(cluster):
    """On disk they do so after a power failure, too."""
    assert all(writer.is_alive() for writer in cluster.writers), "a client has failed"
    cluster.stop_clients()
    expect(cluster.native.wait(timeout=60), 0)
    for writer in cluster.writers:
        writer.join()
    if cluster.disk:
        cluster.kill("server1", "server2", "server3")
        for number in (1, 2, 3):
            cluster.start_release("new", number)
        cluster.type(WAIT)
    eventually("equal hashes", lambda: states_agree(cluster.annulus, cluster.directory, REPLICAS))
    for writer in cluster.writers:
        expect(cluster.clients[2].cli("GET", writer.key), str(writer.sums[-1]))


def a_new_cluster_begins_upgraded(cluster):
    """Its first command is executed at the new level, also with a founder that comes late."""
    fresh = Releases(cluster.annulus, "disk" if cluster.disk else "memory")

    def founded(fresh):
        """Two servers found it."""
        for number in (1, 2):
            fresh.start_release("new", number, " --bootstrap")
        fresh.said("server1", "\nready\n")
        expect(fresh.clients[1].cli("INCR", "n"), "2")
        fresh.start_release("new", 3, " --bootstrap")
        fresh.type(WAIT)
        expect(fresh.clients[3].cli("INCR", "n"), "4")
    cluster.stop()
    perform(fresh, founded)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(Releases(str(Path(sys.argv[1]).resolve()), sys.argv[2]),
                     the_old_release_serves, a_mixed_cluster_is_not_upgraded, a_server_goes_back,
                     a_member_that_is_down_holds_the_upgrade_up, the_level_is_raised,
                     the_old_release_stops, the_old_release_cannot_join, the_replicas_agree,
                     a_new_cluster_begins_upgraded))
