#!/usr/bin/env python3
"""A cluster grows from one group of replicas to three while clients write, by the command of
docs/operating/growing.md. As on servers, each acceptor but one is reached over the network only.

usage: move.py ANNULUS memory|disk
"""

import json
import shutil
import sys
import threading
import time
from pathlib import Path

import redis

from harness import ROOT
from harness.nodes import ConfiguredNodes, perform
from harness.page import LocalPage
from harness.process import run
from harness.redis_clients import UNSURE

SPLIT, MERGE = LocalPage(ROOT, "docs/operating/growing.md").commands("Moving partitions")
FOUNDERS = ["acceptor1", "acceptor2", "acceptor3", "replica1", "replica2", "proxy1"]
JOINERS = {"replica3": [2, 3], "replica4": [2, 3], "replica5": [3]}
KEYS = [f"key{i}" for i in range(2_000)]
COUNTERS = [f"count{i}" for i in range(16)]


class Growing(ConfiguredNodes):
    def __init__(self, annulus, durability):
        super().__init__(annulus, FOUNDERS, log_mb=16, durability=durability, partitions=4)
        self.disk = durability == "disk"
        self.redis = redis.Redis(port=self.port, socket_timeout=60)
        self.config.services = [{"name": "kv"},
                                {"name": "btree", "partitions_begin": [256, 512, 768]}]
        for name, partitions in JOINERS.items():
            self.config.add_node(name, partitions=partitions, joins=True)
        for name in self.ports:
            self.configure(name, process={"runtime": self.directory / f"run-{name}"})
        self.file.symlink_to(self.path("acceptor1"))
        self.least = dict.fromkeys(COUNTERS, 0)  # increments that were answered,
        self.most = dict.fromkeys(COUNTERS, 0)  # and sent

    def ask(self, *words):
        """A command that may be repeated."""
        for _ in range(20):
            try:
                return self.redis.execute_command(*words)
            except redis.ResponseError as error:
                assert UNSURE.search(str(error)), error
                time.sleep(0.5)
        raise AssertionError(f"no answer to {words[0]}")

    def type(self, command, status=0):
        return run(self.annulus, *command.split()[1:], code=status, timeout=200,
                   cwd=self.directory)

    def move(self, words, status=0):
        return self.type(f"annulus cluster move {words} --config cluster.toml", status)

    def count(self):
        pipeline = self.redis.pipeline(transaction=False)
        for key in COUNTERS:
            pipeline.incr(key)
            self.most[key] += 1
        for key, reply in zip(COUNTERS, pipeline.execute(raise_on_error=False)):
            if not UNSURE.search(str(reply)):
                assert self.least[key] < reply <= self.most[key], (key, reply)
                self.least[key] = reply
        assert self.ask("EXISTS", *KEYS[:50]) == 50
        assert self.ask("BT.COUNT", 0, 1_000) == 100

    def under_load(self, action):
        done = []
        thread = threading.Thread(target=lambda: done.append(action()))
        thread.start()
        while thread.is_alive():
            self.count()
            time.sleep(0.002)
        assert done
        self.has_all()

    def has_all(self):
        assert self.ask("DBSIZE") == len(KEYS) + len(COUNTERS)
        for first in range(0, len(KEYS), 20):
            keys = KEYS[first:first + 20]
            assert self.ask("MGET", *keys) == [value_of(key) for key in keys]
        assert self.ask("TTL", KEYS[0]) > 0
        self.count()

    def groups(self):
        return json.loads(self.status("--json"))["partitions"]


def value_of(key):
    return key.encode().ljust(4_000, b".")


def is_filled(cluster):
    """Two replicas hold all partitions; logs take less than is written."""
    cluster.bootstrap(*FOUNDERS)
    cluster.said("proxy1", "ready\n", seconds=120)
    for first in [*range(0, len(KEYS), 10)] * 3:
        cluster.ask("MSET", *(word for key in KEYS[first:first + 10]
                              for word in (key, value_of(key))))
    cluster.ask("MSET", *(word for key in COUNTERS for word in (key, 0)))
    cluster.ask("EXPIRE", KEYS[0], 10_000)
    for key in range(0, 1_000, 10):
        cluster.ask("BT.INSERT", key, "v")


def mistakes_change_nothing(cluster):
    """Each is named."""
    for words, named in {"4 --to replica3": "from 0 to 3", "2-x --to replica3": "FIRST-LAST",
                         "1-2 --to replica3": "the first or the last",
                         "0-3 --to replica3": "cluster add", "3 --to acceptor2": "an acceptor",
                         "3 --to replica9": "has no node", "3 --to replica3,replica3": "twice",
                         "3 --to replica1,replica2": "no replica would be left"}.items():
        assert named in cluster.move(words, 1), words
    assert "waiting for replica3 to start" in cluster.move("3 --to replica3 --seconds 0", 3)
    assert cluster.groups() == {"0-3": ["replica1", "replica2"]}


def other_partitions_are_refused(cluster):
    """A replica whose file divides the state otherwise would let go of the wrong keys."""
    right = cluster.path("replica3").read_text()
    cluster.path("replica3").write_text(right.replace("512, 768", "768, 1024"))
    cluster.start("replica3")
    assert cluster.running.pop("replica3").wait(timeout=60) == 1
    cluster.said("replica3", "partitions the state differently")
    cluster.path("replica3").write_text(right)


def grows(cluster):
    """Twice, and each increment meanwhile counts once."""
    for name in JOINERS:
        cluster.start(name)
    cluster.under_load(lambda: cluster.type(SPLIT))
    assert "done" in cluster.type(SPLIT), "typed again"
    assert "replica1 holds partitions 0-1" in cluster.type(
        "annulus cluster replace replica1 replica5 --config cluster.toml", 1)
    cluster.under_load(lambda: cluster.move("3 --to replica5"))
    assert cluster.groups() == {"0-1": ["replica1", "replica2"], "2": ["replica3", "replica4"],
                                "3": ["replica5"]}
    told = cluster.type("annulus cluster remove replica5 --config cluster.toml", 1)
    assert "cannot be removed" in told, told
    cluster.said("replica1", "holds partitions 0-1\n")


def scripts_change_nothing_at_a_border(cluster):
    """A script that reaches into another group is undone, and so is its transaction."""
    take = "return redis.pcall('RPUSH', ARGV[1], redis.call('LPOP', KEYS[1]))"
    errors = []
    for n in range(40):
        waiting, active, mark = f"{{{n}}}waiting", f"active:{n}", f"{{{n}}}mark"
        cluster.redis.rpush(waiting, "job")
        sender = cluster.redis.pipeline().set(mark, 1) if n % 2 else cluster.redis.pipeline(False)
        try:
            sender.eval(take, 1, waiting, active).execute()
            assert cluster.ask("LLEN", active) == 1
        except redis.ResponseError as error:
            errors.append(type(error) is redis.exceptions.ExecAbortError)
            assert f"of the key '{waiting}', and cannot reach the key '{active}'" in str(error)
            assert (cluster.ask("LLEN", waiting), cluster.ask("EXISTS", active, mark)) == (1, 0)
        cluster.ask("DEL", waiting, active, mark)
    assert len(errors) < 40 and set(errors) == {False, True}, errors


def is_restored(cluster):
    """From the directories of a majority of the acceptors, and of one replica of each group."""
    names = list(cluster.running)
    copied = ["acceptor1", "acceptor2", "replica1", "replica3", "replica5"]
    cluster.stop()
    for name in names:
        if name not in copied:
            shutil.rmtree(cluster.directory / name, ignore_errors=True)
        cluster.start(name, *(["--join"] if name == "acceptor3" else []))
    for name in names:
        cluster.said(name, "ready\n", seconds=120)
    cluster.redis.connection_pool.disconnect()
    cluster.has_all()


def comes_back(cluster):
    """With the files as they were: all nodes from their disks, or replicas from their peers."""
    names = list(cluster.running) if cluster.disk else ["replica1", "replica3", "proxy1"]
    cluster.kill(*names)
    for name in names:
        cluster.start(name)
    for name, held in (("replica1", "0-1"), ("replica3", "2")):
        cluster.said(name, "ready\n", f"holds partitions {held}\n", seconds=120)
    cluster.said("proxy1", "ready\n", seconds=120)
    cluster.kill("replica2", "replica4")
    cluster.redis.connection_pool.disconnect()
    cluster.has_all()
    cluster.kill("replica5")
    cluster.status_says("does not serve: there is no replica for partition 3")


if __name__ == "__main__":
    growing = Growing(Path(sys.argv[1]).resolve(), sys.argv[2])
    sys.exit(perform(growing, is_filled, mistakes_change_nothing, other_partitions_are_refused,
                     grows, scripts_change_nothing_at_a_border,
                     *([is_restored] if growing.disk else []), comes_back))
