#!/usr/bin/env python3
"""A proxy sleeps through a change of the tag rules and a split.

usage: tag_rule_latecomer.py ANNULUS
"""

import signal
import sys

from harness.config import WITH_PROXY
from harness.nodes import ConfiguredNodes, perform
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.servers import encode

KEYS = [f"{prefix}:{i}" for i in range(10) for prefix in ("queue", "cache")]
LONG = "v" * 200_000
FIELDS = [word for i in range(200) for word in (str(i), "v" * 300)]
WRITES = [("SET", "queue:long", LONG, "EX", "9000"), ("HSET", "queue:tree", *FIELDS),
          ("HSET", "queue:packed", "7", "v"), ("XADD", "queue:stream", "*", "a", "b"),
          *[("HEXPIRE", key, "9000", "FIELDS", "1", "7") for key in ("queue:tree", "queue:packed")]]
READS = [("GET", "queue:long"), ("PEXPIRETIME", "queue:long"), ("HGETALL", "queue:tree"),
         ("XRANGE", "queue:stream", "-", "+"),
         *[("HPEXPIRETIME", key, "FIELDS", "1", "7") for key in ("queue:tree", "queue:packed")]]


def its_commands_run_once_and_in_order(cluster):
    """It sends them under the old rules, and again under the new ones."""
    cluster.config.nodes["proxy1"] |= {"command_deadline_ms": 60000, "wait_while_unready": True}
    cluster.configure_all()
    cluster.bootstrap()
    cluster.wait_until_ready(*WITH_PROXY)
    writer, reader = (Client(cluster.port, timeout=90) for _ in range(2))
    for write in WRITES:
        assert not writer.call(*write).startswith(b"-"), write[:2]
    before = [reader.call(*read) for read in READS]
    cluster.running["proxy1"].send_signal(signal.SIGSTOP)
    try:
        for words in (("tags", "add", "jobs", "queue:*"), ("move", "8-15", "--to", "replica2")):
            done = cluster.cluster_command(*words)
            assert done.returncode == 0, done
        writer.send(b"".join(encode("APPEND", key, part) for key in KEYS for part in (key, "!"))
                    + encode("MGET", *KEYS))
        reader.send(b"".join(encode(*read) for read in READS))
    finally:
        cluster.running["proxy1"].send_signal(signal.SIGCONT)
    for key in KEYS:
        expect(writer.reply() + writer.reply(), b":%d\r\n:%d\r\n" % (len(key), len(key) + 1))
    expect(writer.reply(), encode(*[key + "!" for key in KEYS]))
    expect([reader.reply() for _ in READS], before)


if __name__ == "__main__":
    sys.exit(perform(ConfiguredNodes(sys.argv[1], WITH_PROXY, hash_tags=True,
                                     process={"idle": "sleep"}),
                     its_commands_run_once_and_in_order))
