#!/usr/bin/env python3
"""Every sample of a release's stored data is replayed to its recorded state hashes. It opens whole,
also if its first start is killed, and it takes a write and survives a crash.

usage: samples.py [--record] [--folder FOLDER] [--only TEXT] ANNULUS DIRECTORY_HASHES

DIRECTORY_HASHES is the program of directory_hashes.cc, from the same build as ANNULUS. With
--record, which is for the build of a release, only the hashes are compared, and missing ones are
added to released/state_hashes.json.

One sample is in released/; see raised_sample.py. The folder of the others, by default
../shared/compat beside the checkout, is only read. It holds:

  dev-disk-COMMIT[-pN].tar.xz  a directory of `annulus dev --durability disk`, with N partitions
  backup-COMMIT.tar.xz         a directory of `annulus backup`
  split-COMMIT.tar.xz          a cluster of two groups with its continuous backup
  samples_growth.py            it starts and checks that cluster
  the scripts in RELEASES      they wrote the data, and `SCRIPT check PORT` compares it
"""

import argparse
import re
import sys
import time
from pathlib import Path

from cluster.storage import released_log
from harness.config import REPLICAS
from harness.dev import Dev
from harness.process import READY_SECONDS, run, workspace
from harness.redis_clients import expect, require_clients
from harness.telemetry import counter, expect_equal_replicas, snapshots, states_agree
from harness.volumes import file_digests
from harness.waiting import eventually
from raised_sample import RAISED_SAMPLE, expect_script_results
from releases import FIRST_RELEASE, RELEASES, SAMPLES, SERVED_LEVEL_MIN, require_samples
from sample_clusters import DevCluster, RestoredCluster, SplitCluster
from state_hashes import expect_recorded

# The scripts do not check this setting, because only some samples of a release have it.
WITH_EXPIRY_EVENTS = {"dev-disk-c91cf31-p1.tar.xz", "backup-c91cf31.tar.xz"}
WITH_HASH_TAGS = {"backup-1d09a289.tar.xz"}  # `annulus dev` reads the setting from its directory.
GROWTH_SCRIPT = "samples_growth.py"


def start_serving(cluster):
    """No command is answered before the cluster has raised its level."""
    cluster.boot()
    eventually("the cluster serves", cluster.serves, READY_SECONDS)
    assert (level := cluster.level()) >= SERVED_LEVEL_MIN, f"it serves at level {level}"
    eventually("the cluster is ready", cluster.is_ready, READY_SECONDS)


def kill_first_starts(cluster):
    """Each start is killed one step later than the one before: when a log has been opened, when a
    coordinator has been elected, and when a log has stored the raise of the level. A start that
    lacks its step is killed when it is ready."""
    for observe in (cluster.superblocks, cluster.promises, cluster.epochs):
        before, deadline = observe(), time.monotonic() + READY_SECONDS
        cluster.boot()
        while observe() == before and not cluster.is_ready():
            assert time.monotonic() < deadline, "the cluster does not start"
            time.sleep(0.001)
        cluster.crash()


class Sample:
    """A subclass makes the cluster that opens its kind of sample."""

    def __init__(self, path, folder, commit, partitions):
        self.path, self.folder, self.commit, self.partitions = path, folder, commit, partitions

    def expect_contents(self, clients):
        if self.commit == FIRST_RELEASE:
            released_log.whole(clients)
        else:
            assert RELEASES[self.commit], f"RELEASES names no script that checks {self.path.name}"
        for script in RELEASES[self.commit]:
            run(sys.executable, "-B", self.folder / script, "check", clients.port)
        if self.path.name in WITH_EXPIRY_EVENTS:
            expect(clients.cli("CONFIG", "GET", "notify-keyspace-events").split()[1:], ["xE"])
        if self.path == RAISED_SAMPLE:
            expect_script_results(clients)

    def opens(self, cluster):
        """A key that is written after the first start must be there after the crash."""
        for is_restart in (False, True):
            start_serving(cluster)
            expect(cluster.clients().cli("DEL", "written later"), str(int(is_restart)))
            self.expect_contents(cluster.clients())
            expect(cluster.clients().cli("SET", "written later", "1"), "OK")
            self.expect_equal_replicas(cluster)
            cluster.crash()

    def opens_after_kills(self, cluster):
        kill_first_starts(cluster)
        start_serving(cluster)
        self.expect_contents(cluster.clients())
        cluster.crash()


class DirectorySample(Sample):
    def cluster(self, *arguments):
        return DevCluster(*arguments, self.commit, self.partitions)

    def expect_equal_replicas(self, cluster):
        expect_equal_replicas(cluster.annulus, cluster.directory)


class BackupSample(Sample):
    def cluster(self, *arguments):
        return RestoredCluster(*arguments, self.path.name in WITH_HASH_TAGS)

    def expect_equal_replicas(self, cluster):
        cluster.wait_until_healthy()
        eventually("the replicas agree",
                   lambda: states_agree(cluster.annulus, cluster.directory, REPLICAS))
        found = snapshots(cluster.annulus, cluster.directory, *REPLICAS)
        for name in REPLICAS:  # Each has read its own files, and not fetched the other's state.
            expect(counter(found[name], "state_receiver", "installed", required=True), 0)

    def opens(self, cluster):
        super().opens(cluster)
        with Dev(cluster.annulus, "--backup", cluster.backup) as dev:
            self.expect_contents(dev.wait_until_ready().clients)


class SplitSample(Sample):
    def cluster(self, *arguments):
        return SplitCluster(*arguments)

    def opens(self, cluster):
        """The script also runs `backup find`, `backup extract` and `dev --backup`."""
        cluster.run("backup", "verify", cluster.backup)
        run(sys.executable, "-B", self.folder / GROWTH_SCRIPT, "check", cluster.annulus,
            cluster.directory, timeout=600)

    def opens_after_kills(self, cluster):
        kill_first_starts(cluster)
        start_serving(cluster)
        cluster.crash()
        self.opens(cluster)


def sample_at(path, folder):
    kinds = {"dev-disk": DirectorySample, "backup": BackupSample, "split": SplitSample}
    match = re.fullmatch(
        rf"({'|'.join(kinds)})-({'|'.join(RELEASES)})(?:-p(\d+)|-raised)?\.tar\.xz", path.name)
    if not match:
        sys.exit(f"{path} is of an unknown kind or release; add it to samples.py or releases.py in "
                 "tests/compat")
    return kinds[match[1]](path, folder, match[2], int(match[3] or 1))


def check(sample, arguments):
    """Each part works on a copy of its own."""
    def has_recorded_hashes(cluster):
        hashes = cluster.hashes(arguments.directory_hashes)
        expect_recorded(sample.path.name, hashes, arguments.record)

    parts = [has_recorded_hashes]
    if not arguments.record:
        parts += [sample.opens, sample.opens_after_kills]
    with workspace() as unpacked:
        run("tar", "-xf", sample.path, "-C", unpacked)
        for part in parts:
            with workspace() as directory:
                cluster = sample.cluster(arguments.annulus, directory, unpacked)
                part(cluster)
                cluster.crash()
                if cluster.backup:  # Nothing that reads a backup may change it.
                    original = unpacked / cluster.backup_in_sample
                    expect(file_digests(cluster.backup), file_digests(original))


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--record", action="store_true")
    parser.add_argument("--folder", type=Path, default=SAMPLES)
    parser.add_argument("--only", default="", help="the samples with this in their names")
    parser.add_argument("annulus")
    parser.add_argument("directory_hashes")
    arguments = parser.parse_args()
    folder = require_samples(arguments.folder.resolve())
    require_clients()
    not_samples = {"README.md", "__pycache__", GROWTH_SCRIPT}.union(*RELEASES.values())
    paths = [path for path in sorted(folder.iterdir()) if path.name not in not_samples]
    assert paths, f"{folder} has no samples"
    samples = [sample_at(path, folder) for path in (*paths, RAISED_SAMPLE)
               if arguments.only in path.name]
    assert samples, f"no sample has '{arguments.only}' in its name"
    for sample in samples:
        print(f"opening {sample.path.name}", flush=True)
        check(sample, arguments)
    print(f"{len(samples)} samples are whole")


if __name__ == "__main__":
    main()
