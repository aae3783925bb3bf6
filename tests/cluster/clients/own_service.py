#!/usr/bin/env python3
"""A program with a service of its own, tools/example/accounts.cc: its nodes are processes, its
client reaches them over the network, and what they have agreed on survives those that die.

usage: own_service.py ACCOUNTS
"""

import json
import sys
from pathlib import Path

from harness.config import REPLICAS, WITHOUT_PROXY
from harness.dev import DevNodes
from harness.process import run, workspace
from harness.telemetry import snapshots, states_agree
from harness.waiting import eventually


def transfer(accounts, directory, times, balances):
    said = run(accounts, "transfer", f"{directory}/cluster.toml", "1", "2", "1", str(times))
    assert said == "account 1 has {}, account 2 has {}\n".format(*balances), said


def survives(cluster):
    """The death of the coordinator and of a replica, and a replica that comes again and is given
    the state by the other."""
    accounts, directory = cluster.annulus, cluster.directory
    assert set(cluster.children) == set(WITHOUT_PROXY), cluster.children
    transfer(accounts, directory, 20, (80, 120))
    cluster.kill("acceptor1", "replica1")
    transfer(accounts, directory, 20, (60, 140))
    cluster.start("replica1")
    snapshots(accounts, directory, "replica1")
    transfer(accounts, directory, 20, (40, 160))
    eventually("the replica that came again gets the state",
               lambda: states_agree(accounts, directory, REPLICAS))
    cluster.stop()


def commands_know_the_service(accounts, directory):
    config = f"{directory}/cluster.toml"
    assert "is valid" in run(accounts, "config", "check", config)
    assert "acceptor2" in run(accounts, "cluster", "status", "--config", config)
    assert "usage" in run(accounts, "transfer", code=1)
    assert "has no subcommand 'proxy'" in run(accounts, "proxy", code=1)
    measured = json.loads(run(accounts, "bench", "workload", "--seconds", "0.2", "--json"))
    assert measured["commands_per_second"] > 0 and measured["states_equal"], measured
    other = Path(directory, "other.toml")
    text = Path(config).read_text()
    other.write_text(text.replace('name = "accounts"', 'name = "acounts"'))
    assert "did you mean 'accounts'?" in run(accounts, "config", "check", str(other), code=1)
    assert "has no service 'accounts'; its services are: acounts" in run(
        accounts, "transfer", str(other), "1", "2", "1", code=1)


def main():
    accounts = sys.argv[1]
    with workspace() as directory:
        cluster = DevNodes(accounts, directory, redis=False)
        # Nothing has been executed yet, because no proxy or built-in service proposes anything.
        run(accounts, "backup", "--config", directory / "cluster.toml", "--to", directory / "saved")
        survives(cluster)
        commands_know_the_service(accounts, directory)
        assert cluster.dev.interrupt(30) == 0
    return 0


if __name__ == "__main__":
    sys.exit(main())
