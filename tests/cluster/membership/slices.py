#!/usr/bin/env python3
"""A cluster with one partition is split and merged while clients use it, and they do not notice.

usage: slices.py ANNULUS
"""

import collections
import itertools
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import redis

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.waiting import eventually

SERVERS = ["server1", "server2", "server3"]
KEYS = [f"key:{n}" for n in range(24)]
LIBRARY = """#!lua name=news
redis.register_function('tell', function(keys) return redis.call('PUBLISH', 'news', keys[1]) end)"""
DEADLINE_SECONDS = 5
MOVED_KEY = "key:1"
# A proxy reads one such message at a time, so it stays behind the publisher.
PUBLISH_LONG = """local message = ARGV[1] .. string.rep(' ', 600000)
for _ = 1, 12 do redis.call('PUBLISH', 'long', message) end"""


class Cluster(Nodes):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.port = free_port()
        self.lower, self.upper = [], []  # the KEYS of each group

    def connect(self):
        password = (self.directory / "redis-password").read_text().strip()
        return redis.Redis(port=self.port, host="127.0.0.1", password=password, socket_timeout=200,
                           decode_responses=True, single_connection_client=True)

    def start_servers(self, *names):
        for name in names:
            self.start(name, "--auto")
        self.wait_until_ready(*names)

    def move_upper_half(self, to):
        self.run("cluster", "move", "8-15", "--to", to, "--config", self.file)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except redis.RedisError as error:
        return str(error)
    return ""


def write_in_order(client):
    """Raises all KEYS by one in a pipeline, with reads and a multi-key write among them."""
    count = int(client.get(KEYS[0]) or 0) + 1
    spare = [f"spare:{key}" for key in KEYS]
    pipeline = client.pipeline(transaction=False)
    for key in KEYS:
        pipeline.incr(key)
    pipeline.get(KEYS[count % len(KEYS)]).mset(dict.fromkeys(spare, 1)).delete(*spare)
    assert pipeline.execute() == [*[count] * len(KEYS), str(count), True, len(spare)]


def read_backwards(client):
    """A key that is written earlier and read later can never be behind."""
    pipeline = client.pipeline(transaction=False)
    for key in reversed(KEYS):
        pipeline.get(key)
    for values in pipeline.execute(), client.mget(KEYS[::-1]):
        counts = [int(value or 0) for value in values]
        assert counts == sorted(counts), counts


@contextmanager
def repeating(cluster, *steps):
    """Runs each step again and again on a connection of its own, and once more at the end."""
    stop = threading.Event()

    def repeat(step):
        client = cluster.connect()
        while not stop.wait(0.002):
            step(client)
        step(client)

    with ThreadPoolExecutor(len(steps)) as pool:
        loops = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stop.set()
        for loop in loops:
            loop.result()


def subscribe(cluster, channel):
    """Returns a client, whose connection gets the channel's messages, and its id."""
    client = cluster.connect()
    number = client.client_id()
    client.execute_command("SUBSCRIBE", channel)
    return client, number


def messages(subscriber, count):
    return sorted(subscriber.connection.read_response()[2] for _ in range(count))


@contextmanager
def checking_message_order(cluster):
    """Publishes from a key, whose messages go to another hub when it moves."""
    listener, _ = subscribe(cluster, "long")
    serials, unread = itertools.count(), collections.deque()

    def read_all_but(count):
        while len(unread) > count:
            assert int(messages(listener, 1)[0][:12]) == unread.popleft()

    def publish(client):
        serial = next(serials)
        client.eval(PUBLISH_LONG, 1, MOVED_KEY, serial)
        unread.extend([serial] * 12)
        read_all_but(24)

    with repeating(cluster, publish):
        yield
    read_all_but(0)


def found(cluster):
    """It is the cluster of `annulus init`."""
    cluster.run("init", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--dir", cluster.directory,
                "--data-dir", "data", "--log-mb", 64, "--port", free_port(),
                "--redis-port", cluster.port, "--sentinel-port", free_port(),
                "--metrics-port", free_port())
    cluster.file.write_text(cluster.file.read_text().replace(
        "[process]\n", f'[process]\nidle = "sleep"\nruntime = "{cluster.directory}"\n'))
    cluster.start_servers(*SERVERS)


def clients_go_on_through_a_split(cluster):
    """Pipelines, blocked clients, subscribers and functions are not disturbed."""
    client = cluster.connect()
    client.execute_command("FUNCTION", "LOAD", LIBRARY)
    client.execute_command("BT.INSERT", 2**62, 7)
    client.config_set("maxmemory-policy", "volatile-lru")
    client.config_set("notify-keyspace-events", "Ex")
    listener, _ = subscribe(cluster, "news")
    with ThreadPoolExecutor(len(KEYS)) as pool:
        pops = [pool.submit(cluster.connect().blpop, f"jobs:{key}", 50) for key in KEYS]
        with repeating(cluster, write_in_order, read_backwards), checking_message_order(cluster):
            cluster.move_upper_half("server3")
            time.sleep(1)
        for key in KEYS:
            client.rpush(f"jobs:{key}", key)
        assert [pop.result()[1] for pop in pops] == KEYS
    assert [client.fcall("tell", 1, key) for key in KEYS] == [1] * len(KEYS)
    assert messages(listener, len(KEYS)) == sorted(KEYS)
    assert client.dbsize() == len(KEYS) and sorted(client.scan_iter()) == sorted(KEYS)
    assert client.execute_command("BT.INSERT", 2**62, 8) == 0, "the B-tree has kept its key"


def a_command_may_use_what_one_group_holds(cluster):
    """One that would cross the border changes nothing."""
    client = cluster.connect()
    for key in KEYS:  # A script without keys runs in the first group.
        error = error_of(client.eval, "return redis.call('GET', ARGV[1])", 0, key)
        (cluster.upper if error else cluster.lower).append(key)
    assert MOVED_KEY in cluster.upper, cluster.upper
    for keys in cluster.lower, cluster.upper:
        assert len(keys) > 4 and client.msetnx(dict.fromkeys(keys, 0)) is False
    before = client.mget(KEYS)
    near, far = cluster.lower[0], cluster.upper[0]
    assert error_of(client.rename, near, far)
    assert error_of(client.pipeline().incr(far).eval("return 1", 1, near).execute)
    assert client.mget(KEYS) == before
    client.set(f"{{{far}}}long", "x" * 2_000_000)
    assert client.mget(near, f"{{{far}}}long") == [before[0], "x" * 2_000_000]
    client.delete(f"{{{far}}}long")


def both_groups_report_changes(cluster):
    """Caches are invalidated, and expired keys raise events."""
    client, cache = cluster.connect(), cluster.connect()
    invalidations, number = subscribe(cluster, "__redis__:invalidate")
    cache.execute_command("CLIENT", "TRACKING", "ON", "REDIRECT", number)
    for key in cluster.lower[0], cluster.upper[0]:
        client.set(key, cache.get(key))
        assert messages(invalidations, 1) == [[key]]
    expiries, _ = subscribe(cluster, "__keyevent@0__:expired")
    for key in KEYS:
        client.set(f"brief:{key}", 1, px=50)
    assert messages(expiries, len(KEYS)) == sorted(f"brief:{key}" for key in KEYS)
    client.config_set("notify-keyspace-events", "")


def both_groups_evict(cluster):
    """The memory limit applies to each. The policy and the events are older than the split."""
    client = cluster.connect()
    client.config_set("maxmemory", 8 << 20)
    names = [f"cached:{n}" for n in range(1_200)]
    pipeline = client.pipeline(transaction=False)
    for name in names:
        pipeline.set(name, "x" * 20_000, ex=3_600)
    assert all(pipeline.execute())
    eventually("the fullest group is below its limit",
               lambda: client.info("memory")["used_memory"] < 8 << 20)
    assert 500 < client.delete(*names) < 900, "one group holds about 400"
    client.config_set("maxmemory-policy", "noeviction")
    client.config_set("maxmemory", 0)


def a_dead_group_holds_up_no_other(cluster):
    """Its own commands fail fast, and its blocked client is served once it is back."""
    near, far = f"{{{cluster.lower[0]}}}", f"{{{cluster.upper[0]}}}"

    def flood(client):
        pipeline = client.pipeline(transaction=False)
        for _ in range(500):
            pipeline.set(far, 1)
        error_of(pipeline.execute)

    client = cluster.connect()
    with ThreadPoolExecutor(1) as pool:
        pop = pool.submit(cluster.connect().blpop, far + "jobs", 150)
        with repeating(cluster, *[flood] * 4):
            cluster.kill("server3")
            until, count = time.monotonic() + 2 * DEADLINE_SECONDS, 0
            while time.monotonic() < until or count < 100:
                count += 1
                assert client.incr(near) == count
                client.rpush(near + "jobs", count)
                assert client.blpop(near + "jobs", 1)[1] == str(count)
        assert "no server of the group" in error_of(client.get, far)
        cluster.start_servers("server3")
        eventually("the group is back", lambda: not error_of(client.get, far))
        client.rpush(far + "jobs", "late")
        assert pop.result()[1] == "late"


def the_split_survives_a_restart(cluster):
    """All servers are killed."""
    before = cluster.connect().mget(KEYS)
    cluster.kill(*SERVERS)
    cluster.start_servers(*SERVERS)
    assert cluster.connect().mget(KEYS) == before


def a_merge_restores_every_command(cluster):
    """Any keys can be combined again."""
    with repeating(cluster, write_in_order, read_backwards), checking_message_order(cluster):
        cluster.move_upper_half("server1,server2")
    client = cluster.connect()
    assert client.rename(cluster.lower[0], cluster.upper[0])
    assert client.fcall("tell", 2, *KEYS[:2]) >= 0
    assert client.swapdb(0, 1) and client.dbsize() == 0


if __name__ == "__main__":
    sys.exit(perform(Cluster(sys.argv[1]), found, clients_go_on_through_a_split,
                     a_command_may_use_what_one_group_holds, both_groups_evict,
                     both_groups_report_changes, a_dead_group_holds_up_no_other,
                     the_split_survives_a_restart, a_merge_restores_every_command))
