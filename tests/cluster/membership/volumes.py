#!/usr/bin/env python3
"""Servers start with --auto while their volumes are absent or exchanged. No data may be lost, and
the cluster must be healthy again once the volumes are back.

usage: volumes.py ANNULUS
"""

import sys
import time

from harness.nodes import perform
from harness.redis_clients import expect
from harness.volumes import VolumeServers, other_founding_is_refused
from harness.waiting import eventually


def is_created(cluster):
    """Three servers create a cluster."""
    cluster.create()


def cluster_is_founded_once(cluster):
    """All servers start without their volumes, and wait for them."""
    eventually("the cluster is marked", (cluster.directory / "founded").exists)
    cluster.unmount(1, 2, 3)
    cluster.boot(1, 2, 3)
    for number in (1, 2, 3):
        cluster.said(f"server{number}", "It creates no cluster", "has run before")
    assert not list(cluster.directory.glob("disk*/*/acceptor.log"))
    cluster.mount(1, 2, 3)
    cluster.boot(1, 2, 3)
    cluster.has_its_data()


def exchanged_volumes_are_not_empty(cluster):
    """Each server gets the volume of the next one, and does not start."""
    cluster.unmount(1, 2, 3)
    for number in (1, 2, 3):
        other = number % 3 + 1
        cluster.volume(other).rename(cluster.disk(number))
        before = cluster.contents(number)
        cluster.boot(number)
        expect(cluster.wait_for_exit(f"server{number}"), 1)
        cluster.said(f"server{number}", f"holds that of acceptor{other}")
        expect(cluster.contents(number), before)
        cluster.disk(number).rename(cluster.volume(other))
    cluster.mount(1, 2, 3)


def renamed_directories_prevent_founding(cluster):
    """Data under names that the file does not have shows that the cluster exists."""
    paths = list(cluster.directory.glob("disk*/*"))
    for path in paths:
        path.rename(path.with_suffix(".old"))
    cluster.boot(1, 2, 3)
    for number in (1, 2, 3):
        cluster.said(f"server{number}", "It creates no cluster", ".old holds data of this cluster")
    cluster.halt(1, 2, 3)
    for path in paths:
        path.rename(cluster.directory / f"unused-{path.name}")
        path.with_suffix(".old").rename(path)
    cluster.boot(1, 2, 3)
    cluster.has_its_data()


def empty_start_costs_no_majority(cluster):
    """While one server is down, another starts once without its volume."""
    cluster.halt(3)
    cluster.write(1, "SET", "probe", "1")
    # The empty server has to ask before the coordinator resigns for lack of a majority.
    other = 2 if "acceptor1 coordinates" in cluster.status() else 1
    cluster.unmount(other)
    cluster.boot(other)
    cluster.said(f"server{other}", "waits to be admitted")
    time.sleep(0.5)
    cluster.mount(other)
    cluster.boot(other)
    cluster.write(other, "SET", "probe", "2")
    assert "removed" not in cluster.log(f"server{other}").read_text()
    cluster.boot(3)
    cluster.has_its_data()


def lost_majority_returns(cluster):
    """Two servers start without their volumes, and then with them."""
    cluster.unmount(1, 2)
    cluster.boot(1, 2)
    cluster.said("server3", "lost their votes")
    cluster.mount(1, 2)
    cluster.boot(1, 2)
    cluster.has_its_data()


def late_volume_joins_again(cluster):
    """A server is replaced while its volume is absent, and becomes a member again with it."""
    cluster.unmount(3)
    cluster.boot(3)
    cluster.said("server3", "joins as a new member")
    cluster.wait_until_healthy()
    cluster.mount(3)
    cluster.boot(3)
    cluster.said("server3", "so it joins again")
    cluster.has_its_data()
    assert (cluster.disk(3) / "acceptor3/acceptor.log.removed").exists()


if __name__ == "__main__":
    sys.exit(perform(VolumeServers(sys.argv[1]), is_created, cluster_is_founded_once,
                     other_founding_is_refused, exchanged_volumes_are_not_empty,
                     renamed_directories_prevent_founding, empty_start_costs_no_majority,
                     lost_majority_returns, late_volume_joins_again))
