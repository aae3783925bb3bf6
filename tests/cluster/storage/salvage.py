#!/usr/bin/env python3
"""All three checkpoints are damaged, and are as of different instances. Each key class is intact in
one of them, so the replicas get everything back without an operator.

usage: salvage.py ANNULUS [OPTION_OF_DEV...]
"""

import sys
import time

from checkpoints import inspect, pipeline, start
from harness.ports import free_port
from harness.process import workspace
from harness.servers import Connection, encode
from harness.state_file import extents_by_unit, flip, newest_head, number
from harness.waiting import eventually

KEYS = [b"key%d" % key for key in range(25)]
TURNS = 100


def overwrite(port):
    """So few keys get new images in each checkpoint, and leave no tails to bridge the damage."""
    with Connection(port, timeout=60) as client:
        for turn in range(TURNS):
            sets = [encode(b"SET", key, b"%08000d" % turn) for key in KEYS]
            assert pipeline(port, sets, 5 * len(KEYS)) == b"+OK\r\n" * len(KEYS)
            client.send(encode(b"INCR", b"turns"))
            client.reply()
            time.sleep(0.01)  # A log that fills in an instant makes all replicas write at once.


def instance_of(path):
    return number(path, newest_head(path) + 40)


def damage(paths):
    """Half of the classes stay intact in the newest checkpoint, and the others in the second."""
    for age, path in enumerate(sorted(paths, key=instance_of, reverse=True)):
        for unit, extents in extents_by_unit(path).items():
            if unit % 2 != age:
                flip(path, extents[0].offset + 8)


def salvage(annulus, *layout):
    with workspace() as directory:
        port, turns = free_port(), 0
        paths = [f"{directory}/replica{each}/replica.state" for each in (1, 2, 3)]
        while turns == 0 or len(set(map(instance_of, paths)) - {0}) < 3:
            assert turns < 10 * TURNS, "the replicas do not take turns with their checkpoints"
            dev = start(annulus, directory, port, "--replicas", "3", *layout, log_mb=16)
            overwrite(port)
            turns += TURNS
            dev.kill_all()
        damage(paths)
        dev = start(annulus, directory, port, "--replicas", "3", *layout, log_mb=16)
        eventually("whole checkpoints", lambda: all(
            inspect(annulus, path)[1]["checkpoints"][0]["state"] == "whole" for path in paths))
        values = [b"%08000d" % (TURNS - 1)] * len(KEYS) + [b"%d" % turns]
        wanted = b"".join(b"$%d\r\n%s\r\n" % (len(value), value) for value in values)
        gets = [encode(b"GET", key) for key in [*KEYS, b"turns"]]
        assert pipeline(port, gets, len(wanted)) == wanted
        overwrite(port)
        dev.stop()


if __name__ == "__main__":
    salvage(*sys.argv[1:])
