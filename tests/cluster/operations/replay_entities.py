#!/usr/bin/env python3
"""A replay gives an entity service the state that its replicas had, across an upgrade of its logic
and a split, and `dev --backup` runs no timer that was not due at the moment.

usage: replay_entities.py VERSIONED_EXCHANGE
"""

import os
import shutil
import sys
from contextlib import suppress

import redis

from harness.continuous_backup import ContinuousBackup
from harness.dev import Dev
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.redis_clients import expect
from harness.waiting import eventually


def events(client, symbol):
    return [event.split()[0] for _, event
            in client.execute_command("SERVICE.EVENTS", "exchange", symbol, 0)[1]]


def let_bids_expire(cluster, *symbols):
    client = cluster.connect()
    for symbol in symbols:
        client.execute_command("SERVICE.CALL", "exchange", "buy", symbol, 1, 1, 500)
    eventually("the bids expire", lambda: all(events(client, symbol) for symbol in symbols))
    cluster.samples += [cluster.backup.sample(name) for name in ("replica1", "replica3")]


def record(cluster):
    """Timers run under both versions, and in both groups."""
    cluster.init(*hosts(1, 2, 3), "--log-mb", 32, "--memory-mb", 64)
    cluster.start_servers(1, 2, 3)
    cluster.command("wait")
    cluster.backup, cluster.samples = ContinuousBackup(cluster.annulus, cluster.directory), []
    cluster.backup.start()
    let_bids_expire(cluster, "OLD")
    os.environ["RELEASE"] = "2"
    cluster.stop()
    cluster.start_servers(1, 2, 3)
    cluster.command("wait")
    cluster.command("upgrade")
    let_bids_expire(cluster, "NEW")
    cluster.command("move", "8-15", "--to", "server3")
    let_bids_expire(cluster, *"ABCD", "LAST")
    with suppress(redis.ResponseError):
        cluster.connect().execute_command("SERVICE.CALL", "exchange", "buy", "LONG", "x" * 100_000)
    cluster.backup.catch_up()
    cluster.backup.recorder.stop()
    cluster.stop()


def moments_have_the_hashes_of_the_replicas(cluster):
    """A release that lacks one of the versions says how far it gets."""
    # Without the full backup that follows a deployment, the replay must pass both versions.
    _, after_deployment = cluster.backup.fulls()
    shutil.rmtree(after_deployment)
    for release in "13":
        os.environ["RELEASE"] = release
        told = cluster.backup.extract("--latest", code=1)
        assert "version" in told, told
    os.environ["RELEASE"] = "2"
    for sample in cluster.samples:
        cluster.backup.expect_state(sample)


def writes_to_an_entity_are_found(cluster):
    """`--key` goes by the service's target(), and not by the bytes of the command."""
    for symbol in ("OLD", "A", "LAST"):
        expect([each.what for each in cluster.backup.find("--key", symbol)],
               [f"exchange: buy {symbol} 1 1 500"])
    expect(cluster.backup.find("--key", "buy"), [])
    long, = cluster.backup.find("--key", "LONG")
    expect(cluster.backup.find("--containing", "x" * 100_000)[0].position, long.position)


def timers_wait_while_the_clock_is_held(cluster):
    """A write would run the timers of its entity if they were due."""
    bid, = cluster.backup.find("--containing", "buy LAST")
    cluster.backup.extract("--before", f"{bid.instance + 1}.0")
    with Dev(cluster.annulus, "--backup", cluster.backup.extracted).wait_until_ready() as dev:
        past = redis.Redis("127.0.0.1", dev.port, decode_responses=True)
        expect(events(past, "OLD"), ["expired"])
        expect(events(past, "NEW"), ["expired", "refund"])
        past.execute_command("SERVICE.CALL", "exchange", "sell", "LAST", 1, 1)
        expect(events(past, "LAST"), ["fill"])


if __name__ == "__main__":
    sys.exit(perform(GroupedServers(sys.argv[1]), record, moments_have_the_hashes_of_the_replicas,
                     writes_to_an_entity_are_found, timers_wait_while_the_clock_is_held))
