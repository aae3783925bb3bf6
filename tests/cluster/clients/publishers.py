#!/usr/bin/env python3
"""The longest messages and bursts cross from one proxy to another, which is then frozen.

usage: publishers.py ANNULUS [partitions|threads]
"""

import os
import signal
import sys
import time

from harness.nodes import perform
from harness.servers import encode
from waiting_clients import Task, TwoProxies, start

KEYS_APART = ("a", "b")


def longest_messages_arrive(cluster):
    """A message as long as a value crosses proxies, also from a transaction and from a script."""
    payload = b"m" * (16 << 20)
    script = "return redis.call('PUBLISH', 'long', ARGV[1])"
    with cluster.client(0) as sender, cluster.client(1) as subscriber:
        subscriber("SUBSCRIBE", "long")
        # With partitions, one of the two keys is not in the partition of the first hub.
        for commands, reply in (
                ([("PUBLISH", "long", payload)], 1),
                *(([("MULTI",), ("SET", key, "x"), ("PUBLISH", "long", payload), ("EXEC",)],
                   "*2\r\n+OK\r\n:1\r\n") for key in KEYS_APART),
                *(([("EVAL", script, 1, key, payload)], 1) for key in KEYS_APART)):
            assert (got := sender.pipeline(commands)[-1]) == reply, got
            receive(subscriber, encode("message", "long", payload), 1)


def receive(subscriber, message, count):
    wanted = message * count
    got = bytearray()
    while len(got) < len(wanted) and (more := subscriber.received()):
        got += more
    assert got == wanted, f"a subscriber got {len(got)} of {len(wanted)} bytes"


def publish_burst(cluster, payload, publishers, count):
    def publish(_, client):
        with client:
            replies = client.pipeline([("PUBLISH", "busy", payload)] * count)
        assert all(isinstance(reply, int) for reply in replies), set(replies)

    for task in [Task(publish, cluster.client(0)) for _ in range(publishers)]:
        task.finish()


def bursts_spare_other_subscribers(cluster):
    """A frozen proxy stops publishers only briefly, and then loses only the busy subscriber."""
    with cluster.client(0) as sender, cluster.client(1) as busy, cluster.client(1) as quiet:
        busy("SUBSCRIBE", "busy")
        quiet("SUBSCRIBE", "quiet")
        assert sender("CONFIG", "SET", "maxmemory", "16mb") == "OK"  # The log then has 2 MiB.
        # A proxy learns the limit within a second while it has commands, and then tells the hub.
        with cluster.client(1) as other:
            for _ in range(10):
                sender("GET", "k")
                other("GET", "k")
                time.sleep(0.25)
        payload = b"m" * 10_000
        # This stays below the output limit of a subscriber, so that it need not read yet.
        publish_burst(cluster, payload, 20, 40)
        receive(busy, encode("message", "busy", payload), 20 * 40)
        assert int(sender.info("annulus")["paused_publishers"]) > 0
        cluster.running["proxy2"].send_signal(signal.SIGSTOP)
        try:
            publish_burst(cluster, payload, 20, 15)
            # The frozen proxy still counts, so the publishers have not waited for its lease.
            assert sender("PUBLISH", "quiet", "hello") == 1
        finally:
            cluster.running["proxy2"].send_signal(signal.SIGCONT)
        receive(quiet, encode("message", "quiet", "hello"), 1)
        assert len(busy.until_closed()) < 20 * 15 * len(payload)


def main():
    # On a busy machine, 16 MiB can take longer than the usual deadline.
    cluster = TwoProxies(os.path.abspath(sys.argv[1]), *sys.argv[2:], mtu=60_000,
                         deadline_ms=100_000)
    return perform(cluster, start, longest_messages_arrive, bursts_spare_other_subscribers)


if __name__ == "__main__":
    sys.exit(main())
