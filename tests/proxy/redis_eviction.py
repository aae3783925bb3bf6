#!/usr/bin/env python3
"""Eviction on three durable servers, and with partitions.

usage: redis_eviction.py ANNULUS
"""

import os
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.config import table
from harness.nodes import perform
from harness.servers import Server, encode
from harness.waiting import eventually
from three_proxies import SERVERS, Client, ThreeProxies

LIMIT = 4 << 20
VALUE = "v" * 4_000  # About 1,000 keys fill the store.


def info(client, field):
    return client("INFO").split(f"\n{field}:")[1].split()[0]


def policy(client):
    return client("CONFIG", "GET", "maxmemory-policy")[1]


def fill(client, prefix, count, *options):
    keys = [f"{prefix}:{i}" for i in range(count)]
    client.send(b"".join(encode("SET", key, VALUE, *options) for key in keys))
    assert {client.next() for _ in keys} == {"OK"}
    return keys


def hot_keys_survive(writer, reader):
    hot = fill(writer, "hot", 50)
    for turn in range(25):
        assert reader("TOUCH", *hot) == len(hot), turn
        fill(writer, turn, 100)
        time.sleep(0.01)
    assert LIMIT * 0.8 < int(info(writer, "used_memory")) <= LIMIT


def policy_comes_from_the_file(cluster):
    """Reads through one server protect keys from the writes through another."""
    cluster.config.services = [{"name": "kv", "memory_mb": 4, "maxmemory_policy": "allkeys-lru"}]
    cluster.write_file()
    cluster.start_all("--bootstrap")
    clients = [Client(port) for port in cluster.redis_ports]
    eventually("all have the policy", lambda: {policy(each) for each in clients} == {"allkeys-lru"})
    hot_keys_survive(*clients[:2])
    assert info(clients[2], "maxmemory_policy") == "allkeys-lru"
    clients[0].fails("OOM", "SETRANGE", "huge", LIMIT, "v")
    assert clients[0]("DBSIZE") > 800


def uses_are_shown(cluster):
    """OBJECT shows the uses through any server, except those after CLIENT NO-TOUCH."""
    first, second, _ = map(Client, cluster.redis_ports)
    first.fails("ERR CONFIG SET failed", "CONFIG", "SET", "maxmemory-policy", "lru")
    first.ok("CONFIG", "SET", "maxmemory-policy", "ALLKEYS-LFU")
    first.ok("MSET", "read", 1, "touched", 1)
    # An MSET that is speculated, rolled back and executed again counts as two uses.
    first.ok("SET", "unused", 1)
    first("RPUSH", "list", 1)
    first.fails("ERR An LFU maxmemory policy is selected", "OBJECT", "IDLETIME", "read")
    for _ in range(3):
        second("EXISTS", "unused"), second("TTL", "unused"), second("TYPE", "list")
    second.ok("CLIENT", "NO-TOUCH", "ON")
    assert (second("GET", "unused"), second("LLEN", "list")) == ("1", 1)
    eventually("TOUCH counts",
               lambda: second("TOUCH", "touched") and first("OBJECT", "FREQ", "touched") > 5)
    second("RESET")
    eventually("GET counts", lambda: second("GET", "read") and first("OBJECT", "FREQ", "read") > 5)
    assert max(second("OBJECT", "FREQ", key) for key in ("unused", "list")) <= 5


def no_piece_revives_an_evicted_hash(cluster):
    """An import must not leave only the last fields of a hash."""
    client = Client(cluster.redis_ports[0])
    client("HSETEX", "source", "EX", 3_600, "FIELDS", 1, "field", "v")
    piece = client("DUMP", "source").encode("latin-1")
    for name, wanted in (("volatile-lru", "OK"), ("allkeys-lru", "-ERR no such key")):
        client.ok("CONFIG", "SET", "maxmemory-policy", name)
        assert client("RESTORE.PIECE", name, piece) == wanted


def evictions_are_announced(cluster):
    """Each evicted key has one event and fails a WATCH, and keys without a TTL stay."""
    writer, subscriber, watcher = map(Client, cluster.redis_ports)
    writer.ok("FLUSHALL")
    writer.ok("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
    writer.ok("CONFIG", "SET", "notify-keyspace-events", "Ee")
    subscriber("SUBSCRIBE", "__keyevent@0__:evicted")
    kept = [*fill(writer, "kept", 199), "hash"]
    assert writer("HSETEX", "hash", "EX", 3_600, "FIELDS", 1, "field", "v") == 1
    cached = fill(writer, "cached", 900, "EX", 3_600)
    watcher.ok("WATCH", cached[-1])
    # A proxy cannot foresee this growth, so the write overdraws.
    assert writer("SETRANGE", "large", 3_000_000, "v") == 3_000_001
    writer.ok("CONFIG", "SET", "maxmemory", "3500kb")
    assert sorted(subscriber.next()[2] for _ in cached) == sorted(cached)
    watcher.ok("MULTI")
    assert watcher("EXEC") is None
    writer.fails("OOM", "SET", "more", VALUE)
    assert writer("EXISTS", "large", *kept) == writer("DBSIZE") == 201
    # Later evictions would keep a third of this small store free for events.
    writer.ok("CONFIG", "SET", "notify-keyspace-events", "")


def latest_change_holds(cluster):
    """A restart keeps the keys and what CONFIG SET has chosen, until the file is changed."""
    cluster.kill(*SERVERS)
    cluster.start_all()
    client = Client(cluster.redis_ports[0])
    assert (client("DBSIZE"), policy(client)) == (201, "volatile-lru")
    cluster.config.services[0]["maxmemory_policy"] = "allkeys-random"
    cluster.write_file()
    cluster.restart(SERVERS[2])
    eventually("keys are evicted", lambda: client("DBSIZE") < 201)
    client.ok("CONFIG", "SET", "maxmemory-policy", "noeviction")
    client.fails("OOM", "SETRANGE", "other", 3_500_000, "v")
    client.ok("CONFIG", "SET", "maxmemory", 0)


def hot_keys_survive_a_switch_restarts_and_an_overdraft(cluster):
    """Only one replica has seen the reads, and it had no policy then. Nobody must have
    subscribed yet, because so small a store would then tolerate no overdraft."""
    client = Client(cluster.redis_ports[1])
    client.ok("FLUSHALL")
    client.ok("CONFIG", "SET", "maxmemory-policy", "noeviction")
    hot = fill(client, "hot", 50)
    fill(client, "cold", 800)
    written_last = fill(client, "last", 50)
    time.sleep(3)
    assert client("MGET", *hot) == [VALUE] * len(hot)
    client.ok("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")

    def knows_the_reads(port):
        keys = written_last + hot
        with Client(port) as asker:
            asker.ok("READONLY")
            asker.send(b"".join(encode("OBJECT", "IDLETIME", key) for key in keys))
            idle = [asker.next() for _ in keys]
        return (all(isinstance(each, int) for each in idle)
                and min(idle[:len(written_last)]) > max(idle[len(written_last):]))
    eventually("all have the records", lambda: all(map(knows_the_reads, cluster.redis_ports)))
    # Until its own exchange is over, a replica passes on only its reads, as the manual says.
    time.sleep(3)
    for server, port in zip(SERVERS, cluster.redis_ports):
        cluster.restart(server)
        cluster.wait_until_healthy()
        eventually(f"{server} has the records", lambda: knows_the_reads(port))
    client = Client(cluster.redis_ports[0])
    client.send(b"".join(encode("SETBIT", f"seen:{day}", 800_000, 1) for day in range(20)))
    assert {client.next() for _ in range(20)} == {0}
    eventually("the overdraft is evicted", lambda: int(info(client, "used_memory")) <= LIMIT)
    assert client("EXISTS", *hot) == len(hot)


def mixed_commands(chance):
    """Some of these grow the store by much more than their size, so the replicas evict, too."""
    def key(kind):
        return f"{kind}:{int(chance.paretovariate(0.3)) % 3_000}"
    field, script = chance.randrange(20), "return redis.call('SET', KEYS[1], ('s'):rep(30000))"
    return [["SET", key("string"), VALUE], ["GET", key("string")], ["HGET", key("hash"), field],
            ["HSETEX", key("hash"), "EX", 3_600, "FIELDS", 1, field, VALUE],
            ["ZADD", key("ranking"), field, VALUE + str(field)], ["EVAL", script, 1, key("string")],
            ["MULTI"], ["COPY", key("hash"), key("copy"), "REPLACE"],
            ["SETRANGE", key("string"), 50_000, "v"], ["EXEC"],
            ["MSET", key("string"), VALUE, key("string"), VALUE], ["DEL", key("ranking")]]


def write_until(stopping, port, seed):
    chance = random.Random(seed)
    with Client(port) as client:
        while not stopping.is_set():
            commands = mixed_commands(chance)
            client.send(b"".join(encode(*command) for command in commands))
            for command in commands:
                reply = client.next()
                for text in map(str, reply if isinstance(reply, list) else [reply]):
                    assert text != "closed" and not text.startswith("-"), (command[:2], text)


def own_keys(port):
    """Returns the keys of the replica beside this proxy."""
    with Client(port) as client:
        client.ok("READONLY")
        return frozenset(client("KEYS", "*"))


def replicas_agree_through_kills(cluster):
    """Replicas with different numbers of workers evict the same keys, behind several threads."""
    cluster.stop()
    cluster.config.process |= {"proxy_threads": 2, "idle": "sleep", "speculate_writes": "on"}
    cluster.config.nodes["proxy3"] |= {"wait_while_unready": True, "command_deadline_ms": 60_000}
    cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
    cluster.file.write_text(cluster.config.text(table("[cores]", **{'"replica2.worker"': cpus})))
    cluster.start_all()
    port, stopping = cluster.redis_ports[2], threading.Event()
    client = Client(port)
    client.ok("CONFIG", "SET", "maxmemory-policy", "allkeys-random")
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write_until, stopping, port, seed) for seed in range(4)]

        def evict_more():
            wanted = int(info(client, "evicted_keys")) + 1_000
            eventually("keys are evicted", lambda: any(writer.done() for writer in writers)
                       or int(info(client, "evicted_keys")) > wanted)
        try:
            for server, name in zip(SERVERS, ("allkeys-lru", "allkeys-lfu")):
                client.ok("CONFIG", "SET", "maxmemory-policy", name)
                evict_more()
                cluster.kill(server)
                evict_more()
                cluster.start(server)
                cluster.wait_until_healthy()
            evict_more()
        finally:
            stopping.set()
    for writer in writers:
        writer.result()
    eventually("the replicas agree", lambda: len(set(map(own_keys, cluster.redis_ports))) == 1)
    eventually("the overdraft is evicted", lambda: 0 < int(info(client, "used_memory")) <= LIMIT)
    cluster.wait_until_healthy()  # It is not if state hashes have differed.
    cluster.stop()


def partitions_evict(cluster):
    """Each group of partitions stays below its own limit."""
    with Server([cluster.annulus, "dev", "--partitions", "2", "--memory-mb", "4", "--port",
                 "{port}"]) as server:
        client = Client(server.port)
        client.ok("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        hot_keys_survive(client, client)
        assert LIMIT * 1.6 < int(info(client, "used_memory_dataset")) <= 2 * LIMIT
        # Each group makes room for the whole of this write, which is larger than the margin.
        client.ok("MSET", *(word for i in range(200) for word in (i, VALUE)))
        assert client("EXISTS", *range(200)) == 200
        assert int(info(client, "used_memory")) <= LIMIT


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(perform(ThreeProxies(sys.argv[1]), policy_comes_from_the_file, uses_are_shown,
                     no_piece_revives_an_evicted_hash,
                     hot_keys_survive_a_switch_restarts_and_an_overdraft, evictions_are_announced,
                     latest_change_holds, replicas_agree_through_kills, partitions_evict))
