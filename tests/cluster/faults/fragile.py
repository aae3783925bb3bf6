#!/usr/bin/env python3
"""A command on which a service ends its process takes every replica with it, and every start of
one, until all nodes are told to pass it over. Nothing that was acknowledged is lost.

usage: fragile.py FRAGILE
"""

import re
import sys
import time
from contextlib import suppress
from pathlib import Path

from harness.config import REPLICAS
from harness.dev import Dev
from harness.process import Process, kill, workspace
from harness.telemetry import states_agree
from harness.waiting import eventually


def start(fragile, directory):
    return Dev(fragile, "--durability", "disk", "--log-mb", "32", "--per-node",
               directory=directory, redis=False)


def send(fragile, directory, command):
    return Process([fragile, "send", directory / "cluster.toml", command], stderr=None)


def count(fragile, directory):
    sender = send(fragile, directory, 0)
    sender.wait(timeout=30)
    return sender.output()


def killer_named(directory):
    """What both replicas say before they end."""
    for _ in range(600):
        told = [[]]
        with suppress(FileNotFoundError):  # `dev` removes the old logs when it starts.
            told = [re.findall(r'skip = (\["[^"]+"\])', Path(directory, f"{name}.log").read_text())
                    for name in REPLICAS]
        if all(told):
            assert told[0][-1] == told[1][-1], told
            return told[0][-1]
        time.sleep(0.1)
    raise AssertionError("the replicas do not say which command ends them")


def main():
    fragile = sys.argv[1]
    with workspace() as directory:
        dev = start(fragile, directory).wait_until_ready()
        for number in (1, 2):
            assert count(fragile, directory) == f"ok {number}\n"
        killer = send(fragile, directory, 2)
        name = killer_named(directory)
        kill(killer)
        dev.interrupt(30)

        for replica in REPLICAS:
            Path(directory, f"{replica}.log").write_text("")
        # `dev` gives up if both replicas end before it is ready.
        dev = start(fragile, directory)
        assert killer_named(directory) == name, "it ends them at every start"
        dev.interrupt(30)

        config = Path(directory, "cluster.toml")
        config.write_text(config.read_text().replace('name = "fragile"\n',
                                                     f'name = "fragile"\nskip = {name}\n'))
        dev = start(fragile, directory).wait_until_ready()
        assert count(fragile, directory) == "ok 3\n"
        eventually("both replicas have one state",
                   lambda: states_agree(fragile, directory, REPLICAS))
        dev.interrupt(30)
    return 0


if __name__ == "__main__":
    sys.exit(main())
