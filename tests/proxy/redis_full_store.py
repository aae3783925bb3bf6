#!/usr/bin/env python3
"""Consumers work off backlogs that have filled the store, and get each entry once.

usage: redis_full_store.py ANNULUS
"""

import sys

import redis

from harness.dev import Dev
from harness.process import workspace


def fill(client, *command):
    """Repeats a command until the store is full."""
    for _ in range(1000):
        pipeline = client.pipeline(transaction=False)
        for _ in range(500):
            pipeline.execute_command(*command)
        last = pipeline.execute(raise_on_error=False)[-1]
        if isinstance(last, redis.ResponseError):
            assert "maxmemory" in str(last), last
            return
    raise AssertionError("the store does not fill")


def drain_stream(client, **options):
    fill(client, "XADD", "events", "*", "reading", "21.5")
    client.xgroup_create("events", "group", "0")
    length = client.xlen("events")
    parts = []
    while sum(map(len, parts)) < length:
        [[_, entries]] = client.xreadgroup("group", "one", {"events": ">"}, **options)
        parts.append([name for name, _ in entries])
        assert client.xack("events", "group", *parts[-1]) == len(entries)
        client.xtrim("events", minid=parts[-1][-1], approximate=False)
    names = [name for part in parts for name in part]
    assert len(parts) > 1 and len(names) == len(set(names)) == length
    client.delete("events")


def drain_list(client):
    fill(client, "LPUSH", "waiting", "j" * 5000)
    fill(client, "LPUSH", "waiting", "j")
    assert client.blmove("waiting", "active:" + "w" * 500, 1, "RIGHT", "LEFT") == b"j" * 5000
    assert client.pipeline().rpoplpush("waiting", "active:" + "v" * 500).execute() == [b"j" * 5000]
    client.flushall()


def main():
    with workspace() as directory:
        dev = Dev(sys.argv[1], "--memory-mb", "2", "--runtime", directory).wait_until_ready()
        client = redis.Redis(port=dev.port, socket_timeout=60)
        drain_stream(client)
        drain_stream(client, block=1000)
        drain_stream(client, count=1_000_000)
        drain_list(client)


if __name__ == "__main__":
    main()
