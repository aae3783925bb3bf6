#!/usr/bin/python3
"""A cluster with an entity service is measured, gets more memory, and reports wrong files clearly.

usage: own_service_operations.py VERSIONED_EXCHANGE ANNULUS
"""

import os
import re
import subprocess
import sys

import redis

from harness import ROOT
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.page import Page
from harness.redis_clients import expect
from harness.waiting import eventually

ANNULUS = os.path.abspath(sys.argv[2])
BRIEF = "--rate 200 --max-rate 400 --seconds 0.5"


def call(cluster, *words, server=1):
    return cluster.connect(server).execute_command("SERVICE.CALL", "exchange", *words)


def load(cluster, command, code=0):
    done = subprocess.run(["bash", "-c", f"{command.replace('annulus', ANNULUS, 1)} {BRIEF}"],
                          cwd=cluster.directory, text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, timeout=120, check=False)
    assert done.returncode == code, done.stdout
    return done.stdout


def answered(told):
    return [int(number.replace(",", ""))
            for number in re.search(r"declined (\S+) of (\S+) commands", told).groups()]


def edit(cluster, old, new):
    assert old in cluster.file.read_text()
    cluster.file.write_text(cluster.file.read_text().replace(old, new, 1))


def restart(cluster, number):
    cluster.running.pop(f"server{number}").stop()
    cluster.start_servers(number)


def start(cluster):
    """The cluster is that of `init`."""
    cluster.init(*hosts(1, 2, 3), "--log-mb", 32, "--memory-mb", 1)
    cluster.start_servers(1, 2, 3)
    cluster.command("wait")


def the_manuals_loads_run(cluster):
    """Each answered order rests in the book once, and a wrong command ends the run."""
    page = Page(ROOT, "docs/operating/load-test.md")
    from_file, from_generator = page.commands("A service of your own")
    (cluster.directory / "orders.txt").write_text("buy ACME 1 5\n")
    (cluster.directory / "quotes.txt").write_text("quote ACME\n")
    declined, count = answered(load(cluster, from_file))
    expect((declined, call(cluster, "quote", "ACME")), (0, f"5 0 {count}"))
    told = load(cluster, from_generator.replace("./generate", "yes cancel ACME 999999"))
    declined, count = answered(told)
    assert 0.6 * count < declined < 0.95 * count, told
    for text, reason in (("buy ACME\n", "'buy ACME' failed (malformed"), ("", "has no commands")):
        (cluster.directory / "orders.txt").write_text(text)
        assert reason in load(cluster, from_file, code=1)
    assert "no service 'other'" in load(cluster, from_file.replace("exchange", "other"), code=1)
    assert "--read" in load(cluster, f"{from_file} --reads quotes.txt", code=1)
    assert "`annulus bench load" in cluster.run("bench", "load", "--help", code=1)


def is_full(cluster):
    with cluster.connect().pipeline(transaction=False) as pipeline:
        for price in range(1, 501):
            pipeline.execute_command("SERVICE.CALL", "exchange", "buy", "FULL", 1, price)
        replies = pipeline.execute(raise_on_error=False)
    return isinstance(replies[-1], redis.ResponseError) and "full" in str(replies[-1])


def memory_rises_without_a_stop(cluster):
    """The coordinator changes between servers whose files differ, and the last restart counts."""
    eventually("the service is full", lambda: is_full(cluster), seconds=120)
    edit(cluster, "memory_mb = 1", "memory_mb = 16")
    assert "is valid" in cluster.run("config", "check", cluster.file)
    for number in (1, 2, 3):
        assert is_full(cluster)
        restart(cluster, number)
        cluster.command("wait", "--timeout", 60)
        if number == 1:
            cluster.kill("server2")
            eventually("servers 1 and 3 serve", lambda: cluster.report()["serves"])
            expect(call(cluster, "quote", "NONE", server=3), "0 0 0")
            edit(cluster, "memory_mb = 16", "memory_mb = 1")
            cluster.start_servers(2)
            cluster.command("wait", "--timeout", 60)
            edit(cluster, "memory_mb = 1", "memory_mb = 16")
    eventually("the service has room", lambda: not is_full(cluster))
    for name in cluster.running:
        assert "different settings" not in cluster.log(name).read_text()


def a_file_that_would_be_ignored_is_not_valid(cluster):
    """The check compares it with the servers that run on this machine."""
    good = cluster.file.read_text()
    cluster.file.write_text(good + "[limits]\nwindow = 128\n")
    told = cluster.run("config", "check", cluster.file, code=1)
    assert "would ignore" in told and "window is 256 there, and 128 here" in told, told
    cluster.file.write_text(good)


def upgrade_names_what_is_missing(cluster):
    """All nodes support the feature level."""
    os.environ["RELEASE"] = "2"
    restart(cluster, 1)
    del os.environ["RELEASE"]
    cluster.command("wait", "--timeout", 60)
    told = cluster.command("upgrade", code=1)
    assert "do not support exchange version 2: " in told, told


def a_split_cluster_is_loaded(cluster):
    """The load finds the groups by one word of each command."""
    cluster.command("move", "8-15", "--to", "server3")
    symbols = [f"S{number}" for number in range(16)]
    (cluster.directory / "orders.txt").write_text("".join(f"buy {s} 1 5\n" for s in symbols))
    command = "annulus bench load --config cluster.toml --service exchange --writes orders.txt"
    _, count = answered(load(cluster, f"{command} --entity-word 2"))
    expect(sum(int(call(cluster, "quote", symbol).split()[-1]) for symbol in symbols), count)
    assert "--entity-word" in load(cluster, command, code=1)


if __name__ == "__main__":
    sys.exit(perform(GroupedServers(sys.argv[1]), start, the_manuals_loads_run,
                     memory_rises_without_a_stop, a_file_that_would_be_ignored_is_not_valid,
                     upgrade_names_what_is_missing, a_split_cluster_is_loaded))
