#!/usr/bin/env python3
"""Replicas keep their state on disk, so that logs stay short: a cluster takes many times what its
logs hold, at full speed and without an error, and nothing is lost when all of it is killed."""

import json
import os
import socket
import subprocess
import sys
import time

from harness.dev import Dev
from harness.ports import free_port
from harness.process import workspace
from harness.servers import encode

VALUE_BYTES = 4_000
KEYS = 8_000
ROUNDS = 8  # 64 MiB of log take two of them
BATCH = 500


def value_of(key, written):
    return (b"%05d.%02d." % (key, written)).ljust(VALUE_BYTES, b"v")


def pipeline(port, commands, reply_bytes):
    """Sends all, and reads as many bytes as their replies have."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.sendall(b"".join(commands))
        replies = bytearray()
        while len(replies) < reply_bytes:
            received = connection.recv(1 << 20)
            assert received, f"closed after {len(replies)} bytes: {replies[-200:]}"
            replies += received
    return bytes(replies)


def write_all(port, written):
    for first in range(0, KEYS, BATCH):
        keys = range(first, first + BATCH)
        sets = [encode(b"SET", b"key%05d" % key, value_of(key, written)) for key in keys]
        replies = pipeline(port, sets, 5 * BATCH)
        assert replies == b"+OK\r\n" * BATCH, replies[:300]


def read_all(port, written):
    for first in range(0, KEYS, BATCH):
        keys = range(first, first + BATCH)
        wanted = b"".join(b"$%d\r\n%s\r\n" % (VALUE_BYTES, value_of(key, written)) for key in keys)
        found = pipeline(port, [encode(b"GET", b"key%05d" % key) for key in keys], len(wanted))
        assert found == wanted, f"keys from {first} on are not what was written last"


def write_some(port, written):
    """One key in three, and each twice."""
    keys = range(0, KEYS, 3)
    sets = [encode(b"SET", b"key%05d" % key, value_of(key, written - 1)) for key in keys]
    sets += [encode(b"SET", b"key%05d" % key, value_of(key, written)) for key in keys]
    assert pipeline(port, sets, 5 * len(sets)) == b"+OK\r\n" * len(sets)


def expect_last(port, written):
    """Keys from last to first, so that few are asked for in the order of writing; and new ones."""
    for key in range(KEYS - 1, -1, -97):
        value = value_of(key, written if key % 3 == 0 else written - 1)
        found = pipeline(port, [encode(b"GET", b"key%05d" % key)], len(value) + 9)
        assert value in found, f"key {key} is not what was written last: {found[:30]}"
        asked = [encode(b"SET", b"new%05d" % key, b"1"), encode(b"INCR", b"new%05d" % key)]
        assert pipeline(port, asked, 9) == b"+OK\r\n:2\r\n"


def start(annulus, directory, port, *options, log_mb=64):
    return Dev(annulus, "--durability", "disk", "--log-mb", log_mb, *options, directory=directory,
               port=port).wait_until_ready()


def kill_and_read(dev):
    """Returns all that it has printed."""
    dev.kill_all()
    return dev.output()


def inspect(annulus, path):
    told = subprocess.run([annulus, "inspect", "checkpoint", path, "--json"], text=True,
                          capture_output=True, timeout=60, check=False)
    return told.returncode, json.loads(told.stdout)


def damage_heads(annulus, path):
    """Each rots in turn, and is told of, whichever checkpoint is the newer one."""
    with open(path, "r+b", buffering=0) as file:
        for at in 0, 8 * 4096:
            file.seek(at)
            head = file.read(4096)
            file.seek(at)
            file.write(b"rotten")
            _, found = inspect(annulus, path)
            assert any("damaged" in each["state"] and "revision" not in each
                       for each in found["checkpoints"]), found
            file.seek(at)
            file.write(head)


def damage(annulus, path):
    """Lets all rot that a replica, which is down, has on disk of its state."""
    with open(path, "r+b") as file:
        for block in range(16, os.path.getsize(path) // 4096, 16):
            file.seek(block * 4096)
            file.write(b"rotten")
    code, found = inspect(annulus, path)
    assert code == 1 and not found["usable"], found


def replay_long_log(annulus, port):
    """The logs are so long that no checkpoint is written, and FLUSHALL is in their middle."""
    with workspace() as directory:
        dev = start(annulus, directory, port, log_mb=256)
        sets = [encode(b"SET", b"key%05d" % key, b"v") for key in range(3_000)]
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            for command in [*sets, *sets, encode(b"FLUSHALL"), *sets]:  # a value each
                connection.sendall(command)
                assert connection.recv(100) == b"+OK\r\n"
        dev.kill_all()
        dev = start(annulus, directory, port, log_mb=256)
        assert pipeline(port, [encode(b"DBSIZE")], 7) == b":3000\r\n"
        print("a long log is replayed in order")


def give_space_back(annulus, port):
    """An idle replica shortens its file after FLUSHALL, also if it is killed meanwhile."""
    with workspace() as directory:
        def longest():
            return max(os.path.getsize(f"{directory}/replica{i}/replica.state") for i in (1, 2))

        dev = start(annulus, directory, port)
        for written in range(2):
            write_all(port, written)
        assert longest() > 30 << 20, longest()
        asked = [encode(b"FLUSHALL"), encode(b"SET", b"left", b"1")]
        assert pipeline(port, asked, 10) == b"+OK\r\n" * 2
        time.sleep(1)
        dev.kill_all()
        dev = start(annulus, directory, port)
        until = time.monotonic() + 60
        while longest() > 18 << 20:
            assert time.monotonic() < until, f"replica.state still has {longest()} bytes"
            time.sleep(0.1)
        write_some(port, 1)
        said = kill_and_read(dev)
        dev = start(annulus, directory, port)
        assert pipeline(port, [encode(b"DBSIZE")], 7) == b":2668\r\n"
        said += kill_and_read(dev)
        assert "damaged" not in said and "truncated" not in said, said
        print("the state file is shortened when the state has shrunk")


def main():
    annulus, port = sys.argv[1], free_port()
    replay_long_log(annulus, port)
    give_space_back(annulus, port)
    with workspace() as directory:
        dev = start(annulus, directory, port)
        began = time.monotonic()
        for written in range(ROUNDS):
            write_all(port, written)
        took = time.monotonic() - began
        dev.kill_all()
        code, found = inspect(annulus, f"{directory}/replica1")
        assert code == 0 and found["usable"], found
        damage_heads(annulus, f"{directory}/replica1/replica.state")
        print(f"{KEYS * ROUNDS} values of {VALUE_BYTES} bytes, logs of 64 MiB: {took:.1f} s")

        written = ROUNDS - 1
        for recovery in "ranges", "ondemand", "speedy", "classic":
            dev = start(annulus, directory, port, "--recovery", recovery)
            read_all(port, written)
            written += 1
            write_some(port, written)
            dev.kill_all()
            dev = start(annulus, directory, port, "--recovery", recovery)
            dev.kill_all()  # again before it is done
            dev = start(annulus, directory, port, "--recovery", recovery)
            expect_last(port, written)
            write_all(port, written)
            dev.kill_all()
        print("all is there after a kill of everything, in every mode")

        damage(annulus, f"{directory}/replica1/replica.state")
        dev = start(annulus, directory, port)
        read_all(port, written)
        write_all(port, written + 1)
        read_all(port, written + 1)
        said = kill_and_read(dev)
        assert "is damaged" in said, said
        print("a replica whose state was damaged has it from the other one")


if __name__ == "__main__":
    main()
