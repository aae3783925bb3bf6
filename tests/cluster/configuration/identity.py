#!/usr/bin/env python3
"""Nodes that cannot work together say so, each on its log and in `annulus cluster status`: of
different settings, clusters or wire versions; started with --bootstrap again; or with nobody left
to admit them.

usage: identity.py ANNULUS
"""

import json
import socket
import struct
import sys
import time

from harness.config import CLUSTER_ID, table
from harness.nodes import ConfiguredNodes, perform
from harness.wire import GREETING, GREETING_ANSWER, MAGIC, frame_of_version


def other_settings(nodes):
    """One acceptor's limits differ: it, and those it disagrees with, say which and how."""
    nodes.configure("acceptor3", table("[limits]", window=512))
    # The others first: one that nobody answers takes itself for the first, and is ready.
    others = [name for name in nodes.ports if name != "acceptor3"]
    nodes.bootstrap(*others)
    for name in others:
        nodes.said(name, "\nready\n")
    nodes.bootstrap("acceptor3")
    told = nodes.said("acceptor3", "[limits] window is 256 there, and 512 here",
                      "is not ready until a compatible node is running")
    assert "\nready\n" not in told, told
    for name in ("acceptor1", "acceptor2", "replica1"):
        nodes.said(name, "acceptor3 at 127.0.0.1", "[limits] window is 512 there, and 256 here",
                   "\nready\n")
    nodes.status_says("acceptor1: acceptor3 at", "acceptor3: acceptor1 at", "[limits] window")
    assert "acceptor3" in json.loads(nodes.status("--json"))["refusals"]
    # The only replica that agreed with it ends, but the cluster still has one.
    nodes.configure("replica2", table("[limits]", window=512))
    nodes.restart("replica2")
    nodes.said("replica2", "window is 256 there")
    nodes.kill("replica2")
    assert "is lost" not in nodes.said("acceptor3", "is ignored by other nodes", "with no replica")
    nodes.configure("replica2")
    nodes.start("replica2")
    nodes.said("replica2", "\nready\n")
    # Mended, it is a member like the others, and nobody complains any more.
    nodes.kill("acceptor3")
    nodes.configure("acceptor3")
    nodes.start("acceptor3")
    nodes.said("acceptor3", "\nready\n")
    nodes.said("acceptor1", "acceptor3 at", "agrees with it now")
    until = time.monotonic() + 30
    while "[limits]" in nodes.status():
        assert time.monotonic() < until, nodes.status()
        time.sleep(0.1)


def bootstrap_again(nodes):
    """--bootstrap that was left in a unit file: the acceptor does not speak as who it was."""
    nodes.settle()
    nodes.kill("acceptor2")
    nodes.start("acceptor2", "--bootstrap")
    nodes.said("acceptor2", "took part in this cluster before, so --bootstrap is ignored",
               "is a member of the cluster", "\nready\n")
    assert json.loads(nodes.status("--json"))["members"]["epoch"] > 2  # 2 is the founding upgrade


def other_results(nodes):
    """A replica stops if a setting of its own would change the results of commands."""
    nodes.kill("replica2")
    nodes.configure("replica2", table("[limits]", sessions=1024))
    nodes.start("replica2")
    nodes.said("replica2", "[limits] sessions is 131072 there", "it would get other results")
    assert nodes.running["replica2"].wait(timeout=30) == 1


def other_cluster(nodes):
    """A replica whose file has another cluster's id is not ready, and both sides say why."""
    nodes.kill("replica2")
    nodes.configure("replica2", cluster={"id": CLUSTER_ID + 1})
    nodes.start("replica2")
    told = nodes.said("replica2", "belongs to cluster 0x1234, but the local cluster id is 0x1235",
                      "is not ready")
    assert "\nready\n" not in told, told
    nodes.said("acceptor1", "replica2 at",
               "belongs to cluster 0x1235, but the local cluster id is 0x1234")
    nodes.status_says("acceptor1: replica2 at")
    nodes.kill("replica2")


def other_release(nodes):
    """A frame of another wire version: it is said here, and its sender gets an answer."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.bind(("127.0.0.1", 0))
        client.settimeout(20)
        # Magic, version and type are where every version has them.
        client.sendto(frame_of_version(99), ("127.0.0.1", nodes.ports["acceptor1"]))
        magic, version, kind = struct.unpack("<IBB", client.recv(2_000)[:6])
        assert (magic, kind) == (MAGIC, GREETING_ANSWER), (magic, version, kind)
        where = f"a process at 127.0.0.1:{client.getsockname()[1]}"
    nodes.said("acceptor1", where, f"uses wire version 99, but this release uses {version}")


def power_cut(nodes):
    """Everything in memory is gone: each acceptor says that it cannot be admitted."""
    names = list(nodes.running)
    nodes.kill(*names)
    for name in names:
        nodes.start(name)
    for name in ("acceptor1", "acceptor2", "acceptor3"):
        nodes.said(name, "cannot be admitted", "the cluster's data is gone")
    nodes.status_says("joining: too many acceptors have lost their votes")
    # What it says to do does.
    nodes.stop()
    nodes.bootstrap()
    for name in ("acceptor1", "acceptor2", "acceptor3"):
        told = nodes.said(name, "creates the cluster, empty", "\nready\n")
        assert "took part" not in told, told


def one_epoch_for_a_start(nodes):
    """A greeting from before an acceptor served may arrive late. With another epoch it would look
    like a restart, and the acceptor would stop as one that has lost its votes."""
    nodes.stop()
    epochs = {}  # by whether the acceptor serves
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as absent:
        absent.bind(("127.0.0.1", nodes.ports["acceptor3"]))
        absent.settimeout(20)
        nodes.bootstrap("acceptor1", "acceptor2")
        while len(epochs) < 2:
            frame, (_, port) = absent.recvfrom(65_536)
            magic, _, kind = struct.unpack_from("<IBB", frame)
            if (magic, kind, port) == (MAGIC, GREETING, nodes.ports["acceptor1"]):
                epoch, serves = struct.unpack_from("<40xQ16xB", frame)
                epochs[serves] = epoch
    assert epochs[0] == epochs[1], epochs


def main():
    return perform(ConfiguredNodes(sys.argv[1]), other_settings, bootstrap_again, other_release,
                   other_results, other_cluster, power_cut, one_epoch_for_a_start)


if __name__ == "__main__":
    sys.exit(main())
