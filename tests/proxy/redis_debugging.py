#!/usr/bin/env python3
"""MONITOR, CLIENT PAUSE, FUNCTION DUMP and RESTORE, and the statistics of INFO, on a durable
cluster with two partitions and two proxy threads. Most of it is compared with redis-server.

usage: redis_debugging.py ANNULUS
"""

import re
import sys
import time

from harness.servers import Server, encode, redis_server
from harness.waiting import eventually
from three_proxies import Client

READER = "#!lua flags=no-writes\nreturn 7"


def expect(found, wanted):
    assert found == wanted, f"found {found!r:.2000}, wanted {wanted!r:.2000}"


def info(client, section):
    return dict(re.findall(r"^([^#:\n]+):(.*)\r", client("INFO", section), re.MULTILINE))


def run(client, commands):
    return [client(*command.split()) for command in commands.split(",")]


def library(name, *functions, flags=""):
    """The comment is long enough for Redis to compress the code."""
    return f"#!lua name={name}\n{'-' * 200}\n" + "".join(
        f"redis.register_function{{function_name='{function}', flags={{{flags}}}, "
        f"callback=function() return '{name}' end}}\n" for function in functions)


def start_monitor(port, *login):
    monitor = Client(port, *login)
    monitor.ok("MONITOR")
    return monitor


def lines_so_far(client, monitor):
    """Returns them without times and addresses."""
    client("ECHO", "end")
    lines = []
    while not (line := monitor.next()).endswith('"ECHO" "end"'):
        parts = re.fullmatch(r"(\d+\.\d{6}) \[(\d+) 127\.0\.0\.1:\d+\](.*)", line)
        assert parts and abs(float(parts[1]) - time.time()) < 100, line[:200]
        lines.append(parts[2] + parts[3])
    return lines


def monitored(port):
    with start_monitor(port) as monitor, Client(port) as one, Client(port) as other:
        one("SET", bytes(range(256)), "")
        for number in range(20):
            (one, other)[number % 2]("INCRBY", "n", number)
        run(other, "SELECT 3, MULTI, SET k v, EXEC, BLPOP none 0.01, NONSENSE secret, GET,"
                   "AUTH secret, AUTH user secret, HELLO 2 AUTH default secret SETNAME name,"
                   "ACL SETUSER u >secret, CONFIG GET secret")
        lines = lines_so_far(one, monitor)
        return lines + run(monitor, "GET k, RESET") + [one("PING"), monitor("GET", "none")]


def monitor_hides_and_bounds(port, client):
    client.ok("ACL", "SETUSER", "watcher", "on", ">pw", "+monitor")
    with start_monitor(port, "watcher", "pw") as monitor, start_monitor(port) as stalled:
        run(client, "HELLO secret, HELLO 2 AUTH secret, HELLO 2 AUHT user secret,"
                    "HELLO AUTH SETNAME secret, HELLO 2 AUTH SETNAME secret")
        lines = lines_so_far(client, monitor)
        assert len(lines) == 5 and "secret" not in str(lines), lines
        expect(client("CLIENT", "LIST").count("flags=O"), 2)
        for _ in range(48):
            client("PING", bytes(300_000), "more")
            line = monitor.next()
            assert line.endswith(' more bytes)" "... (1 more arguments)"'), line[-100:]
        assert len(stalled.until_closed()) < 16 << 20
        client.ok("ACL", "SETUSER", "watcher", "-monitor")
        expect(monitor.next(), "closed")
    expect(info(client, "annulus")["close_slow_monitor"], "1")


def wait_for_held(client, count):
    eventually(f"{count} clients wait",
               lambda: info(client, "clients")["blocked_clients"] == str(count))


def paused_writes(port):
    client = Client(port)
    replies = run(client, "CLIENT PAUSE x, CLIENT PAUSE -1, CLIENT PAUSE 1 x, CLIENT PAUSE 1 ALL x")
    client("FUNCTION", "LOAD", library("readers", "Reader", flags="'no-writes'"))
    client("FUNCTION", "LOAD", library("writers", "writer"))
    commands = [["EXEC"], ["INCR", "left"], ["INCR", "held"], ["PUBLISH", "c", "m"],
                ["EVAL", "return 1", 0], ["FCALL", "writer", 0], ["BLPOP", "none", 0.01],
                ["EVALSHA", client("SCRIPT", "LOAD", "return 2"), 0]]
    held = [Client(port) for _ in commands]
    run(held[0], "MULTI, GET queued, INCR queued")
    replies += run(client, "MULTI, CLIENT PAUSE 600000 WRITE, SET k v, EXEC, CLIENT PAUSE 1 WRITE")
    for each, command in zip(held, commands):
        each.send(encode(*command) + encode("PING"))
    wait_for_held(client, len(held))
    held.pop(1).socket.close()
    replies += [client("EVAL", READER, 0), client("EVALSHA", client("SCRIPT", "LOAD", READER), 0)]
    replies += run(client, "SET k, MULTI, FCALL reader 1 k, GET k, EXEC, MGET queued held")
    wait_for_held(client, len(held))
    client.ok("CLIENT", "UNPAUSE")
    replies += [(each.next(), each.next()) for each in held]
    return replies + run(client, "MGET queued left held")


def pause_ends_by_itself(port, client):
    others = [Client(port), Client(port)]
    client.ok("CONFIG", "SET", "timeout", 1)
    began = time.monotonic()
    client.send(encode("CLIENT", "PAUSE", 2_200) + encode("CONFIG", "SET", "timeout", 0))
    expect(client.next(), "OK")
    for other in others:
        other.send(encode("PING"))
    for other in others:
        expect(other.next(), "PONG")
        assert time.monotonic() - began >= 2.2
    expect(client.next(), "OK")


def dump_of(port, *libraries):
    with Client(port) as client:
        client.ok("FUNCTION", "FLUSH")
        for code in libraries:
            client("FUNCTION", "LOAD", code)
        return client("FUNCTION", "DUMP").encode("latin-1")


def restored(port, source):
    """The keys {a} to {d} are in both partitions."""
    first = dump_of(source, library("one", "f"), library("two", "g"))
    swapped = dump_of(source, library("one", "g"), library("two", "f"))
    clash = dump_of(source, library("another", "h"), library("three", "f"))
    single = dump_of(source, library("one", "h"))
    client = Client(port)
    client.ok("SET", "k", "v")
    replies = [dump_of(port)]
    for words in ([first], [single], [clash, "REPLACE"], [swapped, "replace"], [clash, "FLUSH"],
                  [first[:-1], "FLUSH"], [""], [first, "x"], [first, "FLUSH", "x"],
                  [client("DUMP", "k").encode("latin-1")], [dump_of(source), "FLUSH"]):
        replies.append(client("FUNCTION", "RESTORE", *words))
        replies += [client("FCALL", name, 1, key) for name in "fgh" for key in "abcd"]
    return replies


def hits_and_misses(port):
    client = Client(port)
    run(client, "FLUSHALL, SET s v, HSET h f 0, RPUSH l a")
    counts = []
    for protocol in (2, 3):
        client.call("HELLO", protocol)
        for commands in ("GET s", "GET no", "MGET s no s", "EXISTS no s no", "HGET h f", "TTL no",
                         "HGET no f", "HGETALL no", "HGETALL h", "HMGET no a b", "HMGET h a f",
                         "LRANGE no 0 1", "LLEN l", "LLEN no", "TYPE no", "TTL s", "GETEX s EX 99",
                         "GETDEL no", "SET s v", "INCR n", "RPUSH l b", "DEL no", "DBSIZE",
                         "HSCAN no 0", "HSCAN h 0",
                         "MULTI, GET s, PING, MGET no no, SET s v, HGET h f, EXEC"):
            run(client, "CONFIG RESETSTAT," + commands)
            stats = info(client, "stats")
            counts.append((commands, stats["keyspace_hits"], stats["keyspace_misses"]))
    return counts


def expired_fields_are_counted(client):
    """A field counts once, whether it is swept, overwritten, or the last one of its hash."""
    run(client, "FLUSHALL, CONFIG RESETSTAT, HSET swept kept v, HSET rewritten kept v")
    run(client, "HSET past a v b v c v, HPEXPIREAT past 1 FIELDS 1 a, HGETDEL past FIELDS 1 b")
    for key, count in (("swept", 3), ("rewritten", 1), ("small", 2), ("large", 500)):
        client("HSETEX", key, "PX", 30, "FIELDS", count, *(i // 2 for i in range(2 * count)))
    eventually("the field has expired", lambda: client("HSETNX", "rewritten", 0, "v") == 1)
    eventually("all are counted", lambda: int(info(client, "stats")["expired_subkeys"]) >= 507)
    stats = info(client, "stats")
    expect([stats[f"expired_{name}"] for name in ("subkeys", "fields", "keys")],
           ["507", "507", "0"])
    client.ok("CONFIG", "RESETSTAT")
    expect(info(client, "stats")["expired_subkeys"], "0")


def store_figures(client):
    run(client, "FLUSHALL, CONFIG RESETSTAT")
    for number in range(20):
        client.ok("SET", number, "v", "PX", 30)
    eventually("the keys are removed", lambda: client("DBSIZE") == 0)
    expect(info(client, "stats")["expired_keys"], "20")
    percentiles = info(client, "latencystats")["latency_percentiles_usec_set"]
    times = re.fullmatch(r"p50=(.*),p99=(.*),p99\.9=(.*)", percentiles).groups()
    assert 0 < float(times[0]) <= float(times[1]) <= float(times[2]), times
    name, (_, calls, _, buckets) = client("LATENCY", "HISTOGRAM", "SET", "nonsense")
    expect((name, calls, buckets[-1]), ("set", 20, 20))
    assert buckets[-2] / 2 < float(times[2]) <= buckets[-2], (buckets, times)
    client.ok("CONFIG", "RESETSTAT")
    stats = info(client, "stats")
    expect((stats["expired_keys"], stats["total_commands_processed"]), ("0", "1"))

    client("SETRANGE", "large", 1_000_000, "v")
    used = info(client, "memory")["used_memory"]
    client("DEL", "large")
    memory = info(client, "memory")
    assert int(memory["used_memory"]) < int(used) == int(memory["used_memory_peak"]), memory
    expect(info(client, "persistence")["aof_enabled"], "1")
    expect(run(client, "CONFIG SET appendonly yes appendfsync always, CONFIG SET appendonly no,"
                       "CONFIG GET append*"),
           ["OK", "OK", ["appendfsync", "always", "appendonly", "yes"]])


def evictions_are_counted(client):
    expect(run(client, "FLUSHALL, CONFIG SET maxmemory 1mb, CONFIG RESETSTAT,"
                       "CONFIG SET maxmemory-policy allkeys-lru"), ["OK"] * 4)
    for number in range(100):
        client.ok("SET", number, bytes(30_000))
    eventually("each key is stored or counted",
               lambda: 0 < int(info(client, "stats")["evicted_keys"]) == 100 - client("DBSIZE"))


def compare(found, wanted):
    for pair in zip(found, wanted, strict=True):
        expect(*pair)


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    command = [sys.argv[1], "dev", "--port", "{port}", "--partitions", "2", "--proxy-threads", "2",
               "--durability", "disk", "--log-mb", "32", "--dir", "{directory}"]
    with redis_server() as redis, Server(command) as annulus, Client(annulus.port) as client:
        for scenario in (monitored, paused_writes, hits_and_misses):
            compare(scenario(annulus.port), scenario(redis.port))
        compare(restored(annulus.port, redis.port), restored(redis.port, annulus.port))
        monitor_hides_and_bounds(annulus.port, client)
        pause_ends_by_itself(annulus.port, client)
        client.ok("CLIENT", "TRACKING", "ON")  # Its answers take another way through the proxy.
        store_figures(client)
        expired_fields_are_counted(client)
        evictions_are_counted(client)


if __name__ == "__main__":
    main()
