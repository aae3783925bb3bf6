#!/usr/bin/env python3
"""Makes the sample whose checkpoints are of level 6, but have scripts of level 2 in their tails.
Release 0.7 restores a backup of level 2, runs the scripts, raises the level, and is killed.

usage: raised_sample.py [FOLDER]

The sample is kept in released/. After making it again, remove its entry from state_hashes.json
there, and record that again.
"""

import os
import sys
from pathlib import Path

from harness.config import REPLICAS, WITHOUT_PROXY
from harness.process import run, workspace
from harness.redis_clients import expect
from harness.state_file import PIECE, extents_by_unit, newest_head, number
from harness.telemetry import gauge, snapshots
from harness.volumes import INSTANCE_IN_HEAD
from harness.waiting import eventually
from releases import RELEASED, released_program, require_samples
from sample_clusters import RestoredCluster

ORIGIN = "bf9661c"  # The sample also holds all that this release's backup does.
MAKER = "b63ff49f"  # Release 0.7 is the last one that serves at level 2.
RAISED_SAMPLE = RELEASED / f"dev-disk-{ORIGIN}-raised.tar.xz"
# Only with this flag does a tail hold the script itself, instead of the values that it has left.
FLAG = "#!lua flags=declared-keys\n"
# Each leaves another string at level 2 than at level 6.
SCRIPTS = {
    "ended": "redis.call('SET', KEYS[1], 'kept') local s = 'x' while true do s = s .. s end",
    "pairs": "local t, order = {}, {} for i = 1, 30 do t[string.rep('k', 9 * i) .. i] = i end "
             "for _, i in pairs(t) do order[#order + 1] = i end "
             "redis.call('SET', KEYS[1], table.concat(order, ' '))",
    "fields": "redis.call('HSET', KEYS[1], 'z', 1, 'a', 2, 'm', 3, 'b', 4, 'y', 5) "
              "redis.call('SET', KEYS[1], table.concat(redis.call('HKEYS', KEYS[1]), ' '))",
    "version": "redis.call('SET', KEYS[1], redis.REDIS_VERSION)",
    "unknown": "redis.call('SET', KEYS[1], 'old') "
               "redis.pcall('SET', KEYS[1], 'new', 'IFEQ', 'old')",
}
PHASES = ("level2", "level6")


def run_scripts(clients, phase):
    """A plain SET keeps a copy of each result, which no replay can change."""
    for name, text in SCRIPTS.items():
        key = f"{phase}:{name}"
        clients.cli("EVALSHA", clients.cli("SCRIPT", "LOAD", FLAG + text), "1", key)
        expect(clients.cli("SET", f"copy:{key}", f"<{clients.cli('GET', key)}>"), "OK")


def expect_script_results(clients):
    for name in SCRIPTS:
        results = [f"<{clients.cli('GET', f'{phase}:{name}')}>" for phase in PHASES]
        expect(results, [clients.cli("GET", f"copy:{phase}:{name}") for phase in PHASES])
        assert len(set(results)) == len(PHASES), f"'{name}' gives {results[0]} at both levels"


def executed_instance(cluster):
    found = snapshots(cluster.annulus, cluster.directory, *REPLICAS)
    return max(gauge(found[name], "worker", "executed_instance") for name in REPLICAS)


def checkpoint_instance(file):
    return number(file, newest_head(file) + INSTANCE_IN_HEAD)


def write_checkpoints(cluster):
    """A replica writes one when it is stopped cleanly."""
    before = executed_instance(cluster)
    for name in REPLICAS:
        expect(cluster.running.pop(name).stop(), 0)
        assert checkpoint_instance(cluster.directory / name / "replica.state") >= before
        cluster.start(name)
        cluster.wait_until_healthy()


def expect_scripts_in_tails(file, last_of_level_2):
    data = file.read_bytes()
    pieces = [data[extent.offset + 8:extent.offset + 8 + extent.bytes]
              for extents in extents_by_unit(file).values() for extent in extents
              if extent.kind == PIECE and extent.after < last_of_level_2]
    for name, text in SCRIPTS.items():
        assert any(text.encode() in piece and f"level2:{name}".encode() in piece
                   for piece in pieces), f"no tail in {file} has the script '{name}'"
    assert checkpoint_instance(file) > last_of_level_2


def main():
    folder = require_samples(*map(Path, sys.argv[1:]))
    with workspace() as unpacked, workspace() as directory:
        run("tar", "-xf", folder / f"backup-{ORIGIN}.tar.xz", "-C", unpacked)
        cluster = RestoredCluster(released_program(MAKER), directory, unpacked)
        cluster.boot()
        cluster.wait_until_healthy()
        expect(cluster.level(), 2)
        run_scripts(cluster.clients(), "level2")
        last_of_level_2 = executed_instance(cluster)
        write_checkpoints(cluster)
        cluster.run("cluster", "upgrade", "--config", cluster.file)
        eventually("the level is 6", lambda: cluster.level() == 6)
        write_checkpoints(cluster)
        run_scripts(cluster.clients(), "level6")
        expect_script_results(cluster.clients())
        cluster.kill("proxy1")  # Without its ticks, the logs come to end at the same instance.
        eventually("the logs end alike", lambda: len(cluster.log_ends()) == 1)
        cluster.crash()
        for name in REPLICAS:
            expect_scripts_in_tails(directory / name / "replica.state", last_of_level_2)
        # With this window, the second replica's file takes next to no room.
        run("tar", "-cJf", RAISED_SAMPLE, "-C", directory, *WITHOUT_PROXY,
            env=os.environ | {"XZ_OPT": "--lzma2=preset=6,dict=32MiB"})
    print(f"{RAISED_SAMPLE} has {RAISED_SAMPLE.stat().st_size:,} bytes")


if __name__ == "__main__":
    main()
