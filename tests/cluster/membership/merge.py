#!/usr/bin/env python3
"""A cluster shrinks from three groups of replicas to one while clients write, by the command of
docs/operating/growing.md.

usage: merge.py ANNULUS memory|disk
"""

import json
import re
import resource
import signal
import sys
from pathlib import Path

from harness.nodes import perform
from harness.state_file import flip, middle_segment
from harness.waiting import eventually
from move import JOINERS, MERGE, Growing, is_filled


def has_grown(cluster):
    """To the groups 0-1, 2 and 3."""
    for name in JOINERS:
        cluster.start(name)
    cluster.move("2-3 --to replica3,replica4")
    cluster.move("3 --to replica5")


def mistakes_change_nothing(cluster):
    """Each is named."""
    before = cluster.groups()
    for words, named in {"3 --to replica1,replica2": "consecutive partitions",
                         "1 --to replica3,replica4": "all partitions of a neighbouring group",
                         "2 --to replica1": "must list all replicas",
                         "2 --to replica1,replica2,replica5": "and no others"}.items():
        assert named in cluster.move(words, 1), words
    # Each group has less than this limit, but two together have more.
    cluster.ask("CONFIG", "SET", "maxmemory", 5 << 20)
    eventually("the new limit", lambda: all(
        node["told"]["stores"]["kv"]["limit_bytes"] == 5 << 20
        for node in json.loads(cluster.status("--json"))["nodes"] if node["kind"] == "replica"))
    assert "raise memory_mb" in cluster.move("2 --to replica1,replica2", 1)
    cluster.ask("CONFIG", "SET", "maxmemory", 0)
    eventually("the old limit", lambda: " of 5 MiB" not in cluster.status())
    assert cluster.groups() == before


def waits_for_a_stopped_giver(cluster):
    """A merge cannot be called off, so it does not begin without the giver."""
    cluster.running["replica5"].send_signal(signal.SIGSTOP)
    assert "waiting for replica5" in cluster.move("3 --to replica3,replica4 --seconds 0", 3)
    cluster.running["replica5"].send_signal(signal.SIGCONT)


def limit_files(cluster, name, most):
    """As a full disk does."""
    resource.prlimit(cluster.running[name].pid, resource.RLIMIT_FSIZE,
                     (most, resource.RLIM_INFINITY))


def survives_faults(cluster):
    """The only giver's disk has rotted. A taker cannot write, and is killed with the giver."""
    flip(path := cluster.directory / "replica5/replica.state", middle_segment(path) + 8)
    limit_files(cluster, "replica3", 4_096)
    # The failed write is that of the merged state, so the command does not know of it before.
    said = cluster.move("3 --to replica3,replica4 --seconds 10", 3)
    assert "loading partitions 3; replica3: the replica cannot write" in said, said
    cluster.said("replica5", "writes it again from memory")
    cluster.status_says("are taking over partitions 3")
    cluster.has_all()
    # With a thread for each stage, the worker answers the loader at any time.
    config = cluster.path("replica3")
    config.write_text(
        f'{config.read_text()}[cores]\n"replica3.learner" = "0"\n"replica3.worker" = "1"\n')
    cluster.kill("replica3", "replica5")
    for name in ("replica5", "replica3"):
        cluster.start(name)
        cluster.said(name, "ready\n", seconds=120)
    eventually("the end of the merge", lambda: "2-3" in cluster.groups())
    cluster.has_all()


def shrinks(cluster):
    """Each increment meanwhile counts once. The givers end."""
    if not cluster.disk:
        cluster.under_load(lambda: cluster.move("3 --to replica3,replica4"))
    assert cluster.groups() == {"0-1": ["replica1", "replica2"], "2-3": ["replica3", "replica4"]}
    cluster.under_load(lambda: cluster.type(MERGE))
    assert cluster.groups() == {"0-3": ["replica1", "replica2"]}
    for name in JOINERS:
        cluster.running.pop(name).wait(timeout=60)
        cluster.said(name, "removed")


def comes_back_without_the_givers(cluster):
    """Their tables are deleted. All nodes start from their disks, or a replica from its peer."""
    for name in cluster.running:
        path = cluster.path(name)
        path.write_text(re.sub(r'\[\[replicas]]\nname = "replica[345]"\n(?:\w.*\n)*', "",
                               path.read_text()))
    names = list(cluster.running) if cluster.disk else ["replica1", "proxy1"]
    cluster.kill(*names)
    for name in names:
        cluster.start(name)
    for name in ("replica1", "proxy1"):
        cluster.said(name, "ready\n", seconds=120)
    cluster.kill("replica2")
    cluster.redis.connection_pool.disconnect()
    cluster.has_all()


if __name__ == "__main__":
    shrinking = Growing(Path(sys.argv[1]).resolve(), sys.argv[2])
    sys.exit(perform(shrinking, is_filled, has_grown, mistakes_change_nothing,
                     waits_for_a_stopped_giver, *([survives_faults] if shrinking.disk else []),
                     shrinks, comes_back_without_the_givers))
