#!/usr/bin/env python3
"""A cluster shrinks from three groups of replicas to one while clients write, by the command of
docs/partitions.md.

usage: merge.py ANNULUS memory|disk
"""

import re
import signal
import sys
from pathlib import Path

from move import JOINERS, PAGE, Growing, is_filled
from nodes import perform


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
    assert "raise memory_mb" in cluster.move("2 --to replica1,replica2", 1)
    cluster.ask("CONFIG", "SET", "maxmemory", 0)
    assert cluster.groups() == before


def waits_for_a_stopped_giver(cluster):
    """A merge cannot be called off, so it does not begin without the giver."""
    cluster.running["replica5"].send_signal(signal.SIGSTOP)
    assert "waiting for replica5" in cluster.move("3 --to replica3,replica4 --seconds 0", 3)
    cluster.running["replica5"].send_signal(signal.SIGCONT)


def shrinks(cluster):
    """Twice, and each increment meanwhile counts once. The givers end."""
    cluster.under_load(lambda: cluster.move("3 --to replica3,replica4"))
    assert cluster.groups() == {"0-1": ["replica1", "replica2"], "2-3": ["replica3", "replica4"]}
    typed = re.findall(r"^ {4}(annulus cluster move .*)$", PAGE.read_text(), re.M)[1]
    cluster.under_load(lambda: cluster.type(typed))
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
                     waits_for_a_stopped_giver, shrinks, comes_back_without_the_givers))
