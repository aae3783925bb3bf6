#!/usr/bin/env python3
"""With a thread for each stage, no stage takes a mutex under a steady load, checkpoints included.

The allocator's locks are counted apart: jemalloc takes one of the thread's own arena when it
refills the thread's cache.

usage: lock_free.py ANNULUS_BENCH LOCK_RECORDER
"""

import os
import re
import sys
from collections import Counter
from pathlib import Path

from harness.full_servers import SERVERS, FullServers
from harness.nodes import perform
from harness.process import Process, run
from harness.redis_clients import require_clients
from harness.telemetry import counter, snapshots
from harness.waiting import eventually

REPLICAS = ("replica1", "replica2", "replica3")
STAGE = re.compile(r"(acceptor|learner|storage|worker|proxy|transport|receiver|sender)\d*")
CHECKPOINTS = 3
SCRIPT = "return redis.call('incr', KEYS[1]) + redis.call('incr', KEYS[2])"


def starts_with_a_thread_for_each_stage(cluster):
    """Each server has two workers, two proxy threads and the further stages."""
    (cluster.directory / "switch").write_text("0")
    for server in SERVERS:
        cluster.start(server, "--bootstrap", env=os.environ | {
            "LD_PRELOAD": os.path.abspath(sys.argv[2]),
            "LOCK_RECORDER_SWITCH": str(cluster.directory / "switch"),
            "LOCK_RECORDER_LOG": str(cluster.directory / "locks")})
    cluster.wait_until_healthy()
    threads = {each.read_text().strip()
               for each in Path(f"/proc/{cluster.running['server1'].pid}/task").glob("*/comm")}
    assert {"acceptor", "transport", "learner", "storage", "worker", "worker2", "proxy",
            "proxy2"} <= threads, threads


def await_checkpoints(cluster):
    def done():
        found = snapshots(cluster.annulus, cluster.directory, *REPLICAS)
        return [counter(found[each], "checkpoint", "done", required=True) for each in REPLICAS]
    before = done()
    eventually("each replica writes checkpoints",
               lambda: all(b - a >= CHECKPOINTS for a, b in zip(before, done())), 120)


def switch(cluster, state):
    with open(cluster.directory / "switch", "r+") as file:
        file.write(state)


def record_locks(cluster, keys):
    """Returns the threads' uses of mutexes during reads, writes, scripts and timers."""
    (cluster.directory / "locks").write_text("")
    redis = ["redis-benchmark", "-p", cluster.config.redis_ports["proxy1"], "-c", 4, "-P", 8,
             "-n", 10**9, "-r", keys, "-q"]
    with Process([*redis, "set", "key:__rand_int__", "v" * 1000]), \
            Process([*redis, "get", "key:__rand_int__"]), \
            Process([*redis, "-c", 1, "-P", 1, "eval", SCRIPT, 2, "a:__rand_int__", "b"]), \
            Process([*redis, "-c", 1, "-P", 1, "service.call", "journal", "set", "2,1", "clock"]), \
            Process([cluster.annulus, "bench", "load", "--config", cluster.file, "--rate", 500,
                     "--max-rate", 500, "--seconds", 300, "--keys", 100]):
        await_checkpoints(cluster)
        switch(cluster, "1")
        await_checkpoints(cluster)
        switch(cluster, "0")
    lines = (cluster.directory / "locks").read_text().splitlines()
    return Counter(tuple(line.rsplit(" ", 2)) for line in lines)


def stages_take_no_mutex(cluster):
    """A state below `replay_mb` gets images, and one that grows beyond it gets tails."""
    for keys in (4_000, 100_000):
        uses = record_locks(cluster, keys)
        assert any(not STAGE.fullmatch(thread) for thread, _, _ in uses), "nothing was recorded"
        of_stages = {use: count for use, count in uses.items() if STAGE.fullmatch(use[0])}
        own = {use: count for use, count in of_stages.items() if "jemalloc" not in use[1]}
        print(f"{keys} keys: the stages took {sum(own.values())} mutexes, and their allocator "
              f"{sum(of_stages.values()) - sum(own.values())}")
        assert not own, "\n".join(
            f"{thread}, {count} times: {run('addr2line', '-Cfpe', path, offset).strip()}"
            for (thread, path, offset), count in own.items())


if __name__ == "__main__":
    require_clients()
    os.environ["ANNULUS_CHAOS_JOURNAL"] = "1"  # The program then has an entity service.
    servers = FullServers(sys.argv[1], host="127.0.0.{}")
    for name, keys in servers.config.nodes.items():
        if name.startswith("acceptor"):
            keys["log_mb"] = 128
        if name.startswith("replica"):
            keys["replay_mb"] = 8
    servers.config.services += [{"name": "kv"}, {"name": "journal"}]
    servers.config.process["proxy_threads"] = 2
    servers.configure_all('[cores]\nworker = "0-1"\nstorage = "auto"\ntransport = "auto"\n')
    sys.exit(perform(servers, starts_with_a_thread_for_each_stage, stages_take_no_mutex))
