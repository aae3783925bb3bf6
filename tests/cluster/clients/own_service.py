#!/usr/bin/env python3
"""A program with a service of its own, tools/example/accounts.cc: its nodes are processes, its
client reaches them over the network, and what they have agreed on survives those that die.

usage: own_service.py ACCOUNTS
"""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.nodes import start_dev
from harness.telemetry import show_logs, snapshots, states_agree
from harness.waiting import eventually, kill_and_wait


def run(*words, code=0):
    done = subprocess.run(words, text=True, capture_output=True, timeout=60, check=False)
    assert done.returncode == code, (words, done)
    return done.stdout + done.stderr


def transfer(accounts, directory, times, balances):
    said = run(accounts, "transfer", f"{directory}/cluster.toml", "1", "2", "1", str(times))
    assert said == "account 1 has {}, account 2 has {}\n".format(*balances), said


def survives(accounts, directory):
    """The death of the coordinator and of a replica, and a replica that comes again and is given
    the state by the other."""
    pids = dict(line.split() for line in Path(directory, "pids").read_text().splitlines())
    assert set(pids) == {"acceptor1", "acceptor2", "acceptor3", "replica1", "replica2"}, pids
    transfer(accounts, directory, 20, (80, 120))
    kill_and_wait(int(pids["acceptor1"]), int(pids["replica1"]))
    transfer(accounts, directory, 20, (60, 140))
    with open(f"{directory}/replica1.log", "a") as log:
        again = subprocess.Popen([accounts, "node", "--config", f"{directory}/cluster.toml",
                                  "--name", "replica1"], stdout=log, stderr=log)
    try:
        snapshots(accounts, directory, "replica1")
        transfer(accounts, directory, 20, (40, 160))
        eventually("the replica that came again gets the state",
                   lambda: states_agree(accounts, directory, ("replica1", "replica2")))
    finally:
        again.terminate()
        again.wait(timeout=20)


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
    directory = tempfile.mkdtemp(prefix="annulus-accounts-")
    dev = None
    try:
        dev = start_dev(accounts, directory, "--per-node")
        survives(accounts, directory)
        commands_know_the_service(accounts, directory)
        dev.send_signal(signal.SIGINT)
        assert dev.wait(timeout=30) == 0
        return 0
    except BaseException:
        show_logs(Path(directory))
        raise
    finally:
        if dev is not None and dev.poll() is None:
            dev.terminate()
            dev.wait(timeout=30)
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
