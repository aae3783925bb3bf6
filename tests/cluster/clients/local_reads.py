#!/usr/bin/env python3
"""Reads on the reference cluster: what they cost the log, when they see a key expire, and their
order while their server is cut off.

usage: local_reads.py ANNULUS
"""

import sys
import time

from harness.dev import Dev
from harness.process import run, workspace
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.servers import encode
from harness.telemetry import counter, snapshots
from harness.waiting import eventually

ANNULUS = sys.argv[1]


def count(dev, name):
    return counter(snapshots(ANNULUS, str(dev.directory), "proxy1")["proxy1"], "client", name)


def every_kind_of_read_stays_off_the_log(dev, client):
    long_value = ",".join(map(str, range(50_000)))
    client("MSET", "a", 1, "b", 2, "long", long_value)
    both = encode(1, 2).decode()
    before = count(dev, "batch_bytes")
    for _ in range(100):
        expect(client("MGET", "a", "b"), both)
        expect(client("EVAL_RO", "return redis.call('GET', 'a')", 0), "1")
        expect(client.pipeline([["MULTI"], ["GET", "a"], ["GET", "b"], ["EXEC"]])[3], both)
        assert "long" in client("SCAN", 0, "COUNT", 1000)
        assert client.pipeline([["GET", "long"]] * 3) == [long_value] * 3
    ordered = count(dev, "batch_bytes") - before
    assert ordered < 4000, f"{ordered} bytes are more than keep-alives need"


def reads_between_writes_have_positions(dev, client):
    commands = [each for i in range(1000) for each in (["SET", "k", i], ["GET", "k"])]
    expect(client.pipeline(commands)[1::2], [str(i) for i in range(1000)])
    assert count(dev, "reads_positioned") > 900


def every_kind_of_read_sees_expiry(_dev, client):
    for commands, wanted in (([["GET", "t"]], [None]),
                             ([["MGET", "a", "t"]], ["*2\r\n$1\r\n1\r\n$-1\r\n"]),
                             ([["KEYS", "t"]], ["*0\r\n"]),
                             ([["EVAL_RO", "return redis.call('EXISTS', 't')", 0]], [0]),
                             ([["MULTI"], ["GET", "t"], ["EXEC"]], ["*1\r\n$-1\r\n"]),
                             ([["GET", "t"], ["DEL", "none"]], [None, 0])):
        client("SET", "t", 1, "PX", 10)
        time.sleep(0.03)
        expect(client.pipeline(commands)[-len(wanted):], wanted)


def a_read_before_an_unlock_misses_the_next_holder(dev, _client):
    def hub(command):
        run(ANNULUS, "hub", "--dir", dev.directory / "hub", "--tell", command)

    def takes_lock(client):
        # During a failover, SET may get an error and still take effect.
        client("SET", "lock", 2, "NX")
        return client("GET", "lock") == "2"

    answers = []
    for near in (1, 2, 3):
        with Client(dev.port + near - 1) as first, Client(dev.port + near % 3) as second:
            eventually("it serves", lambda c=first: c("MSET", "lock", 1, "data", "first") == "OK")
            for other in {1, 2, 3} - {near}:
                hub(f"cut {other} {near}")
            first.send(encode("GET", "data") + encode("DEL", "lock"))
            eventually("the second client gets the lock", lambda c=second: takes_lock(c))
            eventually("it writes", lambda c=second: c("SET", "data", "second") == "OK")
            hub("heal")
            answers.append(Client.parse(first.reply().decode()))
            first.reply()
    # A read may pass its deadline while its server is cut off.
    assert {each for each in answers if not str(each).startswith("-")} == {"first"}, answers


def main():
    with workspace() as home, Dev(
            ANNULUS, "--processes", "--transport", "memif", "--durability", "disk", "--secret",
            "--replicas", 3, "--log-mb", 16, directory=home / "dev").wait_until_ready() as dev:
        for case in (every_kind_of_read_stays_off_the_log, reads_between_writes_have_positions,
                     every_kind_of_read_sees_expiry,
                     a_read_before_an_unlock_misses_the_next_holder):
            with Client(dev.port) as client:
                case(dev, client)
    return 0


if __name__ == "__main__":
    sys.exit(main())
