#!/usr/bin/env python3
"""Client-side caching. CLIENT TRACKING must answer as redis-server does. On three servers, every
change invalidates, and clients drop everything when their proxy may have missed one.

usage: redis_tracking.py ANNULUS
"""

import os
import signal
import sys

from harness.dev import DevNodes
from harness.nodes import perform
from harness.ports import free_port
from harness.process import workspace
from harness.servers import Server, encode, redis_server
from harness.waiting import eventually
from three_proxies import Client, ThreeProxies

SUBCOMMANDS = """TRACKING, TRACKING maybe, TRACKING on x, TRACKING on PREFIX a, TRACKING on PREFIX,
    TRACKING on REDIRECT x, TRACKING on REDIRECT 0, TRACKING on REDIRECT 99999, CACHING yes,
    TRACKING on BCAST OPTIN, TRACKING on OPTIN OPTOUT, TRACKING on BCAST PREFIX ab PREFIX a,
    TRACKING on, CACHING yes, CACHING no, TRACKING on BCAST, TRACKING on OPTIN NOLOOP, CACHING x,
    CACHING no, CACHING yes, TRACKING on OPTOUT, TRACKING off, TRACKING on OPTOUT, CACHING no,
    TRACKING off, TRACKING on BCAST PREFIX b PREFIX a, TRACKING on BCAST PREFIX bc,
    TRACKING on BCAST PREFIX c, TRACKING on BCAST, TRACKING on, TRACKING off BCAST"""
EVERYTHING = None


class Cache(Client):
    """A tracking client. It sets the invalidations aside, and drops the keys from `values`."""

    def __init__(self, port, *options):
        super().__init__(port)
        self.dropped, self.values = [], {}
        self("HELLO", 3)
        self.ok("CLIENT", "TRACKING", "ON", *options)

    def next(self):
        while isinstance(reply := super().next(), list) and reply[:1] == ["invalidate"]:
            self.dropped += reply[1] or [EVERYTHING]
            for key in reply[1] or list(self.values):
                self.values.pop(key, None)
        return reply

    def expect(self, *keys):
        """These are all keys that earlier writes have invalidated since the last call."""
        assert self("PING") == "PONG"
        assert sorted(self.dropped, key=str) == sorted(keys, key=str), (self.dropped, keys)
        self.dropped = []

    def hears(self, keys):
        """The next message comes without a command."""
        message = super().next()
        assert message == ["invalidate", keys], message


class Cluster(ThreeProxies):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.sentinel_ports = [free_port() for _ in self.redis_ports]
        for k, port in enumerate(self.sentinel_ports, 1):
            self.config.nodes[f"proxy{k}"].update(sentinel_listen=f"127.0.0.1:{port}")
        self.config.process.update(proxy_threads=2)
        self.write_file()

    def cache(self, *options):
        return Cache(self.redis_ports[0], *options)


def replies_are_those_of_redis(cluster):
    """Both ports take the same options as Redis, with the same errors."""
    cluster.start_all("--bootstrap")
    cluster.writer = Client(cluster.redis_ports[1])
    with redis_server() as redis, Client(redis.port) as wanted, \
            Client(cluster.redis_ports[0]) as got:
        for line in SUBCOMMANDS.split(","):
            for words in (line.split(), ["TRACKINGINFO"], ["GETREDIR"]):
                assert got.call("CLIENT", *words) == wanted.call("CLIENT", *words), (line, words)
    with Cache(cluster.sentinel_ports[0], "OPTIN") as sentinel:
        assert sentinel("CLIENT", "TRACKINGINFO")[1] == ["on", "optin"]
        sentinel.fails("ERR syntax error", "CLIENT", "TRACKING", "maybe")


def check_changes(cache, writer):
    writer("RPUSH", "{t}tree", *range(2_000))
    for line in ("SET k 1, SET k 2, APPEND k 0, EXPIRE k 100, PERSIST k, DEL k, HSET k f 1, "
                 "HSET k f 2, HDEL k f, RENAME {t}tree k, LPOP k, MOVE k 1, MSET k 1 other 2, "
                 "EVAL return(redis.call('incr',KEYS[1])) 1 k").split(", "):
        cache("EXISTS", "{t}k")
        cache.expect()
        writer(*("{t}k" if word == "k" else word for word in line.split()))
        cache.hears(["{t}k"])
    keys = [f"key{number}" for number in range(40)]
    cache("MGET", *keys)
    for _ in range(2):
        writer.ok("MSET", *(word for key in keys for word in (key, 1)))
    cache.expect(*keys)
    assert cache("GET", "key0") == "1" and writer("SETNX", "key0", 2) == 0
    cache.expect()
    while writer("SET", "brief", 1, "PX", 400) and cache("GET", "brief") is None:
        writer.ok("SET", "brief", 1)
        cache("PING")
    cache.hears(["brief"])
    assert writer("EXISTS", "brief") == 0
    writer("HSET", "hash", "lasting", 1)
    while writer("HSETEX", "hash", "PX", 400, "FIELDS", 1, "f", 1) and cache("HLEN", "hash") == 1:
        writer("HSET", "hash", "lasting", 1)
        cache("PING")
    cache.hears(["hash"])
    writer.ok("FLUSHALL")
    cache.hears(EVERYTHING)


def every_change_invalidates(cluster):
    """Writes through another proxy, expiry and flushes invalidate what was read before them."""
    with cluster.cache() as cache:
        check_changes(cache, cluster.writer)


def blocking_reads_are_tracked(cluster):
    """XREAD BLOCK tracks its stream, whether it finds an entry at once, later or never."""
    for entries_before, entries_later, timeout in ((1, 0, 0), (0, 1, 0), (0, 0, 10)):
        key = f"stream:{entries_before}:{entries_later}"
        with cluster.cache() as cache:
            for _ in range(entries_before):
                cluster.writer("XADD", key, "*", "f", "v")
            cache.send(encode("XREAD", "BLOCK", timeout, "STREAMS", key, 0))
            for _ in range(entries_later):
                with Client(cluster.redis_ports[0]) as observer:
                    eventually("it waits", lambda: "blocked_clients:1" in observer("INFO"))
                cluster.writer("XADD", key, "*", "f", "v")
            assert (cache.next() is None) == (timeout != 0)
            cache.dropped.clear()  # Only a message behind the reply removes it from a cache.
            cluster.writer("XADD", key, "*", "f", "v")
            cache.expect(key)


def modes_choose_the_keys(cluster):
    """OPTIN, OPTOUT, BCAST and scripts decide what is tracked, and RESET ends it."""
    with cluster.cache("OPTIN") as chosen, cluster.cache("OPTOUT") as others, \
            cluster.cache("BCAST", "PREFIX", "a", "PREFIX", "d") as broadcast:
        for cache, choice in ((chosen, "YES"), (others, "NO")):
            script = "EVAL redis.call('get',ARGV[1]) 1 unread"
            for line in (f"CLIENT CACHING {choice}, MULTI, PTTL a, {script} b, EXEC, GET c, "
                         f"CLIENT CACHING {choice}, UNKNOWN, {script} d").split(", "):
                cache(*line.split())
        cluster.writer.ok("MSET", *"a 1 b 1 c 1 d 1 unread 1".split())
        chosen.expect("a", "b")
        others.expect("c", "d")
        broadcast.expect("a", "d")
        assert others("EVAL_RO", "for i = 1, 99 do redis.call('get', ARGV[1] .. i) end return 7",
                      0, "x" * 1_000) == 7
        others.expect(EVERYTHING)
        broadcast.ok("ACL", "SETUSER", "tenant", "on", ">secret", "+@all", "~a*")
        broadcast.ok("AUTH", "tenant", "secret")
        cluster.writer("DEL", "a", "d")
        broadcast.expect("a")
        assert broadcast("RESET") == "RESET" and broadcast("CLIENT", "GETREDIR") == -1


def own_writes_invalidate_at_once(cluster):
    """The invalidation of a client's own write comes with the reply, unless it has NOLOOP."""
    with cluster.cache() as cache, cluster.cache("NOLOOP") as quiet:
        for number in range(20):
            cache("GET", "own")
            cache.ok("SET", "own", number)
            assert cache.dropped or cache.unread.startswith(b">")
            cache.expect("own")

        def is_silent():
            quiet.dropped = []
            for line in "GET own, INCR own, MULTI, INCR own, EXEC, PING".split(", "):
                quiet(*line.split())
            return not quiet.dropped
        eventually("NOLOOP hides the client's writes", is_silent, 10)
        cache("INCR", "own")
        quiet.expect("own")


def no_invalidation_overtakes_a_reply(cluster):
    """A reply that waits behind another is invalidated after it was sent."""
    for options in ([], ["BCAST"]):
        with cluster.cache(*options) as cache, cluster.cache() as neighbour:
            for number in range(30):
                # The long reply has to be fetched, so the replies behind it are late.
                cache.send(encode("EVAL_RO", "return string.rep('x', 1100000)", 0) +
                           encode("GET", "raced") + encode("SET", "other", 1))
                neighbour.ok("SET", "raced", number)
                cache.next()
                cache.values["raced"] = cache.next()
                assert cache.next() == "OK" and cache("PING") == "PONG"
                assert cache.values.get("raced", str(number)) == str(number)


def messages_are_redirected(cluster):
    """Clients on both threads redirect to one subscriber, and learn when that is gone."""
    with Client(cluster.redis_ports[0]) as target:
        number = target("CLIENT", "ID")
        target("SUBSCRIBE", "__redis__:invalidate")
        caches = [cluster.cache("REDIRECT", number) for _ in range(4)]
        for cache in caches:
            cache("MGET", "first", "second")
            cluster.writer("INCR", "first")
            assert target.next() == ["message", "__redis__:invalidate", ["first"]]
    eventually("the subscriber is gone", lambda: "id=" not in cache("CLIENT", "LIST", "ID", number))
    cluster.writer("INCR", "second")
    for cache in caches:
        with cache:
            assert cache.next() == ["tracking-redir-broken", number]
            assert "flags=tR " in cache("CLIENT", "INFO")


def table_is_bounded(cluster):
    """Keys beyond the limit are invalidated, and those of a closed client are dropped."""
    with Client(cluster.redis_ports[0]) as admin:
        admin.ok("CONFIG", "SET", "tracking-table-max-keys", 20)
        with cluster.cache() as cache:
            cache("MGET", *range(100))
            assert "tracking_total_keys:10\r" in cache("INFO", "stats")
            assert len(set(cache.dropped)) == 90
            cache.send(encode("INCR", 1) * 50)
        eventually("the table is empty", lambda: "tracking_total_keys:0" in admin("INFO", "stats"))


def eviction_invalidates(cluster):
    """A client with NOLOOP hears of a key that its own write has evicted."""
    with cluster.cache("NOLOOP") as cache:
        cache.ok("CONFIG", "SET", "maxmemory", "1mb")
        cache.ok("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
        assert cache("SETRANGE", "victim", 600_000, "x") and cache("EXPIRE", "victim", 600) == 1
        assert cache("EXISTS", "victim") == 1
        assert cache("SETRANGE", "large", 600_000, "x") == 600_001
        cache.expect("victim")


def cut_off_proxy_drops_everything(cluster):
    """A proxy that cannot learn of changes says so, or disconnects its clients."""
    with cluster.cache() as cache:
        cache("GET", "k")
        others = [cluster.running[name].pid for name in ("server2", "server3")]
        try:
            for pid in others:
                os.kill(pid, signal.SIGSTOP)
            assert Client.next(cache) in (["invalidate", EVERYTHING], "closed")
        finally:
            for pid in others:
                os.kill(pid, signal.SIGCONT)
    cluster.stop()


def replica_fails_over(cluster):
    """A proxy without a replica goes on with another one, as long as one is left."""
    with workspace() as directory:
        nodes = DevNodes(cluster.annulus, directory, "--replicas", "2")
        cache, writer = Cache(nodes.port), Client(nodes.port)
        cache("MGET", "a", "b", "c")
        nodes.kill("replica1")
        writer.ok("SET", "a", 1)
        cache.expect("a")
        nodes.kill("replica2")
        cache.hears(EVERYTHING)


def partitions_and_workers_report(cluster):
    """The changes of all partitions and workers arrive."""
    cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
    with Server([cluster.annulus, "dev", "--partitions", "2", "--workers", cpus,
                 "--port", "{port}"]) as server:
        check_changes(Cache(server.port), Client(server.port))


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    return perform(Cluster(sys.argv[1]), replies_are_those_of_redis, every_change_invalidates,
                   blocking_reads_are_tracked, modes_choose_the_keys, own_writes_invalidate_at_once,
                   no_invalidation_overtakes_a_reply, messages_are_redirected, table_is_bounded,
                   eviction_invalidates, cut_off_proxy_drops_everything, replica_fails_over,
                   partitions_and_workers_report)


if __name__ == "__main__":
    sys.exit(main())
