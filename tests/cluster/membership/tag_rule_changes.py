#!/usr/bin/env python3
"""Tag rules change under load, and last through restarts, a split, a merge and a restore.

usage: tag_rule_changes.py ANNULUS
"""

import hashlib
import os
import re
import shutil
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.servers import encode
from harness.telemetry import counter, snapshots, states_agree
from harness.waiting import eventually

SERVERS = ["server1", "server2", "server3"]
QUEUE = [f"queue:{i}" for i in range(20)]
KEYS = QUEUE + [f"cache:{i}" for i in range(20)]
COUNT_KEYS = "return redis.call('EXISTS', unpack(ARGV))"
FIELDS = [word for i in range(200) for word in (str(i), "v" * 300)]


class Cluster(Nodes):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.port, self.rounds = free_port(), 0
        self.run("init", *["127.0.0.1"] * 3, "--dir", self.directory, "--data-dir", "data",
                 "--log-mb", 16, "--port", free_port(), "--redis-port", self.port,
                 "--sentinel-port", free_port(), "--metrics-port", free_port())
        text = self.file.read_text().replace(
            'proxy_threads = "auto"', f'idle = "sleep"\nruntime = "{self.directory}"').replace(
            '\npassword_file = "redis-password"',
            "\ncommand_deadline_ms = 60000\nwait_while_unready = true")
        cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
        self.file.write_text(f'{text}\n[cores]\n"replica1.worker" = "{cpus}"\n')

    def start_all(self):
        self.kill(*self.running)
        for server in SERVERS:
            self.start(server, "--auto")
        self.wait_until_ready(*SERVERS)
        self.wait_until_healthy()

    def client(self):
        return Client(self.port, timeout=90)

    def tags(self, *words, code=0):
        return self.run("cluster", "tags", *words, "--config", self.file, code=code)

    def move(self, servers):
        self.run("cluster", "move", "8-15", "--to", servers, "--config", self.file)

    def back_up(self):
        return self.run("backup", "--config", self.file, "--to", self.directory / "backup")

    def count(self, node, stage, name):
        return counter(snapshots(self.annulus, self.directory, node)[node], stage, name, True)

    def increment_all(self, client):
        count = self.rounds + 1
        replies = client.pipeline([(verb, key) for key in KEYS for verb in ("INCR", "GET")])
        expect(replies, [count, str(count)] * len(KEYS))
        expect(client.call("MGET", *KEYS), encode(*[str(count)] * len(KEYS)))
        self.rounds = count

    def check_data(self):
        with self.client() as client:
            self.increment_all(client)
        eventually("the replicas agree", lambda: states_agree(
            self.annulus, self.directory, ["replica1", "replica2", "replica3"]))

    @contextmanager
    def load(self):
        stopping = threading.Event()

        def work():
            with self.client() as client:
                while not stopping.is_set():
                    self.increment_all(client)
        with ThreadPoolExecutor() as pool:
            working = pool.submit(work)
            try:
                yield
            finally:
                stopping.set()
            working.result()


def mistakes_change_nothing(cluster):
    """A dry run shows the size of a rule."""
    cluster.start_all()
    cluster.check_data()
    assert "jobs: 20 keys" in cluster.tags("add", "jobs", "queue:*", "--dry-run")
    assert "needs a pattern" in cluster.tags("add", "jobs", code=1)
    assert "write a name" in cluster.tags("add", "queue:*", "lock:*", code=1)
    assert "between the braces" in cluster.tags("add", "jobs", "a{b}*", code=1)
    assert "ends with a comma" in cluster.tags("add", "jobs", "a,", "b", code=1)
    assert "jobs: 20 keys" in cluster.tags("add", "jobs", r"queue\x3a*", "--dry-run")
    assert "no tag rule 'jobs'" in cluster.tags("remove", "jobs", code=1)
    assert "no tag rules" in cluster.tags("list")


@contextmanager
def unnoticed(cluster):
    """Clients write, block, watch, track and subscribe meanwhile."""
    writer, blocked, watcher, tracker, subscriber = (cluster.client() for _ in range(5))
    expect(writer("SET", "queue:watched", "1", "EX", "9000"), "OK")
    blocked.send(encode("BLPOP", "queue:read", "0"))
    expect(watcher("WATCH", "queue:watched"), "OK")
    overtaken = cluster.client()
    expect(writer("SET", "queue:changed", "1"), "OK")
    expect(overtaken("WATCH", "queue:changed"), "OK")
    expect(writer("SET", "queue:changed", "2"), "OK")
    tracker.call("HELLO", "3")
    expect(tracker.pipeline([("CLIENT", "TRACKING", "ON"), ("GET", "queue:watched")]), ["OK", "1"])
    expect(writer("CONFIG", "SET", "notify-keyspace-events", "KA"), "OK")
    subscriber.call("SUBSCRIBE", "__keyspace@0__:queue:watched")
    with cluster.load():
        yield
    expect(overtaken.pipeline([("MULTI",), ("DEL", "queue:changed")]), ["OK", "QUEUED"])
    expect(overtaken.call("EXEC"), b"*-1\r\n")
    expect(writer("GETDEL", "queue:changed"), "2")
    expect(watcher("MULTI"), "OK")
    expect(watcher("APPEND", "queue:watched", "2"), "QUEUED")
    expect(watcher.call("EXEC"), b"*1\r\n:2\r\n")
    assert b"invalidate" in tracker.reply()
    assert b"append" in subscriber.reply()
    assert writer("TTL", "queue:watched") > 8000
    writer("LPUSH", "queue:read", "job")
    expect(blocked.reply(), encode("queue:read", "job"))
    expect(writer("CONFIG", "SET", "notify-keyspace-events", ""), "OK")


def clients_do_not_notice_a_change(cluster):
    """One group holds all keys."""
    with unnoticed(cluster):
        cluster.tags("add", "all", "--database", 0)
        cluster.tags("add", "jobs", "queue:*")
        cluster.tags("remove", "all")
    assert "already" in cluster.tags("add", "jobs", "queue:*")
    cluster.check_data()


def the_proxy_learns_the_rules(cluster):
    """Replicas need not route its commands again."""
    before = cluster.count("replica1", "worker", "routed")
    expect(cluster.client().pipeline([("INCRBY", "queue:0", "0")] * 5000)[-1], cluster.rounds)
    assert cluster.count("replica1", "worker", "routed") - before < 2500


def rules_survive_restarts(cluster):
    """Replicas get them from the log, from their checkpoints, and from a peer."""
    cluster.start_all()
    cluster.check_data()
    with cluster.client() as client:
        for change in (("add", "caches", "cache:*"), ("remove", "caches")):
            cluster.tags(*change)
            for _ in range(12):  # Both rounds together exceed the logs.
                expect(client("SET", "filler", "x" * 1_000_000), "OK")
                cluster.increment_all(client)
    assert cluster.count("replica1", "checkpoint", "done") > 0
    cluster.kill(*SERVERS)
    shutil.rmtree(next((cluster.directory / "data").glob("**/replica3")))
    cluster.start_all()
    cluster.check_data()


def a_split_keeps_the_keys_together(cluster):
    """A script without keys reaches them, but not the others."""
    with cluster.load():
        cluster.move("server3")
    cluster.start_all()
    with cluster.client() as client:
        expect(client("EVAL", COUNT_KEYS, "0", *QUEUE), len(QUEUE))
        assert "CROSSSLOT" in client("EVAL", COUNT_KEYS, "0", *KEYS)


def every_group_learns_an_evaluated_script(cluster):
    """That holds in a pipeline, after MULTI, for a long text, and again after a flush."""
    client = cluster.client()
    for text in ("return 7", "return 7", "return 7 --" + "x" * 300_000):
        calls = [("EVALSHA", hashlib.sha1(text.encode()).hexdigest(), "1", key) for key in KEYS]
        expect(client("SCRIPT", "FLUSH"), "OK")
        expect(set(client.pipeline([("EVAL", text, "0"), *calls])), {7})
        expect(client("SCRIPT", "FLUSH"), "OK")
        client.pipeline([("MULTI",), ("EVAL", text, "0")])
        client.call("EXEC")
        expect(set(client.pipeline(calls)), {7})


def a_proxy_follows_moved_keys(cluster):
    """It combines them at once, and wakes their waiters although their former group is down."""
    path = cluster.file
    text = path.read_text()
    path.write_text(text.replace("command_deadline_ms = 60000", "command_deadline_ms = 4000"))
    cluster.start_all()
    client, blocked, keys = cluster.client(), cluster.client(), [f"late:{i}" for i in range(20)]
    far = next(key for key in keys if client("EVAL", COUNT_KEYS, "0", key) != 0)
    blocked.send(encode("BLPOP", far, "0"))
    assert "CROSSSLOT" in client("PFCOUNT", *keys)
    cluster.tags("add", "late", "late:*", "--force")
    expect(client("PFCOUNT", *keys), 0)
    cluster.kill("server3")
    eventually("the group counts as down", lambda: "no server of" in str(client("DBSIZE")))
    expect(client.pipeline([("EVAL", "return 8", "0"), ("RPUSH", far, "job")]), [8, 1])
    expect(blocked.reply(), encode(far, "job"))
    path.write_text(text)
    cluster.start_all()
    cluster.tags("remove", "late", "--force")


def keys_that_do_not_fit_stay(cluster):
    """Each group has room for its half of them, but the first has none for all."""
    client, keys = cluster.client(), [f"big:{i}" for i in range(60)]
    expect(client("DEL", "filler"), 1)
    expect(client.pipeline([("SET", key, "v" * 50_000) for key in keys]), ["OK"] * len(keys))
    expect(client("CONFIG", "SET", "maxmemory", "2500000"), "OK")
    assert "do not fit" in cluster.tags("add", "big", "big:*", "--force", code=1)
    expect(client("DEL", *keys), len(keys))
    expect(client("CONFIG", "SET", "maxmemory", "0"), "OK")


def keys_travel_between_groups(cluster):
    """They go both ways with their contents and times, and the groups can merge afterwards."""
    client, keys, reads = cluster.client(), [], [("DBSIZE",)]
    for i in range(6):
        long, tree, packed, stream, ranks = names = [f"queue:{i}:{kind}" for kind in range(5)]
        for write in [("SET", long, "v" * 120_000), ("HSET", tree, *FIELDS),
                      ("HSET", packed, "9", "v", "7", "v"), ("XADD", stream, "*", "a", "b"),
                      ("ZADD", ranks, "2", "a", "1", "b"), *[("EXPIRE", k, "9000") for k in names],
                      *[("HEXPIRE", key, "8000", "FIELDS", "1", "7") for key in (tree, packed)]]:
            assert not client.call(*write).startswith(b"-"), write[:2]
        keys += names
        reads += [("GET", long), ("HGETALL", tree), ("HGETALL", packed),
                  ("XRANGE", stream, "-", "+"), ("ZRANGE", ranks, "0", "-1"),
                  *[("PEXPIRETIME", key) for key in names],
                  *[("HPEXPIRETIME", key, "FIELDS", "1", "7") for key in (tree, packed)]]
    before = [client.call(*read) for read in reads]
    eventually("the script's keys are recorded",
               lambda: "CROSSSLOT" in cluster.tags("remove", "jobs", "--dry-run", code=None))
    with unnoticed(cluster):
        cluster.tags("remove", "jobs", "--force")
    for key in ("queue:watched", "queue:read"):
        assert "CROSSSLOT" in str(client("EVAL", COUNT_KEYS, "0", key)), key
    expect([client.call(*read) for read in reads], before)
    with unnoticed(cluster):
        cluster.tags("add", "jobs", "queue:*", "--force")
    cluster.start_all()
    client = cluster.client()
    expect([client.call(*read) for read in reads], before)
    expect(client("EVAL", COUNT_KEYS, "0", *keys), len(keys))
    expect(client("DEL", *keys), len(keys))
    with cluster.load():
        cluster.move("server1,server2")
        cluster.tags("add", "caches", "cache:*")


def a_backup_has_the_rules(cluster):
    """The restored cluster finds their keys."""
    cluster.back_up()
    backup = cluster.directory / "backup"
    new_id = re.search(r"id = 0x\w+", cluster.run("backup", "verify", backup))[0]
    cluster.kill(*SERVERS)
    shutil.rmtree(cluster.directory / "data")
    cluster.file.write_text(re.sub(r"(?m)^id = \w+", new_id, cluster.file.read_text()))
    for server in SERVERS:
        cluster.run("restore", "--config", cluster.file, "--name", server, "--from", backup)
    cluster.start_all()
    cluster.check_data()
    expect(re.findall(r"\w+: \d+ keys", cluster.tags("list")), ["jobs: 21 keys", "caches: 20 keys"])


if __name__ == "__main__":
    sys.exit(perform(Cluster(sys.argv[1]), mistakes_change_nothing, clients_do_not_notice_a_change,
                     the_proxy_learns_the_rules, rules_survive_restarts,
                     a_split_keeps_the_keys_together, every_group_learns_an_evaluated_script,
                     a_proxy_follows_moved_keys, keys_that_do_not_fit_stay,
                     keys_travel_between_groups, a_backup_has_the_rules))
