#!/usr/bin/env python3
"""Follows docs/operating/point-in-time.md: a FLUSHALL under load is undone after failovers and
outages of the backup, and replays give the replicas' state hashes across splits and merges.

usage: point_in_time.py ANNULUS
"""

import os
import random
import re
import shutil
import sys
import threading
import time
from datetime import datetime, timezone

import redis

from harness import ROOT
from harness.continuous_backup import ContinuousBackup, findings
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.page import LocalPage
from harness.ports import free_port
from harness.process import Process, run
from harness.redis_clients import expect, require_clients
from harness.waiting import eventually

PAGE = LocalPage(ROOT, "docs/operating/point-in-time.md")
FIND_FLUSHES, FIND_KEY = PAGE.commands("Finding the command")
EXTRACT, = PAGE.commands("Extracting the moment")
RESTORE, = PAGE.commands("Going back with the whole cluster")
OPEN, COPY = PAGE.commands("Copying a few keys back")
APPEND = """if redis.call('LINDEX', KEYS[1], -1) ~= ARGV[1] then
              redis.call('RPUSH', KEYS[1], ARGV[1])
              redis.call('SET', KEYS[1] .. ARGV[1], math.random(1000), 'PX', 200)
            end
            return redis.call('LLEN', KEYS[1])"""


class Writer(threading.Thread):
    """Appends 1, 2, 3 and so on to a list until its length shows that it was flushed. `count` is
    then exactly the number of its commands that were ordered before the flush."""

    def __init__(self, cluster, number):
        super().__init__(daemon=True)
        self.client, self.key, self.count = cluster.connect(number % 2 + 1), f"{{w{number}}}", 0
        self.start()

    def run(self):
        while True:
            try:
                if self.client.eval(APPEND, 1, self.key, self.count + 1) != self.count + 1:
                    return
                self.count += 1
            except redis.RedisError:
                pass  # Its server is down. The script can safely be repeated.
            time.sleep(0.1)


def now():
    return datetime.now(timezone.utc).isoformat()


class Cluster(GroupedServers):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.init(*hosts(1, 2, 3), "--log-mb", 32, "--memory-mb", 64)
        self.backup = ContinuousBackup(self.annulus, self.directory)
        self.writers, self.samples = [], []
        self.since, self.position, self.dev_port = now(), "", free_port()
        self.password = (self.directory / "redis-password").read_text().strip()

    def shell(self, line):
        """Puts this cluster's names into a command of the page."""
        own = {"/var/backups/annulus-continuous": self.backup.path,
               "annulus ": f"exec {self.annulus} ",
               "2030-01-01T12:00:00Z": self.since, "81234.5": self.position, "6390": self.dev_port,
               "6379": self.port, "10.0.0.1": "127.0.0.1"}
        return ["sh", "-c", re.sub("|".join(own), lambda found: str(own[found[0]]), line)]

    def type(self, line):
        return run(*self.shell(line), cwd=self.directory,
                   env={**os.environ, "REDISCLI_AUTH": self.password})

    def extract(self, position):
        shutil.rmtree(self.directory / "moment", ignore_errors=True)
        self.position = position
        self.type(EXTRACT)

    def open_moment(self):
        return Process(self.shell(OPEN), cwd=self.directory).wait_until_ready()

    def connect_to_moment(self):
        return redis.Redis("127.0.0.1", self.dev_port, password=self.password,
                           decode_responses=True)

    def write_on(self):
        goals = {writer: writer.count + random.randint(1, 5) for writer in self.writers}
        eventually("the writers go on", lambda: all(w.count >= n for w, n in goals.items()))

    def sample(self, *numbers):
        for number in numbers:
            self.write_on()
            self.samples.append(self.backup.sample(f"replica{number}"))

    def expect_state_before_flush(self, client):
        expect(client.mget("a", "b"), ["1", None])
        for writer in self.writers:
            expect(client.lrange(writer.key, 0, -1), [str(n + 1) for n in range(writer.count)])


def load_with_faults(cluster):
    """The coordinator is killed twice, once while the backup is down."""
    cluster.start_servers(1, 2, 3)
    cluster.wait_until_healthy()
    cluster.writers = [Writer(cluster, number) for number in range(4)]
    cluster.write_on()
    cluster.backup.start()
    for is_backup_down in (False, True):
        cluster.sample(1)
        if is_backup_down:
            cluster.backup.kill()
        number = eventually("an acceptor coordinates",
                            lambda: re.search(r"acceptor(\d) coordinates", cluster.status()))[1]
        cluster.kill(f"server{number}")
        cluster.start_servers(number)
        cluster.wait_until_healthy()
        cluster.sample(2)
    cluster.backup.resume()


def groups_change(cluster):
    """The cluster is split, gets a tag rule, is merged, and is split elsewhere."""
    cluster.connect().mset({f"job{i}": i for i in range(20)})
    cluster.command("move", "8-15", "--to", "server3")
    cluster.sample(1, 3)
    cluster.command("tags", "add", "jobs", "job*")
    cluster.sample(3)
    cluster.backup.kill()
    cluster.command("move", "8-15", "--to", "server1,server2")
    cluster.backup.resume()
    cluster.sample(2)
    cluster.connect().eval("redis.call('SELECT', 3) redis.call('FLUSHDB')", 0)
    cluster.command("move", "6-15", "--to", "server2")
    cluster.sample(1, 2)


def a_key_is_changed(cluster):
    """The replays follow when the load has ended, so that the log stays short."""
    client = cluster.connect()
    client.set("orders", 1)
    client.set("orders", 1)
    client.eval("redis.call('INCR', 'ord' .. 'ers')", 1, "{orders}other")
    crossing = "redis.call('DEL', KEYS[1]) for i = 1, 40 do redis.call('GET', i) end"
    refusal, = client.pipeline(False).eval(crossing, 1, "orders").execute(False)
    assert isinstance(refusal, redis.ResponseError), refusal
    client.pipeline(False).set("other", "x" * 200_000).append("orders", "y" * 200_000).execute()
    client.pipeline().set("orders", "z" * 200_000).delete("orders").execute()
    client.pipeline().sadd("orders", 1).pexpire("orders", 100).execute()
    eventually("the key expires", lambda: not client.exists("orders"))
    client.pipeline().hset("orders", "pears", 3).pexpire("orders", 100).execute()
    eventually("the key expires", lambda: not client.exists("orders"))


def the_flush_is_found(cluster):
    """It lies between two writes of one batch, and the backup is down at its time."""
    assert all(writer.is_alive() for writer in cluster.writers), "a list has a wrong length"
    # A time may leave out the writes of its last second, unless the backup has recorded theirs.
    cluster.backup.catch_up()
    cluster.backup.kill()
    cluster.before_flush = now()
    cluster.connect().pipeline(False).set("a", 1).flushall().set("b", 1).execute()
    eventually("the writers notice it", lambda: not any(w.is_alive() for w in cluster.writers))
    cluster.backup.resume()
    cluster.backup.catch_up()
    cluster.backup.recorder.stop()
    cluster.stop()
    by_script, cluster.flush = findings(cluster.type(FIND_FLUSHES))
    assert by_script.what.startswith("database 3 flushed by EVAL"), by_script
    expect(cluster.flush.what, "all databases flushed by FLUSHALL or FLUSHDB")
    created, removed = cluster.backup.find("--key", "a")
    later, = cluster.backup.find("--key", "b")
    expect(removed, cluster.flush)
    expect((created.instance, later.instance), (removed.instance, removed.instance))


def changes_of_a_key_are_listed(cluster):
    """So are those of scripts and long commands, but not what changed nothing or was undone."""
    cluster.changes = findings(cluster.type(FIND_KEY))
    expect([re.sub("(SHA)? of script.*", "", each.what) for each in cluster.changes],
           ["created by SET", "changed by EVAL", "changed by APPEND", "removed by a transaction",
            *["created by a transaction", "removed by expiry"] * 2])
    for key in ("job1", "job2", "job3"):
        expect([each.what for each in cluster.backup.find("--key", key)],
               ["created by MSET", cluster.flush.what])
    expect([each.position for each in cluster.backup.find("--containing", "y" * 20)],
           [cluster.changes[2].position])


def moments_have_the_hashes_of_the_replicas(cluster):
    """Ten random instances are replayed from the first full backup."""
    expect((len(cluster.samples), len(cluster.backup.fulls())), (10, 1))
    for sample in cluster.samples:
        cluster.backup.expect_state(sample)


def a_time_chooses_the_moment(cluster):
    """Moments outside of the backup are refused."""
    backup = cluster.backup
    told = backup.extract("--time", cluster.before_flush)
    instance = int(re.search(r"before (\d+)\.0", told)[1])
    last_change = cluster.changes[-1]
    assert last_change.instance < instance <= cluster.flush.instance, (last_change, cluster.flush,
                                                                       told)
    expect(backup.find("--since", cluster.before_flush), [cluster.flush])
    expect(len(backup.find("--until", cluster.before_flush)), 1)
    assert "first moment that can" in backup.extract("--time", cluster.since, code=1)
    assert "last moment that can" in backup.extract("--time", now(), code=1)
    assert "no command" in backup.extract("--before", f"{cluster.flush.instance}.999", code=1)


def the_flush_is_undone(cluster):
    """The new cluster has exactly the commands that were ordered before it."""
    cluster.extract(cluster.flush.position)
    cluster.type(RESTORE)
    cluster.file = cluster.directory / "restored/cluster.toml"
    cluster.start_servers(1, 2, 3)
    cluster.wait_until_healthy()
    cluster.expect_state_before_flush(cluster.connect())


def an_expired_key_is_copied_back(cluster):
    """It has at most 100 ms to live, for as long as the moment is open."""
    cluster.extract(cluster.changes[-1].position)
    with cluster.open_moment():
        past = cluster.connect_to_moment()
        left = past.pttl("orders")
        assert 0 < left <= 100, left
        time.sleep(0.2)
        past.set("written", 1)
        expect(past.pttl("orders"), left)
        expect(past.mget(f"job{i}" for i in range(20)), [str(i) for i in range(20)])
        expect(cluster.type(COPY), "OK\n")
    expect(cluster.connect().hgetall("orders"), {"pears": "3"})


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(Cluster(sys.argv[1]), load_with_faults, groups_change, a_key_is_changed,
                     the_flush_is_found, changes_of_a_key_are_listed,
                     moments_have_the_hashes_of_the_replicas, a_time_chooses_the_moment,
                     the_flush_is_undone, an_expired_key_is_copied_back))
