#!/usr/bin/env python3
"""A cluster with the default of one partition gets four, as docs/releases.md says. Its
partitions then move apart and together again, and after each move it is restored from a backup.

usage: growth.py ANNULUS memory|disk
"""

import re
import shutil
import sys
from pathlib import Path

from harness import ROOT
from harness.nodes import perform
from harness.page import Page
from move import FOUNDERS, MERGE, SPLIT, Growing, is_filled

PAGE = Page(ROOT, "docs/releases.md")
BACKUP, REPARTITION = (command.replace("/var/backups/", "")
                       for command in PAGE.commands("Adding partitions"))
TAGS = [f"{{user{number}}}" for number in range(12)]
LIBRARY = ("#!lua name=shop\n"
           "redis.register_function('size', function(keys) return redis.call('LLEN', keys[1]) end)")
IN_DATABASE_1 = "redis.call('SELECT', 1) "  # Database 0 has the keys that move.py counts.
READ_ALL = IN_DATABASE_1 + """
    return {redis.call('GET', KEYS[1]), redis.call('PEXPIRETIME', KEYS[1]),
    redis.call('LRANGE', KEYS[2], 0, -1), redis.call('PEXPIRETIME', KEYS[2]),
    redis.call('ZRANGE', KEYS[3], 0, -1, 'WITHSCORES'), redis.call('XPENDING', KEYS[4], 'group'),
    redis.call('EXISTS', KEYS[5])}"""
WRITE_ALL = IN_DATABASE_1 + """
    redis.call('SET', KEYS[1], KEYS[1] .. string.rep('v', 90000), 'EX', 9000)
    for i = 1, 2000 do redis.call('RPUSH', KEYS[2], KEYS[2] .. string.rep('.', 200) .. i) end
    redis.call('EXPIRE', KEYS[2], 9000)
    redis.call('ZADD', KEYS[3], 1, 'a', 2, KEYS[3])
    redis.call('XADD', KEYS[4], '1-1', 'field', 'value')
    redis.call('XGROUP', 'CREATE', KEYS[4], 'group', 0)
    redis.call('XREADGROUP', 'GROUP', 'group', 'worker', 'STREAMS', KEYS[4], '>')
    redis.call('SET', KEYS[5], 'v', 'PX', 1)"""


class Restorable(Growing):
    def __init__(self, annulus, durability):
        super().__init__(annulus, durability)
        self.tagged = {}
        self.edit(r"\npartitions", r"\n# partitions")
        self.edit(r"\[process]\n", '[process]\nidle = "sleep"\n')

    def edit(self, pattern, replacement):
        for name in self.ports:
            text, count = re.subn(pattern, replacement, self.path(name).read_text())
            assert count, pattern
            self.path(name).write_text(text)

    def run_for_each_tag(self, script):
        """With several partitions, this works only if the keys of a tag are together."""
        return {tag: self.ask("EVAL", script, 5, *(f"{tag}:{kind}" for kind in
                                                   ("text", "list", "ranks", "jobs", "expired")))
                for tag in TAGS}

    def has_all(self):
        super().has_all()
        assert self.run_for_each_tag(READ_ALL) == self.tagged
        assert [self.ask("FCALL", "size", 1, tag) for tag in TAGS] == [0] * len(TAGS)
        assert self.ask("CONFIG", "GET", "script-memory-budget")[1] == b"123456789"

    def restore(self, backup, names):
        """Follows the runbook. The file has the right tables already."""
        self.edit(r"(?<=\[cluster]\n)id = \w+",
                  re.search(r"id = 0x\w+", self.type(f"annulus backup verify {backup}"))[0])
        for name in self.ports:
            shutil.rmtree(self.directory / name, ignore_errors=True)
        if self.disk:
            self.type(f"annulus restore --config cluster.toml --from {backup}")
        for name in names:
            self.start(name, *([] if self.disk or name == "proxy1" else
                               ["--restore", str(self.directory / backup)]))
        for name in names:
            self.said(name, "ready\n", seconds=120)
        self.redis.connection_pool.disconnect()
        self.has_all()

    def back_up_and_stop(self):
        self.type(BACKUP)
        self.kill(*self.running)


def has_tagged_keys(cluster):
    """With one partition, the keys of a tag lie anywhere, and a script may use any keys."""
    cluster.run_for_each_tag(WRITE_ALL)
    cluster.ask("FUNCTION", "LOAD", "REPLACE", LIBRARY)
    cluster.ask("CONFIG", "SET", "script-memory-budget", 123456789)
    cluster.tagged = cluster.run_for_each_tag(READ_ALL)
    cluster.has_all()
    assert "Adding partitions" in cluster.move("1 --to replica3", 1)


def gets_partitions(cluster):
    """Mistakes are named on the way."""
    cluster.back_up_and_stop()
    assert "set partitions in [cluster]" in cluster.type(REPARTITION, 1)
    cluster.edit("# partitions", "partitions")
    if cluster.disk:
        assert "backup repartition" in cluster.type(
            "annulus restore --config cluster.toml --from annulus", 1)
    cluster.type(REPARTITION)
    assert "holds a backup already" in cluster.type(REPARTITION, 1)
    assert "divided already" in cluster.type(
        "annulus backup repartition annulus-divided --config cluster.toml --to other", 1)
    shutil.rmtree(cluster.directory / "annulus")
    cluster.restore("annulus-divided", FOUNDERS)
    assert cluster.groups() == {"0-3": ["replica1", "replica2"]}


def is_restored_after_a_split(cluster):
    """The founders' tables still claim all partitions, and `backup verify` says what to write."""
    for name in ("replica3", "replica4"):
        cluster.start(name)
    cluster.under_load(lambda: cluster.type(SPLIT))
    cluster.back_up_and_stop()
    told = cluster.type("annulus backup verify annulus")
    first, second = re.findall(r"partitions = \[.*?]", told)
    cluster.edit(r'(name = "replica[12]"\n)', rf"\1{first}\n")
    cluster.edit(re.escape(f"{second}\njoins = true"), second)
    cluster.restore("annulus", [*FOUNDERS, "replica3", "replica4"])
    assert cluster.groups() == {"0-1": ["replica1", "replica2"], "2-3": ["replica3", "replica4"]}


def is_restored_after_a_merge(cluster):
    """The restored cluster can be split again."""
    shutil.rmtree(cluster.directory / "annulus")
    cluster.under_load(lambda: cluster.type(MERGE))
    cluster.back_up_and_stop()
    cluster.edit(r"partitions = \[0, 1]\n", "")
    cluster.edit(r"(partitions = \[2, 3]\n)", r"\1joins = true\n")
    cluster.restore("annulus", FOUNDERS)
    cluster.start("replica5")
    cluster.under_load(lambda: cluster.move("3 --to replica5"))
    assert cluster.groups() == {"0-2": ["replica1", "replica2"], "3": ["replica5"]}


if __name__ == "__main__":
    sys.exit(perform(Restorable(Path(sys.argv[1]).resolve(), sys.argv[2]), is_filled,
                     has_tagged_keys, gets_partitions, is_restored_after_a_split,
                     is_restored_after_a_merge))
