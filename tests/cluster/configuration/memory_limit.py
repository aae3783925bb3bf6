#!/usr/bin/env python3
"""No local setting changes the result of a command or of a replay, and a full store executes each
command whole or not at all.

usage: memory_limit.py ANNULUS [SCENARIO...]

released/full_store_06c1935.tar.xz is the directory of `annulus dev --durability disk --log-mb 16
--memory-mb 1` at that release, after the commands that released_full_store() lists.
"""

import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import ROOT
from harness.dev import Dev
from harness.nodes import perform
from harness.process import workspace
from harness.redis_nodes import Client, RedisNodes
from harness.waiting import eventually

MIB = 1 << 20
RELEASED = ROOT / "tests/cluster/released/full_store_06c1935.tar.xz"


def dev(annulus, directory, memory_mb, *options):
    return Dev(annulus, "--durability", "disk", "--log-mb", "32", "--memory-mb", memory_mb,
               *options, directory=directory)


def connect(run):
    return Client(run.wait_until_ready().port, timeout=60)


def limit(client):
    return int(client("CONFIG", "GET", "maxmemory").split()[-1])


def restart_with_another_limit(annulus, directory):
    """More memory undoes no refusal, and less loses no key."""
    run = dev(annulus, directory, 2)
    client = connect(run)
    stored = client.fill()
    assert client("SET", "lock", "A" * 2000, "NX").startswith("-OOM")
    assert client("DEL", "key0", "key1", "key2") == 3
    assert client("SET", "lock", "B" * 2000, "NX") == "OK"
    run.interrupt()

    run = dev(annulus, directory, 4)
    client = connect(run)
    assert (client("DBSIZE"), client("GETRANGE", "lock", 0, 0)) == (stored - 2, "B")
    eventually("the limit follows memory_mb", lambda: limit(client) == 4 * MIB)
    stored += client.fill("more") - 2
    run.interrupt()

    run = dev(annulus, directory, 2)
    run.said("to at least 4 ")
    assert run.wait(timeout=60) == 1 and not run.is_ready(), run.output()
    run = dev(annulus, directory, 4)
    client = connect(run)
    assert (client("DBSIZE"), limit(client)) == (stored, 4 * MIB)


def limit_set_while_running(annulus, directory):
    """CONFIG SET changes the limit for good, and INFO shows how full the store is."""
    run = dev(annulus, directory, 4)
    client = connect(run)
    assert client.info("memory")["used_memory"] == "0"
    assert "4194304" in client("CONFIG", "SET", "maxmemory", "5mb")
    assert client("CONFIG", "SET", "maxmemory", "1x").startswith("-ERR")
    assert client("CONFIG", "SET", "maxmemory", "1mb") == "OK"
    stored = client.fill()
    memory = client.info("memory")
    assert MIB - 100 < int(memory["used_memory"]) <= MIB == int(memory["maxmemory"]), memory
    assert client("CONFIG", "SET", "btree-maxmemory", "40") == "OK"
    assert client("BT.INSERT", 1, "v") == 1 and client("BT.INSERT", 2, "v").startswith("-OOM")
    run.interrupt()
    client = connect(dev(annulus, directory, 4))
    assert (client("DBSIZE"), limit(client), client("BT.COUNT", 0, 9)) == (stored, MIB, 1)
    assert client("CONFIG", "SET", "maxmemory", "0") == "OK"
    assert limit(client) == 4 * MIB and client("SET", "now", "fits") == "OK"


def commands_on_a_full_store(annulus, directory):
    """Transactions are refused whole, and what frees memory or sets an expiry time works."""
    client = connect(dev(annulus, directory, 1))
    assert client("SET", "old", "twelve bytes") == "OK"
    stored = client.fill() + 1
    replies = client.pipeline([["MULTI"], ["SET", "new", "v" * 5000], ["DEL", "old"], ["EXEC"]])
    assert replies[-1].startswith("-EXECABORT") and "OOM" in replies[-1], replies
    assert client("MSET", "old", "", "new", "v" * 5000).startswith("-OOM")
    assert (client("GET", "old"), client("DBSIZE")) == ("twelve bytes", stored)
    assert client.pipeline([("EXPIRE", f"key{i}", 100) for i in range(900)]) == [1] * 900
    replies = client.pipeline([["MULTI"], ["EXPIRE", "old", 100], ["RENAME", "old", "r" * 99],
                               ["PERSIST", "key0"], ["DEL", "key1"], ["EXEC"]])
    assert replies[-1] == "*4\r\n:1\r\n+OK\r\n:1\r\n:1\r\n", replies


def writes_to_several_partitions(annulus, directory):
    """One partition is full and the other is empty: neither executes its part."""
    client = connect(dev(annulus, directory, 1, "--partitions", "2", "--replicas", "1"))
    client.fill("{full}")
    outcomes = []
    for round_ in range(400):
        keys = [f"{{full}}m{round_}", *(f"m{round_}.{i}" for i in range(8))]
        if round_ % 2:
            reply = client("MSET", *(word for key in keys for word in (key, "v" * 500)))
        else:
            sets = [("SET", key, "v" * 500) for key in keys]
            reply = client.pipeline([["MULTI"], *sets, ["EXEC"]])[-1]
        outcomes.append("OOM" in reply)
        assert client("EXISTS", *keys) == (0 if outcomes[-1] else len(keys)), reply
    assert all(outcomes[-10:])
    assert client("FLUSHALL") == "OK"
    assert client("MSET", *(word for key in keys for word in (key, "v"))) == "OK"


def bursts_across_groups(annulus, directory):
    """Writes that outrun the groups' credit wait for more, and keep their order."""
    run = dev(annulus, directory, 4, "--partitions", "2", "--replicas", "1")

    def overwrite(number):
        client = connect(run)
        keys = [f"burst{number}.{i}" for i in range(10)]
        commands, expected = [], []
        for round_, size in enumerate([2_000] * 60 + [60_000] + [2_000] * 60):
            value = f"{round_}".ljust(size, "v")
            commands += [("MSET", *(word for key in keys for word in (key, value))),
                         ("APPEND", keys[round_ % 10], "!"), ("STRLEN", keys[round_ % 10])]
            expected += ["OK", size + 1, size + 1]
        assert client.pipeline(commands) == expected

    run.wait_until_ready()
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(overwrite, range(4)))


def eval_texts_are_evicted(annulus, directory):
    """Ever new texts leave room for data, and INFO adds up those of all partitions."""
    client = connect(dev(annulus, directory, 1, "--partitions", "2", "--replicas", "1"))
    loaded = client("SCRIPT", "LOAD", "return 7")
    for first in range(0, 300, 50):
        texts = [("EVAL", f"return {i} --{'.' * 10_000}", 1, i) for i in range(first, first + 50)]
        assert client.pipeline(texts) == list(range(first, first + 50))
    info = dict(line.split(":", 1) for line in client("INFO").split("\r\n") if ":" in line)
    # Both partitions get every text, and a sixteenth of the limit holds six.
    assert (info["number_of_cached_scripts"], info["evicted_scripts"]) == ("14", "588"), info
    assert 120_000 < int(info["used_memory_scripts_eval"]) < MIB // 8, info
    assert client("EVALSHA", loaded, 0) == 7
    assert client("SET", "key", "v" * 800_000) == "OK"


def released_full_store(annulus, directory):
    """A log without a limit drops no write until its limit is confirmed, and then keeps results.

    The release was given: SET of old, one and two; Client.fill(); EXPIRE of one, and refused ones
    of two and old; a transaction of a refused SET new and DEL key0; a refused SET lock A... NX;
    DEL key1 key2; and SET lock B... NX.
    """
    subprocess.run(["tar", "-xf", RELEASED, "-C", directory], check=True)
    for _ in range(2):  # a service manager would start it again
        run = dev(annulus, directory, 1)
        run.said("`[[services]] 1 upgrade_memory_mb = N`")
        assert run.wait(timeout=60) == 1 and not run.is_ready(), run.output()
    for path in Path(directory).glob("replica*/settings"):
        path.write_text(path.read_text() + "[[services]] 1 upgrade_memory_mb = 1\n")
    for memory_mb in (1, 4):
        run = dev(annulus, directory, memory_mb)
        client = connect(run)
        assert client.pipeline([["DBSIZE"], ["TTL", "old"], ["EXISTS", "new", "key0"],
                                ["GETRANGE", "lock", 0, 0]]) == [1040, -1, 0, "B"]
        run.said("while it replayed the log of an earlier release")
        time.sleep(1.5)  # A replica at rest would write a checkpoint by now.
        run.interrupt()


def services(memory_mb):
    return f'[[services]]\nname = "kv"\nmemory_mb = {memory_mb}\n'


def rolling_change(nodes):
    """Replicas with different files agree on the smallest limit, which rises with the last."""
    for name in nodes.ports:
        nodes.configure(name, services(1 if name == "replica2" else 3))
    nodes.bootstrap()
    client = nodes.client()
    eventually("the smaller limit", lambda: limit(client) == MIB)
    stored = client.fill()
    nodes.kill("replica2")
    nodes.configure("replica2", services(2))
    nodes.start("replica2")
    eventually("the new limit", lambda: limit(client) == 2 * MIB)
    stored += client.fill("more")
    assert {client("DBSIZE") for _ in range(10)} == {stored}
    eventually("a healthy cluster", nodes.healthy)


def replica_with_too_little_memory(nodes):
    """A replica whose memory_mb is just below the data exits, and the limit stays."""
    nodes.configure_all(services(2))
    nodes.bootstrap()
    client = nodes.client()
    for i in range(120):
        assert client("SET", f"key{i}", "v" * 10_000) == "OK"
    nodes.kill("replica2")
    shutil.rmtree(nodes.directory / "replica2")
    nodes.configure("replica2", services(1))
    nodes.start("replica2")
    assert nodes.running.pop("replica2").wait(timeout=60) == 1
    nodes.said("replica2", "does not fit")
    assert limit(client) == 2 * MIB and client("SET", "more", "fits") == "OK"


def other_settings(nodes):
    """A setting that decides what a replay comes to cannot change under existing data."""
    nodes.stop()
    for name in ("acceptor1", "replica1"):
        for settings, told in (
                (services(3) + "[limits]\nsessions = 4\n", "sessions = 131072"),
                (services(3) + "[limits]\nsession_memory_mb = 2\n", "session_memory_mb = 1024"),
                (services(3) + "[limits]\nvalue_bytes = 16384\n", "value_bytes = 65536"),
                ('[[services]]\nname = "btree"\n' + services(3), "1 name = kv")):
            nodes.configure(name, settings)
            nodes.start(name)
            assert nodes.running.pop(name).wait(timeout=30) > 0
            nodes.said(name, "the data was written with", told)


def main():
    annulus = os.path.abspath(sys.argv[1])
    for scenario in (restart_with_another_limit, limit_set_while_running, commands_on_a_full_store,
                     eval_texts_are_evicted, writes_to_several_partitions, bursts_across_groups,
                     released_full_store):
        if sys.argv[2:] and scenario.__name__ not in sys.argv[2:]:
            continue
        with workspace() as directory:
            scenario(annulus, directory)
        print(f"{scenario.__name__}: {scenario.__doc__.splitlines()[0]}", flush=True)
    if sys.argv[2:] and "rolling_change" not in sys.argv[2:]:
        return 0
    perform(RedisNodes(annulus), replica_with_too_little_memory)
    return perform(RedisNodes(annulus), rolling_change, other_settings)


if __name__ == "__main__":
    sys.exit(main())
