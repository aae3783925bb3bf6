#!/usr/bin/env python3
"""Keyspace notifications and WAITAOF. The random commands of all families must publish the same
events as on redis-server. On three servers, each event reaches each subscriber once.

usage: redis_notifications.py ANNULUS
"""

import sys
import time
from collections import Counter
from contextlib import ExitStack

from families import Command, Draw
from harness.nodes import perform
from harness.servers import Server, encode, redis_server
from harness.waiting import eventually
from redis_families import all_families, first_difference, receive, send
from three_proxies import Client, ThreeProxies

GROUPS_OF_COMMANDS = 6_000
# The commands must have caused these events, which are all that Redis 7.0 publishes for a
# write.
EVENTS = """append copy_to del expire georadiusstore geosearchstore hdel hincrby hincrbyfloat hset
    incrby incrbyfloat linsert lpop lpush lrem lset ltrim move_from move_to new persist pfadd
    rename_from rename_to restore rpop rpush sadd sdiffstore set setbit setrange sinterstore
    sortstore spop srem sunionstore xadd xdel xgroup-create xgroup-createconsumer
    xgroup-delconsumer xgroup-destroy xgroup-setid xsetid xtrim zadd zdiffstore zincr zinterstore
    zpopmax zpopmin zrangestore zrem zremrangebylex zremrangebyrank zremrangebyscore
    zunionstore""".split()
# The random commands seldom do these things.
RARE = """RPUSH l a, LINSERT l BEFORE a b, ZADD z 0 a 0 b 0 c, ZREM z a, ZREMRANGEBYLEX z [b [b,
    ZREMRANGEBYSCORE z 0 0, XGROUP CREATE x g 0 MKSTREAM, XGROUP SETID x g $,
    XGROUP CREATECONSUMER x g c, XGROUP DELCONSUMER x g c, XGROUP DESTROY x g, SETEX s 100 v,
    GETEX s PERSIST, GETEX s PERSIST, EXPIRE s -1, MSET s 1 t 2, UNLINK s s none t"""
DUMPED = b"\0\x01v\n\0\x91\x08\xce\xb2\x19\x38\x8a\xce"


def listen(port, pattern="__key*"):
    subscriber = Client(port)
    subscriber("PSUBSCRIBE", pattern)
    subscriber("SUBSCRIBE", "end")
    return subscriber


def events_so_far(writer, *subscribers):
    """Returns the channels and messages that each subscriber has got since the last call."""
    writer("PUBLISH", "end", "")
    return [[tuple(message[2:]) for message in iter(each.next, ["message", "end", ""])]
            for each in subscribers]


def compare_with_redis(annulus):
    draw, families, seen = Draw(1), list(all_families().values()), set()
    with ExitStack() as stack:
        ports = [stack.enter_context(server).port for server in (
            redis_server(), Server([annulus, "dev", "--workers", "0-1", "--port", "{port}"]))]
        writers = [stack.enter_context(Client(port)) for port in ports]
        subscribers = [stack.enter_context(listen(port)) for port in ports]
        for writer in writers:
            writer.ok("CONFIG", "SET", "notify-keyspace-events", "KEAn")
        groups = [[Command(line.split())] for line in RARE.split(",")]
        groups += [[Command(["RESTORE", "r", 0, DUMPED, "REPLACE"])]] * 2
        groups += [draw.choice(families).commands(draw) for _ in range(GROUPS_OF_COMMANDS)]
        for commands in groups:
            for writer in writers:
                send(writer, commands)
            difference = first_difference(commands, *(receive(each, commands) for each in writers))
            assert difference is None, difference
            wanted, got = (events_so_far(*pair)[0] for pair in zip(writers, subscribers))
            seen |= {event for channel, event in got if channel.startswith("__keyspace")}
            # Redis says nothing when BITFIELD extends a string for a write that then overflows.
            assert wanted == got or "FAIL" in commands[0].words, (commands, wanted, got)
    assert seen >= set(EVENTS), f"no command caused {set(EVENTS) - seen}"


def setting_is_shared(cluster):
    """The setting holds on all proxies once it is answered, and after a restart of all servers."""
    cluster.start_all("--bootstrap")
    first, second, _ = map(Client, cluster.redis_ports)
    subscriber = listen(cluster.redis_ports[2])
    second.ok("SET", "k", "v")
    first.fails("ERR CONFIG SET failed", "CONFIG", "SET", "notify-keyspace-events", "K?")
    first.fails("ERR CONFIG SET failed", "CONFIG", "SET", "notify-keyspace-events", "Km")
    first.ok("CONFIG", "SET", "notify-keyspace-events", "Ex$")
    second.ok("SET", "k", "v")
    second("DEL", "k")
    assert events_so_far(first, subscriber) == [[("__keyevent@0__:set", "k")]]
    cluster.kill(*cluster.running)
    cluster.start_all()
    assert Client(cluster.redis_ports[1])("CONFIG", "GET", "notify-*")[1] == "$xE"


def each_expiry_is_published_once(cluster):
    """Keys expire on an idle cluster and while a server dies, and each has one event."""
    subscribers = [listen(port, "__keyevent@*__:expired") for port in cluster.redis_ports[1:]]
    writer = Client(cluster.redis_ports[1])
    writer.ok("SELECT", 3)
    keys = [f"key{number}" for number in range(3_000)]
    writer.send(b"".join(encode("SET", key, "v", "PX", 1 + k) for k, key in enumerate(keys)))
    assert all(writer.next() == "OK" for _ in keys)
    cluster.kill("server1")
    wanted = Counter(("__keyevent@3__:expired", key) for key in keys)
    for subscriber in subscribers:
        assert Counter(tuple(subscriber.next()[2:]) for _ in keys) == wanted
    assert events_so_far(writer, *subscribers) == [[], []]
    assert writer("DBSIZE") == 0
    cluster.start("server1")
    cluster.wait_until_healthy()


def proxy_without_clients_loses_no_expiry(cluster):
    """A proxy that still removes expired keys learns that events were turned on elsewhere."""
    cluster.start_all("--bootstrap")
    with Client(cluster.redis_ports[0]) as departed:
        departed.ok("SET", "lasting", "v", "EX", 1_000)
    writer = Client(cluster.redis_ports[1])
    subscriber = listen(cluster.redis_ports[1], "__keyevent@0__:expired")
    writer.ok("CONFIG", "SET", "notify-keyspace-events", "Ex")
    count = 4_000
    writer.send(b"".join(encode("SET", key, "v", "PX", 1 + key) for key in range(count)))
    assert all(writer.next() == "OK" for _ in range(count))
    time.sleep(count / 1_000)
    eventually("all keys have expired", lambda: writer("DBSIZE") == 1)
    assert len(events_so_far(writer, subscriber)[0]) == count


def ended_script_publishes_nothing(cluster):
    """A script that is ended takes its events back with its writes."""
    writer, subscriber = Client(cluster.redis_ports[0]), listen(cluster.redis_ports[1])
    writer.ok("SCRIPT", "BUDGET", "INSTRUCTIONS", 1_000_000)
    writer.fails("ERR", "EVAL", "redis.call('set', 'lost', 1) while true do end", 0)
    writer.fails("ERR", "EVAL", "redis.call('set', 'kept', 1) error('its own')", 0)
    assert events_so_far(writer, subscriber) == [[("__keyevent@0__:set", "kept")]]
    writer.ok("CONFIG", "SET", "notify-keyspace-events", "")
    writer.ok("SET", "silent", 1)
    assert events_so_far(writer, subscriber) == [[]]


def full_store_refuses_the_same(cluster):
    """A full store takes the same writes with events as without, and no half of a transaction."""
    def transaction(*commands):
        client.ok("MULTI")
        assert all(client(*command.split()) == "QUEUED" for command in commands)
        return client("EXEC")

    with Server([cluster.annulus, "dev", "--replicas", "1", "--port", "{port}"]) as server:
        client = Client(server.port)
        client.ok("CONFIG", "SET", "maxmemory", "4mb")
        client.ok("CONFIG", "SET", "notify-keyspace-events", "KEA")
        for too_large in ("SETRANGE b 8000000 x", "SETBIT b 64000000 1"):
            assert transaction("SET a 1", too_large).startswith("-EXECABORT")
        assert client("EXISTS", "a") == 0
        client.ok("SET", "counter", 5)
        client.ok("SET", "lock", "aaaa", "PX", 100_000)
        for size in (100_000, 1_000, 1):
            number = 0
            while client("SET", f"{size}.{number}", "x" * size) == "OK":
                number += 1
        assert client("INCR", "counter") == 6
        assert client("SET", "missing", 1, "XX") is None
        assert transaction("SET lock cccc PX 100000", "SET counter 7") == ["OK", "OK"]

        # The events of the first writes must not take the room of the last ones.
        with listen(server.port):
            assert client("DEL", "100000.0") == 1
            replies = transaction(*(f"SET {'k' * 200}{number} v" for number in range(250)))
            assert str(replies).startswith("-EXECABORT") or replies == ["OK"] * 250, replies[-1]


def waitaof_counts_disks(cluster):
    """WAITAOF counts the disks of a majority, and none in a cluster without disks."""
    client = Client(cluster.redis_ports[0])
    assert client("WAITAOF", 1, 1, 0) == client("WAITAOF", 0, 5, 100) == [1, 1]
    client.fails("ERR value is out of range", "WAITAOF", 2, 0, 0)
    client.fails("ERR timeout is negative", "WAITAOF", 0, 0, -1)
    with Server([cluster.annulus, "dev", "--partitions", "2", "--port", "{port}"]) as in_memory:
        client = Client(in_memory.port)
        assert client("WAITAOF", 0, 1, 0) == [0, 0]
        client.fails("ERR WAITAOF cannot be used when numlocal is set", "WAITAOF", 1, 0, 0)


def partitions_publish(cluster):
    """Each key's events come once and in order, also from commands that span partitions."""
    with Server([cluster.annulus, "dev", "--partitions", "2", "--port", "{port}"]) as server:
        client, subscriber = Client(server.port), listen(server.port)
        client.ok("CONFIG", "SET", "notify-keyspace-events", "KA")
        keys = [f"key{number}" for number in range(20)]
        client.ok("MSET", *(word for key in keys for word in (key, "v")))
        assert client("DEL", *keys) == len(keys)
        script = "redis.call('sadd', KEYS[1], 1) return redis.call('pexpire', KEYS[1], 50)"
        assert all(client("EVAL", script, 1, key) == 1 for key in keys)
        wanted = ["set", "del", "sadd", "expire", "expired"]
        got = [subscriber.next()[2:] for _ in range(len(keys) * len(wanted))]
        for key in keys:
            assert [event for channel, event in got if channel.endswith(":" + key)] == wanted, got


def idle_cluster_frees_expired_keys(cluster):
    """Without events or commands, the backlog of one hash tag is removed."""
    with Server([cluster.annulus, "dev", "--partitions", "2", "--port", "{port}"]) as server:
        client = Client(server.port)
        client("EVAL", "for i = 1, 5000 do redis.call('set', KEYS[1] .. i, 1, 'px', 100) end",
               1, "{tag}")
        # Each DBSIZE brings a tick, but these few ticks remove less than half of the keys.
        for pause in range(1, 9):
            time.sleep(pause)
            if client("DBSIZE") == 0:
                return
        raise AssertionError(f"{client('DBSIZE')} expired keys are left")


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    compare_with_redis(sys.argv[1])
    if failed := perform(ThreeProxies(sys.argv[1]), proxy_without_clients_loses_no_expiry):
        return failed
    return perform(ThreeProxies(sys.argv[1]), setting_is_shared, each_expiry_is_published_once,
                   ended_script_publishes_nothing, full_store_refuses_the_same,
                   waitaof_counts_disks, partitions_publish, idle_cluster_frees_expired_keys)


if __name__ == "__main__":
    sys.exit(main())
