#!/usr/bin/env python3
"""Pipelines that mix reads and writes get the right replies and no error while a cluster from
`annulus init` is split, loses a server and is merged again.

usage: carried_reads.py ANNULUS
"""

import contextlib
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.telemetry import counter, snapshots

# So many keys lie in both groups.
KEYS = [f"key{i}" for i in range(16)]


def count(cluster, name):
    told = snapshots(cluster.annulus, str(cluster.directory), "proxy1")
    return counter(told["proxy1"], "client", name)


def mix_reads_and_writes(client, prefix, value):
    """Each read has to see the write before it, and not the one after it."""
    keys = [prefix + key for key in KEYS]
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.set(key, "old").get(key).set(key, value).get(key)
    pipeline.mget(keys).mset(dict.fromkeys(keys, "last"))
    expected = [True, "old", True, value] * len(keys) + [[value] * len(keys), True]
    assert pipeline.execute() == expected


def raise_counters(client, _prefix, _value):
    pipeline = client.pipeline(transaction=False)
    for key in KEYS:
        pipeline.incr(key)
    pipeline.execute()


def read_counters_backwards(client, prefix, _value):
    """A counter is raised before the next one, so no later read may show less."""
    pipeline = client.pipeline(transaction=False).set(prefix, 1)
    for key in reversed(KEYS):
        pipeline.get(key)
    counts = [int(each or 0) for each in pipeline.execute()[1:]]
    assert counts == sorted(counts), counts


@contextlib.contextmanager
def load(cluster):
    is_over = False

    def repeat(step, server):
        client = cluster.connect(server)
        for turn in itertools.takewhile(lambda _: not is_over, itertools.count()):
            step(client, f"{step.__name__}{server}:", str(turn))

    with ThreadPoolExecutor(4) as pool:
        clients = [pool.submit(repeat, step, server) for step, server in (
            (mix_reads_and_writes, 1), (mix_reads_and_writes, 2), (raise_counters, 1),
            (read_counters_backwards, 1))]
        try:
            time.sleep(0.5)
            yield
            time.sleep(1)
        finally:
            is_over = True
    for client in clients:
        client.result()


def one_group_carries_no_read(cluster):
    """Its reads stay on the proxy's server."""
    cluster.init(*hosts(1, 2, 3), "--log-mb", 32, "--memory-mb", 256)
    # On a busy machine, a deadline could pass without any fault.
    cluster.file.write_text(cluster.file.read_text().replace(
        "[server_defaults]\n", "[server_defaults]\ncommand_deadline_ms = 30000\n"))
    cluster.start_servers(1, 2, 3)
    cluster.command("wait")
    mix_reads_and_writes(cluster.connect(), "", "new")
    cluster.connect().delete(*KEYS)
    assert count(cluster, "reads_carried") == 0


def a_split_causes_no_error(cluster):
    """The reads are carried from then on."""
    with load(cluster):
        cluster.grow("split", *hosts(4, 5, 6), "--force")
    assert count(cluster, "reads_carried") > 0


def long_replies_arrive(cluster):
    """They are more than a link can queue. Some are so long that they have to be fetched."""
    client, value, huge = cluster.connect(), "v" * 500_000, "h" * 2_000_000
    client.mset({f"long:{key}": value for key in KEYS})
    pipeline = client.pipeline(transaction=False)
    for key in KEYS * 25:
        pipeline.get(f"long:{key}").set("other", 1)
    assert pipeline.execute() == [value, True] * len(KEYS) * 25
    for key in KEYS[:4]:
        client.set(f"long:{key}", huge)
        pipeline.mget(KEYS).get(f"long:{key}").set("other", 1)
        assert pipeline.execute()[1:] == [huge, True]


def a_dead_replier_causes_no_error(cluster):
    """No client is connected to its server."""
    with load(cluster):
        cluster.kill("server5")
    cluster.start_servers(5)
    cluster.command("wait")


def a_merge_causes_no_error(cluster):
    """The keys change their replicas while reads are on their way."""
    with load(cluster):
        cluster.command("merge")
    assert count(cluster, "positions_lost") == 0


if __name__ == "__main__":
    sys.exit(perform(GroupedServers(sys.argv[1]), one_group_carries_no_read,
                     a_split_causes_no_error, long_replies_arrive, a_dead_replier_causes_no_error,
                     a_merge_causes_no_error))
