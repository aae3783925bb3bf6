#!/usr/bin/env python3
"""A service that is edited or not deterministic changes no result that a client has seen.

usage: edited_services.py VERSIONED_EXCHANGE
"""

import os
import re
import sys
import time
from pathlib import Path

from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.waiting import eventually

BUILD_ID_NOTE = re.compile(rb"\x04\0\0\0[\x08\x10\x14]\0\0\0\x03\0\0\0GNU\0")


class Builds(GroupedServers):
    def __init__(self, program):
        super().__init__(program)
        self.original = self.annulus

    def build(self, number):
        """Returns a copy of the program that has another build id."""
        path = self.directory / f"build{number}"
        if not path.exists():
            program = bytearray(Path(self.original).read_bytes())
            program[BUILD_ID_NOTE.search(program).end()] ^= number
            path.write_bytes(program)
            path.chmod(0o755)
        return str(path)

    def deploy(self, *numbers, build, step, **variables):
        """Starts servers whose command `add` adds `step`."""
        self.annulus = self.build(build)
        for number in numbers:
            self.start(f"server{number}", "--auto",
                       env={**os.environ, "STEP": str(step), **variables})

    def end(self, *numbers):
        for number in numbers:
            self.running.pop(f"server{number}").stop()

    def add(self, number=1):
        return int(self.connect(number).execute_command("SERVICE.CALL", "exchange", "add A"))


def a_rolling_deployment_needs_no_confirmation(cluster):
    """Each server misses a command, and comes back with another build."""
    cluster.init(*hosts(1, 2, 3), "--log-mb", 32, "--memory-mb", 16)
    cluster.deploy(1, 2, 3, build=1, step=100)
    cluster.command("wait")
    for number in (1, 2, 3):
        cluster.end(number)
        assert cluster.add(number % 3 + 1) == 100 * number
        cluster.deploy(number, build=2, step=100)
        cluster.command("wait")


def an_edit_after_a_crash_waits(cluster):
    """The previous build can still be started, and after its clean stop the edit is accepted."""
    assert cluster.add() == 400
    cluster.kill(*cluster.running)
    cluster.deploy(1, 2, 3, build=3, step=99)
    for name in cluster.running:
        cluster.said(name, "another build of this program", "replica.build")
    cluster.status_says("another build of the program")
    cluster.kill(*cluster.running)
    cluster.deploy(1, 2, 3, build=2, step=100)
    cluster.command("wait")
    cluster.stop()
    cluster.deploy(1, 2, 3, build=3, step=99)
    cluster.command("wait")
    assert cluster.add() == 499


def an_edit_takes_the_state_from_a_peer(cluster):
    """It executes none of the old commands, so it agrees with the others."""
    cluster.kill("server1")
    cluster.deploy(1, build=4, step=1)
    cluster.command("wait")
    cluster.kill("server2", "server3")
    cluster.deploy(2, 3, build=4, step=1)
    cluster.command("wait")
    assert cluster.add() == 500


def one_confirmation_or_a_new_version_suffices(cluster):
    """The other replicas fetch the state of the one that was confirmed."""
    cluster.kill(*cluster.running)
    (cluster.directory / "data/replica2/replica.build").unlink()
    cluster.deploy(1, 2, 3, build=5, step=1)
    cluster.command("wait")
    assert cluster.add() == 501
    cluster.kill(*cluster.running)
    cluster.deploy(1, 2, 3, build=6, step=1, RELEASE="2")
    cluster.command("wait")
    assert cluster.add() == 502


def replicas_that_all_differ_stop(cluster):
    """A restart does not end that. The others fetch the state that the operator keeps."""
    assert "does not wait" in cluster.command("keep", "server2", code=1)
    cluster.stop()
    for number in (1, 2, 3):
        cluster.deploy(number, build=6, step=1000 * number)
    cluster.command("wait")
    cluster.add()
    for number in (1, 2, 3):
        mark = cluster.directory / f"data/replica{number}/replica.disputed"
        eventually("the mark", mark.exists)
    cluster.status_says("cluster keep")
    cluster.end(2)
    cluster.deploy(2, build=6, step=2000)
    cluster.said("server2", "no majority has sided")
    cluster.command("keep", "server2")
    for number in (1, 3):
        cluster.said(f"server{number}", "the operator has chosen another")
        cluster.end(number)
        cluster.run("reset", "--config", cluster.file, "--name", f"replica{number}")
        cluster.deploy(number, build=6, step=1000 * number)
        cluster.wait_until_ready(f"server{number}")
    cluster.command("wait")
    cluster.stop()
    cluster.deploy(1, 2, 3, build=6, step=1)
    cluster.command("wait")
    assert cluster.add() == 2503


def fill_beyond_replay_mb(cluster):
    """Gives the service more than 1 MiB of state."""
    with cluster.connect(1).pipeline(transaction=False) as pipeline:
        for number in range(6000):
            pipeline.execute_command("SERVICE.CALL", "exchange", f"add {number:0>200}")
        pipeline.execute()


def a_large_service_is_edited_after_a_clean_stop(cluster):
    """Its state is larger than `replay_mb`."""
    cluster.init(*hosts(1), "--log-mb", 32, "--memory-mb", 16)
    cluster.file.write_text(cluster.file.read_text().replace(
        'name = "server1"', 'name = "server1"\nreplay_mb = 1'))
    cluster.deploy(1, build=1, step=100)
    cluster.command("wait")
    fill_beyond_replay_mb(cluster)
    assert cluster.add() == 100
    cluster.end(1)
    cluster.deploy(1, build=2, step=99)
    cluster.command("wait")
    assert cluster.add() == 199


def a_backup_with_tails_needs_its_build(cluster):
    """Another build needs a new version or a confirmation, which the servers respect."""
    backup = cluster.directory / "backup"
    cluster.annulus = cluster.build(3)  # The replica's build is recorded, and not the tool's.
    cluster.run("backup", "--config", cluster.file, "--to", backup)
    restore = ("restore", "--config", cluster.file, "--from", backup, "--to")
    refused = cluster.directory / "refused"
    assert "another build" in cluster.run(*restore, refused, code=1) and not refused.exists()
    cluster.run(*restore, cluster.directory / "accepted", "--accept-build")
    os.environ["RELEASE"] = "2"
    cluster.run(*restore, cluster.directory / "new-version")
    del os.environ["RELEASE"]
    cluster.annulus = cluster.build(2)
    cluster.run(*restore, cluster.directory / "same")
    cluster.end(1)
    cluster.file = cluster.directory / "same/cluster.toml"
    cluster.deploy(1, build=3, step=99)
    assert cluster.running.pop("server1").wait(timeout=30) == 1
    cluster.said("server1", "another build", "create the empty file")
    cluster.file = cluster.directory / "accepted/cluster.toml"
    cluster.deploy(1, build=3, step=99)
    cluster.command("wait")
    assert cluster.add() == 298


def a_continuous_backup_follows_a_deployment(cluster):
    """Each build replays only its own commands, and the new one gets a full backup."""
    backup = cluster.directory / "continuous"

    def record_after_full(count):
        eventually("the full backup", lambda: len(list(backup.glob("full/[0-9]*"))) >= count)
        cluster.add()
        marker = f"add recorded{count}"
        cluster.connect(1).execute_command("SERVICE.CALL", "exchange", marker)
        eventually("the record", lambda: any(marker.encode() in path.read_bytes()
                                             for path in list(backup.glob("log/*"))))

    def extract(build, step, *words, code=0):
        cluster.annulus = cluster.build(build)
        os.environ["STEP"] = str(step)
        return cluster.run("backup", "extract", backup, "--latest", "--to",
                           cluster.directory / f"moment{time.monotonic_ns()}", *words, code=code)

    cluster.launch("recorder", [cluster.annulus, "backup", "--config", cluster.file, "--to", backup,
                                "--continuous"])
    record_after_full(1)
    extract(3, 99)
    assert "another build" in extract(4, 99, code=1)
    extract(4, 99, "--accept-build")
    cluster.end(1)
    cluster.deploy(1, build=4, step=1)
    cluster.command("wait")
    record_after_full(2)
    extract(4, 1)
    assert "another build" in extract(3, 99, code=1)


if __name__ == "__main__":
    perform(Builds(sys.argv[1]), a_large_service_is_edited_after_a_clean_stop,
            a_backup_with_tails_needs_its_build, a_continuous_backup_follows_a_deployment)
    sys.exit(perform(Builds(sys.argv[1]), a_rolling_deployment_needs_no_confirmation,
                     an_edit_after_a_crash_waits, an_edit_takes_the_state_from_a_peer,
                     one_confirmation_or_a_new_version_suffices, replicas_that_all_differ_stop))
