#!/usr/bin/env python3
"""This release does not run beside an older one below feature level 7. Each scenario begins with
three servers of release 0.8 that serve at level 6, and the later ones follow the ways out.

usage: older_peer.py ANNULUS [FOLDER]

FOLDER has the samples; see samples.py.
"""

import shutil
import sys
from pathlib import Path

from harness.nodes import perform
from harness.process import run
from harness.redis_clients import expect
from harness.telemetry import snapshots
from harness.volumes import VolumeServers
from releases import RELEASES, SERVED_LEVEL_MIN, released_program, require_samples
from sample_clusters import restore

OLD_RELEASE, OLD_LEVEL = "17a178e0", 6
ORIGIN = "bf9661c"  # The old release raises this one's backup to its own oldest level.
SERVERS = (1, 2, 3)


class MixedServers(VolumeServers):
    """The operator's commands are those of the old release, which works at every level here."""

    def __init__(self, new, folder):
        super().__init__(released_program(OLD_RELEASE))
        self.old, self.new, self.folder = self.annulus, Path(new).resolve(), folder
        self.backup = self.directory / "restored"
        self.backup.mkdir()
        run("tar", "-xf", folder / f"backup-{ORIGIN}.tar.xz", "-C", self.backup)

    def begin_at_old_level(self):
        self.halt(*SERVERS)
        for number in SERVERS:
            shutil.rmtree(self.disk(number), ignore_errors=True)
        restore(self.old, self.config, self.file, self.backup)
        self.boot(*SERVERS, program=self.old)
        self.write(1, "SET", "order", "paid")
        self.wait_until_healthy()
        expect(self.level(), OLD_LEVEL)

    def level(self):
        return self.report()["members"]["feature_level"]

    def shut_down(self, *numbers):
        for number in numbers:
            expect(self.running.pop(f"server{number}").stop(), 0)

    def expect_refusal(self, *numbers):
        """Starts these servers at once with the new program."""
        before = {number: self.contents(number) for number in numbers}
        self.boot(*numbers, program=self.new)
        for number in numbers:
            expect(self.wait_for_exit(f"server{number}"), 1)
            self.said(f"server{number}", "cluster upgrade", "release 0.8", "full stop", seconds=0)
            expect(self.contents(number), before[number])

    def expect_all_data(self, level, numbers=SERVERS):
        for number in numbers:
            expect(self.write(number, "GET", "order"), "paid")
        expect(self.level(), level)
        for script in RELEASES[ORIGIN]:
            run(sys.executable, "-B", self.folder / script, "check",
                self.config.redis_ports[f"proxy{numbers[-1]}"])


def new_server_is_refused(cluster):
    """A server that returns with the new program exits, and the old one starts on its files."""
    cluster.begin_at_old_level()
    for end in (cluster.shut_down, cluster.halt):
        end(3)
        cluster.expect_refusal(3)
        cluster.write(1, "SET", "probe", end.__name__)
        cluster.boot(3, program=cluster.old)
        cluster.wait_until_healthy()
        expect(cluster.write(3, "GET", "probe"), end.__name__)
    cluster.expect_all_data(OLD_LEVEL)


def old_server_prevents_the_raise(cluster):
    """After a full stop, even a majority of new servers gives way to one old server."""
    cluster.shut_down(*SERVERS)
    cluster.boot(1, program=cluster.old)
    cluster.said("server1", "telemetry")
    snapshots(cluster.old, cluster.directory)
    cluster.expect_refusal(2, 3)
    cluster.boot(2, 3, program=cluster.old)
    cluster.wait_until_healthy()
    cluster.expect_all_data(OLD_LEVEL)


def full_stop_raises_the_level(cluster):
    """If all servers return with the new program, the cluster raises itself."""
    cluster.shut_down(*SERVERS)
    cluster.boot(*SERVERS, program=cluster.new)
    cluster.expect_all_data(SERVED_LEVEL_MIN)
    cluster.wait_until_healthy()


def silent_server_is_not_awaited(cluster):
    """Two new servers raise the level after a crash, and the third follows when it returns."""
    cluster.begin_at_old_level()
    cluster.halt(*SERVERS)
    cluster.boot(1, 2, program=cluster.new)
    cluster.expect_all_data(SERVED_LEVEL_MIN, (1, 2))
    cluster.boot(3, program=cluster.new)
    cluster.wait_until_healthy()
    cluster.expect_all_data(SERVED_LEVEL_MIN)


def old_release_raises_the_level(cluster):
    """After `cluster upgrade` on the old release, a rolling restart needs no stop."""
    cluster.begin_at_old_level()
    cluster.run("cluster", "upgrade", "--config", cluster.file)
    for number in SERVERS:
        cluster.shut_down(number)
        cluster.write(number % 3 + 1, "SET", "probe", str(number))
        cluster.boot(number, program=cluster.new)
        cluster.wait_until_healthy()
        expect(cluster.write(number, "GET", "probe"), str(number))
    cluster.expect_all_data(SERVED_LEVEL_MIN)


if __name__ == "__main__":
    sys.exit(perform(MixedServers(sys.argv[1], require_samples(*map(Path, sys.argv[2:]))),
                     new_server_is_refused, old_server_prevents_the_raise,
                     full_stop_raises_the_level, silent_server_is_not_awaited,
                     old_release_raises_the_level))
