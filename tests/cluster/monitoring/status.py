#!/usr/bin/env python3
"""What an operator sees of a cluster: `annulus cluster status` from a machine without a node, and
what nodes say on their logs of those they lose and find again.

usage: status.py ANNULUS
"""

import json
import re
import signal
import socket
import subprocess
import sys
import time

from harness.nodes import ConfiguredNodes, perform
from harness.process import Process
from harness.wire import GREETING_ANSWER, frame_of_version

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"


class Cluster(ConfiguredNodes):
    def elsewhere(self):
        """The file as it lies on a machine that runs no node: no telemetry socket is there."""
        path = self.directory / "elsewhere.toml"
        text = self.path("acceptor1").read_text()
        path.write_text(text.replace(f'runtime = "{self.directory}"',
                                     f'runtime = "{self.directory}/none"'))
        return path

    def report_from_elsewhere(self, code):
        """Within little more than a second, whoever is silent."""
        begun = time.monotonic()
        told = subprocess.run([self.annulus, "cluster", "status", "--json", "--check", "--config",
                               str(self.elsewhere())], capture_output=True, text=True, timeout=60)
        took = time.monotonic() - begun
        assert took < 5, f"{took} s"
        assert told.returncode == code, f"{told.returncode}: {told.stdout}{told.stderr}"
        return json.loads(told.stdout)

    def reports(self, code, what, seconds=20):
        until = time.monotonic() + seconds
        while True:
            try:
                told = self.report_from_elsewhere(code)
                if what(told):
                    return told
                problem = told
            except AssertionError as failure:
                problem = failure
            assert time.monotonic() < until, problem
            time.sleep(0.1)

    def said_once(self, name, pattern, seconds=20):
        """With the time, and not again while nothing changes."""
        until = time.monotonic() + seconds
        while not re.search(pattern, self.log(name).read_text()):
            assert time.monotonic() < until, f"{name}: {pattern}: {self.log(name).read_text()}"
            time.sleep(0.05)
        lines = re.findall(f"^{TIME} {name}: .*{pattern}.*$", self.log(name).read_text(), re.M)
        assert len(lines) == 1, lines

    def signal(self, which, *names):
        for name in names:
            self.running[name].send_signal(which)


def standing(told, name):
    return next(node["standing"] for node in told["nodes"] if node["name"] == name)


def ready_is_served(cluster):
    """An acceptor is ready by itself, and says what it waits for; a replica needs others."""
    cluster.start("acceptor1", "--bootstrap")
    told = cluster.said("acceptor1", "waits for a majority of the acceptors: it hears 1 of 3")
    assert "\nready\n" in told, told
    cluster.start("replica1")
    told = cluster.said("replica1", "waits for a majority of the acceptors: it hears 1 of 3")
    assert "\nready\n" not in told, told
    for name in ("acceptor2", "acceptor3"):
        cluster.start(name, "--bootstrap")
    cluster.start("replica2")
    for name in cluster.ports:
        cluster.said(name, "\nready\n")


def whole(cluster):
    """Everything runs, seen from another machine."""
    told = cluster.reports(0, lambda told: told["healthy"])
    assert told["serves"] and told["majority"] and told["waits"] == [], told
    assert standing(told, told["coordinator"]) == "coordinates", told
    assert standing(told, "replica1") == standing(told, "replica2") == "executes", told
    assert len(told["members"]["acceptors"]) == 3 and told["decided"] >= 0, told
    text = subprocess.run([cluster.annulus, "cluster", "status", "--config",
                           str(cluster.elsewhere())], capture_output=True, text=True, timeout=60)
    assert text.returncode == 0 and text.stdout.startswith("serves: acceptor"), text


def replicas_lost(cluster):
    """One replica, then the last."""
    cluster.kill("replica2")
    cluster.said_once("acceptor1", "replica2 at 127.0.0.1:[0-9]+ is silent")
    told = cluster.reports(4, lambda told: "silent since" in str(told["waits"]))
    assert told["serves"] and standing(told, "replica2") == "silent", told
    cluster.kill("replica1")
    cluster.said_once("acceptor1", "the last replica is lost")
    cluster.reports(5, lambda told: not told["serves"])
    cluster.start("replica1")
    cluster.said_once("acceptor1", "there is a replica again, after [0-9]+ s")


def majority_lost(cluster):
    """Two of three acceptors stand still, and go on."""
    cluster.signal(signal.SIGSTOP, "acceptor2", "acceptor3")
    try:
        cluster.said_once("acceptor1", "the majority is lost: it hears 1 of 3 acceptors")
        told = cluster.reports(5, lambda told: not told["majority"])
        assert standing(told, "acceptor2") == "silent", told
        cluster.said_once("replica1", "the majority is lost")
    finally:
        cluster.signal(signal.SIGCONT, "acceptor2", "acceptor3")
    cluster.said_once("acceptor1", "there is a majority again, of [23] of 3 acceptors, after")
    cluster.said_once("acceptor1", "acceptor2 at .* is heard again, after")
    cluster.reports(4, lambda told: told["majority"] and told["serves"])
    # It stood still itself: that is nobody else's silence.
    told = cluster.log("acceptor2").read_text()
    assert "majority is lost" not in told, told


def other_release(cluster):
    """In replica2's place runs somebody who speaks another wire version."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
        stranger.bind(("127.0.0.1", cluster.ports["replica2"]))
        stranger.settimeout(20)
        asks = Process([cluster.annulus, "cluster", "status", "--config", cluster.elsewhere()],
                       stderr=None)
        while asks.poll() is None:
            stranger.settimeout(0.05)
            try:
                _, whom = stranger.recvfrom(2_000)
            except socket.timeout:
                continue
            stranger.sendto(frame_of_version(99, GREETING_ANSWER), whom)
        told = asks.output()
    assert re.search("replica2 uses wire version 99, but this release uses [0-9]", told), told


def main():
    return perform(Cluster(sys.argv[1]), ready_is_served, whole, replicas_lost, majority_lost,
                   other_release)


if __name__ == "__main__":
    sys.exit(main())
