#!/usr/bin/env python3
"""The tools see all keys of a cluster from `annulus init` that is split, or split and merged.

usage: split_tools.py ANNULUS
"""

import re
import sys
import threading

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.process import Process
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.servers import redis_server
from harness.waiting import eventually

# They take more than SMALL_MB in all, and less than that in each half.
VALUES = {f"key{i}": f"{i:04}" * 1250 for i in range(1000)}
SMALL_MB = 4
LIBRARY = "#!lua name=sizes\nredis.register_function('size', function(keys) " \
          "return redis.call('STRLEN', keys[1]) end)"


class Servers(Nodes):
    def create(self, name, count, backup=None, memory_mb=64, durability="disk"):
        """Stops the present cluster, and writes the file of another."""
        self.stop()
        self.file = self.directory / name / "cluster.toml"
        self.names = [f"server{i + 1}" for i in range(count)]
        self.port = free_port()
        self.run("init", *[f"127.0.0.{i + 1}" for i in range(count)], "--dir", self.file.parent,
                 "--data-dir", "data", "--log-mb", 32, "--memory-mb", memory_mb,
                 "--port", free_port(), "--redis-port", self.port, "--sentinel-port", free_port(),
                 "--metrics-port", free_port())
        self.edit(r"\[process]", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"')
        self.edit("password_file = .*", "")
        if durability == "memory":
            self.edit("durability = .*", 'durability = "memory"')
            self.edit("(directory|log_mb) = .*", "")
        if backup:
            told = self.run("backup", "verify", self.directory / backup)
            self.edit("id = .*", re.search(r"id = 0x\w+", told)[0])

    def edit(self, line, replacement):
        self.file.write_text(re.sub(f"(?m)^{line}", replacement, self.file.read_text()))

    def tool(self, *words, code=0):
        return self.run(*words, "--config", self.file, code=code)

    def start_all(self, *words):
        for name in self.names:
            self.start(name, *words)
        self.wait_until_ready(*self.names)

    def restore(self, backup):
        for name in self.names:
            self.tool("restore", "--name", name, "--from", self.directory / backup)
        self.start_all()

    def client(self):
        return Client(self.port, timeout=60)

    def groups(self):
        return {group["partitions"]: group["servers"] for group in self.report()["groups"]}

    def expect_all_keys(self):
        client = self.client()
        expect(client("DBSIZE"), len(VALUES))
        assert client.pipeline([("GET", key) for key in VALUES]) == list(VALUES.values())
        expect({client("FCALL", "size", 1, key) for key in list(VALUES)[:20]}, {5000})


def follower_outlasts_a_split(cluster):
    """It needs no second snapshot, and the cut-over leaves no bookmark."""
    cluster.create("first", 3)
    cluster.start_all("--auto")
    with redis_server() as server:
        source, target = Client(server.port), cluster.client()
        source("CONFIG", "SET", "repl-diskless-sync-delay", 0)
        source("FUNCTION", "LOAD", LIBRARY)
        follow = ["import", "--follow", f"redis://127.0.0.1:{server.port}", "--port", cluster.port]

        def write(keys):
            for key in keys:
                source("APPEND", key, VALUES[key])
            eventually("the follower has caught up", lambda: target("EXISTS", keys[-1]) == 1)
        with Process([cluster.annulus, *follow]) as follower:
            write(list(VALUES)[:500])
            cluster.tool("cluster", "move", "8-15", "--to", "server3")
            write(list(VALUES)[500:])
            cluster.run(*follow, "--cut-over")
            expect(follower.said("has been split").count("Receiving a snapshot"), 1)
    cluster.expect_all_keys()


def export_import_and_load_reach_both_groups(cluster):
    """The load deletes its own keys afterwards."""
    cluster.run("export", cluster.directory / "all.rdb", "--port", cluster.port)
    expect(cluster.client()("FLUSHALL"), "OK")
    cluster.run("import", cluster.directory / "all.rdb", "--port", cluster.port, "--replace")
    cluster.tool("bench", "load", "--keys", 200, "--rate", 100, "--max-rate", 100, "--seconds", 1)
    cluster.expect_all_keys()


def strings(array):
    return [line for line in array.split() if line[0] not in "*$"]


def export_is_one_instant_of_both_groups(cluster):
    """A client keeps turning a long queue, and writes one number to keys of both groups at once."""
    client, done = cluster.client(), threading.Event()
    jobs = [f"{i:0100}" for i in range(8_000)]
    counters = [f"counter{i}" for i in range(20)]
    client("RPUSH", "queue", *jobs)

    def work():
        worker, turns = cluster.client(), 0
        while not done.is_set():
            turns += 1
            worker.pipeline([("LMOVE", "queue", "queue", "LEFT", "RIGHT"),
                             ("MSET", *(word for key in counters for word in (key, turns)))])

    thread = threading.Thread(target=work)
    thread.start()
    try:
        eventually("the client writes", lambda: client("EXISTS", counters[0]) == 1)
        cluster.run("export", cluster.directory / "busy.rdb", "--port", cluster.port)
    finally:
        done.set()
        thread.join()
    cluster.run("import", cluster.directory / "busy.rdb", "--port", cluster.port, "--replace")
    turns, = set(strings(client("MGET", *counters)))
    # The instant may lie between the two commands of a turn.
    firsts = (int(turns) % len(jobs), (int(turns) + 1) % len(jobs))
    assert strings(client("LRANGE", "queue", 0, -1)) in [jobs[i:] + jobs[:i] for i in firsts]
    client("DEL", "queue", *counters)
    cluster.expect_all_keys()


def scan_finds_the_keys_that_a_rule_moves(cluster):
    """They move to the first group while the scan is in the second."""
    client, seen, cursor, is_moved = cluster.client(), set(), 0, False
    while cursor != "0":
        cursor, *keys = strings(client("SCAN", cursor, "COUNT", 20))
        seen.update(keys)
        if not is_moved and len(seen) > 0.7 * len(VALUES):
            cluster.tool("cluster", "tags", "add", "nines", "key9*")
            is_moved = True
    expect(seen, set(VALUES))
    cluster.tool("cluster", "tags", "remove", "nines", "--force")


def status_and_top_show_the_groups(cluster):
    """The proxy refuses one command, and a replica another."""
    client = cluster.client()
    refused = cluster.report()["refused_at_border"] + 2
    assert "CROSSSLOT" in client("SUNION", *range(40))
    assert "CROSSSLOT" in client("EVAL", "for i = 1, 40 do redis.call('GET', i) end", 0)
    lines = ["partitions 0-7: server1 server2; kv ", "partitions 8-15: server3; kv ",
             "(2 of 64 MiB)", f"refused at a border between groups: {refused};"]
    cluster.status_says(*lines, "no replica of partitions 8-15 would remain")

    def is_on_top():
        screen = cluster.run("top", "--once", "--dir", cluster.directory)
        return all(line in screen for line in lines)
    eventually("top shows the groups", is_on_top)

    def shows_load():
        client.pipeline([("SETNX", key, "") for key in VALUES])
        return all(group["executed_per_second"] > 100 for group in cluster.report()["groups"])
    eventually("both groups report their load", shows_load)


def backup_needs_every_group(cluster):
    """The status names the group that is down."""
    expect(cluster.client()("CONFIG", "SET", "maxmemory", f"{SMALL_MB}mb"), "OK")
    cluster.tool("backup", "--to", cluster.directory / "split")
    cluster.kill("server3")
    assert "for partition 8" in cluster.tool("backup", "--to", cluster.directory / "half",
                                             "--seconds", 5, code=1)
    cluster.status_says("there is no replica for partition 8", "server3 (silent)")


def recovery_keeps_both_groups(cluster):
    """One acceptor is left, and a replica of each group."""
    cluster.stop()
    recover = ["cluster", "recover", "--name", "server1,replica3"]
    number = re.search(r"--confirm (\d+)", cluster.tool(*recover, code=3))[1]
    cluster.tool(*recover, "--confirm", number)
    cluster.edit("id = .*", f"id = {number}")
    cluster.names = ["server1", "replica3"]
    cluster.start_all()
    cluster.expect_all_keys()


def groups_that_do_not_fit_one_stay_apart(cluster):
    """Three servers are refused, and five take a half each."""
    cluster.create("small", 3, "split", SMALL_MB)
    told = cluster.tool("restore", "--name", "server1", "--from", cluster.directory / "split",
                        code=1)
    assert f"memory_mb is {SMALL_MB}" in told and "at least 4 servers" in told, told
    cluster.create("apart", 5, "split", SMALL_MB)
    cluster.restore("split")
    expect(cluster.groups(), {"0-7": cluster.names[:3], "8-15": cluster.names[3:]})
    cluster.expect_all_keys()


def two_groups_are_restored_onto_one(cluster):
    """It has the maxmemory of both together, and can be split and merged again."""
    cluster.create("joined", 3, "split")
    cluster.restore("split")
    cluster.wait_until_healthy()
    expect(cluster.groups(), {})
    cluster.expect_all_keys()
    expect(int(cluster.client().info("memory")["maxmemory"]), 2 * SMALL_MB << 20)
    expect(cluster.client()("SUNIONSTORE", "none", *range(40)), 0)
    cluster.tool("cluster", "move", "8-15", "--to", "server3")
    cluster.tool("cluster", "move", "8-15", "--to", "server1,server2")
    cluster.tool("backup", "--to", cluster.directory / "merged")


def both_backups_are_restored_in_memory(cluster):
    """One is of the merged cluster."""
    for backup in ("merged", "split"):
        cluster.create(f"{backup}-in-memory", 3, backup, durability="memory")
        cluster.start_all("--restore", cluster.directory / backup)
        cluster.expect_all_keys()


if __name__ == "__main__":
    sys.exit(perform(Servers(sys.argv[1]), follower_outlasts_a_split,
                     export_import_and_load_reach_both_groups,
                     export_is_one_instant_of_both_groups,
                     scan_finds_the_keys_that_a_rule_moves, status_and_top_show_the_groups,
                     backup_needs_every_group, recovery_keeps_both_groups,
                     groups_that_do_not_fit_one_stay_apart, two_groups_are_restored_onto_one,
                     both_backups_are_restored_in_memory))
