#!/usr/bin/env python3
"""A move warns of the keys that commands have combined, and stored scripts survive it.

usage: combined_keys.py ANNULUS
"""

import hashlib
import itertools
import re
import sys

import redis

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.waiting import eventually

SERVERS = ["server1", "server2", "server3"]
KEYS = [f"key:{n}" for n in range(24)]
LIBRARY = "#!lua name=shop\nredis.register_function('three', function() return 3 end)"


def digest(text):
    return hashlib.sha1(text.encode()).hexdigest()


def own_script(key):
    return f"return '{key}'"


def refusal(call, *words):
    try:
        call(*words)
        return ""
    except redis.ResponseError as error:
        return str(error)


def start(cluster):
    for server in SERVERS:
        cluster.start(server, "--auto")
    cluster.wait_until_ready(*SERVERS)
    cluster.redis.connection_pool.disconnect()


def move(cluster, partitions, servers):
    return cluster.run("cluster", "move", partitions, "--to", servers, "--config", cluster.file)


def all_groups_run_the_first_scripts(cluster):
    for key in KEYS:
        assert [cluster.redis.evalsha(digest(f"return {n}"), 1, key) for n in (1, 2)] == [1, 2]
        assert cluster.redis.execute_command("FCALL", "three", 1, key) == 3


def records_survive_a_crash(cluster):
    """They include reads, which no log has. A damaged file only causes a warning."""
    port = free_port()
    cluster.run("init", *["127.0.0.1"] * 3, "--dir", cluster.directory, "--data-dir", "data",
                "--log-mb", 16, "--port", free_port(), "--redis-port", port,
                "--sentinel-port", free_port(), "--metrics-port", free_port())
    cluster.file.write_text(cluster.file.read_text().replace(
        "[process]\n", f'[process]\nidle = "sleep"\nruntime = "{cluster.directory}"\n'))
    client = cluster.redis = redis.Redis(
        "127.0.0.1", port, password=(cluster.directory / "redis-password").read_text().strip(),
        decode_responses=True, socket_timeout=60)
    start(cluster)
    client.script_load("return 1")
    client.eval("return 2", 0)
    client.execute_command("FUNCTION", "LOAD", LIBRARY)
    # So many patterns take several pages.
    client.sinter(["likes:" + "".join(name) for name in itertools.permutations("vwxyz")])

    def has_read(path):
        return "likes:zyxwv" in path.read_text()
    eventually("the read is saved", lambda: {False, True} == set(
        map(has_read, cluster.directory.rglob("combined-keys"))))
    cluster.kill(*SERVERS)
    damaged = next(itertools.filterfalse(has_read, cluster.directory.rglob("combined-keys")))
    damaged.write_bytes(b"\xff" * 100)
    start(cluster)
    cluster.said(f"server{damaged.parent.name[-1]}", "combined-keys is damaged")


def move_warns(cluster):
    """A transaction counts if it follows WATCH, has a script or a dependent command, or writes
    two keys and has a command without a bound."""
    client = cluster.redis
    client.transaction(lambda pipe: (pipe.multi(), pipe.incr("order:1")), "stock:1")
    client.pipeline().incr("audit:1").eval("return 2", 1, "flow:1").execute()
    client.pipeline().incr("count:1").rpoplpush("from:1", "to:1").execute()
    client.pipeline().incr("free:1").mget("free:2", "free:3").sinter("{free}a", "{free}b").execute()
    client.pipeline().lrange("seen:1", 0, -1).delete("backlog:1").incr("taken:1").execute()
    client.info("everything")
    told = move(cluster, "8-15", "server2,server3")
    assert sorted(re.findall(r"(?m)^  (\S.*?)  +([A-Z]+) .* ago$", told)) == [
        ("audit:* flow:*", "MULTI"), ("backlog:* taken:*", "MULTI"),
        ("count:* from:* to:*", "MULTI"), ("likes:*", "SINTER"), ("order:* stock:*", "WATCH")], told
    assert "MULTI WITH LRANGE" in told, told
    assert "records reach back" in told and "gave no record" not in told, told


def refusals_name_two_keys(cluster):
    """That holds for commands, blocking commands and transactions."""
    client = cluster.redis
    far = next(key for key in KEYS if refusal(client.sinter, KEYS[0], key))
    keys = [KEYS[0], f"{{{KEYS[0]}}}near", far]
    for error in (refusal(client.sinter, keys), refusal(client.brpop, keys, 1),
                  refusal(client.msetnx, dict.fromkeys(keys, 1)),
                  refusal(client.pipeline().eval("return 2", 1, KEYS[0]).incr(far).execute)):
        assert f"the key '{KEYS[0]}' and the key '{far}' are in different groups" in error, error
        assert "cluster tags add" in error, error


def splits_copy_scripts(cluster):
    """The copies are stored. SCRIPT EXISTS asks every group."""
    all_groups_run_the_first_scripts(cluster)
    move(cluster, "12-15", "server3")
    # The first group is full meanwhile, so only the others store these scripts.
    ballast = next(key for key in KEYS if not refusal(
        cluster.redis.execute_command, "EVAL_RO", "redis.call('GET', ARGV[1])", 0, key))
    cluster.redis.set(ballast, "x" * 3_000_000)
    cluster.redis.config_set("maxmemory", 2_000_000)
    for key in KEYS:
        cluster.redis.eval(own_script(key), 1, key)
    cluster.redis.delete(ballast)
    cluster.redis.config_set("maxmemory", 0)
    cluster.kill(*SERVERS)
    start(cluster)
    all_groups_run_the_first_scripts(cluster)
    texts = ["return 1", "return 2", *map(own_script, KEYS)]
    assert cluster.redis.script_exists(*map(digest, texts)) == [True] * 2 + [False] * len(KEYS)


def merges_unite_scripts(cluster):
    """They are found at once, and the next new script removes the duplicates."""
    move(cluster, "12-15", "server2")
    move(cluster, "8-15", "server1")
    for _ in range(2):
        all_groups_run_the_first_scripts(cluster)
        assert [cluster.redis.evalsha(digest(own_script(key)), 0) for key in KEYS] == KEYS
        assert cluster.redis.eval("return redis.call('DBSIZE')", 0) == 5
    assert cluster.redis.info("memory")["number_of_cached_scripts"] == len(KEYS) + 3


if __name__ == "__main__":
    sys.exit(perform(Nodes(sys.argv[1]), records_survive_a_crash, move_warns,
                     refusals_name_two_keys, splits_copy_scripts, merges_unite_scripts))
