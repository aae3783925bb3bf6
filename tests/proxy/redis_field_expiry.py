#!/usr/bin/env python3
"""Expiring fields of hashes on the reference cluster: reads, events, sweeping and a restart from
checkpoints, and moving them from and to other servers.

usage: redis_field_expiry.py ANNULUS [SERVER...]
       Each SERVER is Redis 7.4 or later, or Valkey 9 or later; by default, Valkey.
"""

import os
import re
import sys
import time
from pathlib import Path

from families import Draw
from families.newer import field_expiry
from harness.dev import Dev
from harness.process import run, workspace
from harness.servers import encode, valkey_program
from harness.telemetry import gauge, snapshots, states_agree
from harness.waiting import eventually
from redis_following import PatientClient, catch_up, follow_command, info
from redis_migration import ANNULUS, expect
from redis_sources import cut_over, following, source

REPLICAS = ("replica1", "replica2", "replica3")
FAR_MS = 4_000_000_000_000


def start_cluster(directory):
    return Dev(ANNULUS, "--processes", "--transport", "memif", "--durability", "disk", "--replicas",
               3, "--secret", directory=directory).wait_until_ready()


def now_ms(client):
    seconds, microseconds = map(int, client("TIME"))
    return seconds * 1_000 + microseconds // 1_000


def add_fields(client, key, names, time_ms, value="v"):
    client.run_all([["HSET", key, *(word for name in names for word in (name, value))],
                    ["HPEXPIREAT", key, time_ms, "FIELDS", len(names), *names]])


def fill(client):
    """The large hash takes several pieces."""
    for key, size in (("small", 3), ("large", 600)):
        client("HSET", key, "kept", "v")
        add_fields(client, key, range(size), FAR_MS + 7, "v" * size * 2)
        add_fields(client, key, ["early"], FAR_MS)


def hashes(client):
    found = {}
    for key in client("KEYS", "*"):
        if client("TYPE", key) == b"hash":
            names = sorted(client("HKEYS", key))
            found[key] = (names, client("HMGET", key, *names),
                          client("HPEXPIRETIME", key, "FIELDS", len(names), *names))
    return found


def reads_and_events(annulus):
    for read, wanted in ((["HLEN", "h"], b"1"), (["HEXISTS", "h", "f"], b"0")):
        annulus.run_all([["HSET", "h", "kept", "v"],
                         ["HSETEX", "h", "PX", 30, "FIELDS", 1, "f", 1]])
        time.sleep(0.04)
        assert annulus(*read) == wanted, read
    annulus.run_all([["DEL", "h"], ["CONFIG", "SET", "notify-keyspace-events", "Khg"]])
    with PatientClient(annulus) as subscriber:
        subscriber("SUBSCRIBE", "__keyspace@0__:h")
        for command, events in (("HSETEX h EX 900 FIELDS 4 a 1 b 2 c 3 d 4", "hset hexpire"),
                                ("HPERSIST h FIELDS 1 a", "hpersist"),
                                ("HGETDEL h FIELDS 1 a", "hdel"),
                                ("HEXPIRE h 0 FIELDS 1 b", "hdel"),
                                ("HGETEX h PX 50 FIELDS 1 c", "hexpire hexpired"),
                                ("HPEXPIRE h 50 FIELDS 1 d", "hexpire hexpired del")):
            annulus(*command.split())
            assert " ".join(subscriber.read()[2].decode() for _ in events.split()) == events
    annulus("CONFIG", "SET", "notify-keyspace-events", "")


def files_and_payloads(program, annulus):
    with source(program) as other:
        is_valkey = "valkey_version" in info(other, "server")
        fill(other)
        wanted = hashes(other)
        other.run_all([["MIGRATE", "127.0.0.1", annulus.port, key, 0, 60_000, "COPY"]
                       for key in wanted])
        assert hashes(annulus) == wanted
        if not is_valkey:
            other.run_all([["RESTORE", key, 0, annulus("DUMP", key), "REPLACE"] for key in wanted])
            assert hashes(other) == wanted
        for key in ("small", "gone"):
            add_fields(other, key, ["brief"], now_ms(other) + 200)
        other("SAVE")
        time.sleep(0.3)
        file = Path(other("CONFIG", "GET", "dir")[1].decode(), "dump.rdb")
        expect(run(ANNULUS, "import", file, "--replace", "--port", annulus.port), "Imported 2 keys")
        assert hashes(annulus) == wanted
    expect(run(ANNULUS, "export", "redis.rdb", "--port", annulus.port), "needs Redis 7.4")
    run(ANNULUS, "import", "redis.rdb", "--replace", "--port", annulus.port)
    run(ANNULUS, "export", "out.rdb", "--port", annulus.port, *["--valkey"] * is_valkey)
    with source(program, "--dir", Path.cwd(), "--dbfilename", "out.rdb") as other:
        assert hashes(other) == wanted


def follow_random_commands(program, annulus):
    draw = Draw(1)
    with source(program) as other:
        fill(other)
        with following(other, annulus):
            commands = [each for _ in range(1_000) for each in field_expiry.commands(draw)]
            other.send(b"".join(encode(*each.words) for each in commands))
            for _ in commands:
                other.read()
            other.run_all([["RESTORE", "restored", 0, other("DUMP", "large")]])
            add_fields(other, "counters", ["f"], FAR_MS, 1)
            cut_over(other, annulus)
        assert hashes(annulus) == hashes(other)
        with following(other, annulus):
            other("HINCRBYFLOAT", "counters", "f", 1.5)
            annulus("HPEXPIREAT", "small", FAR_MS + 1, "FIELDS", 1, "early")
            annulus("HDEL", "large", "early")
            expect(cut_over(other, annulus, code=1), "or expiry time", "lacks a field")
            fill(other)
            catch_up(other, annulus)
            run(*follow_command(other, annulus.port, "--cut-over", "--skip-comparison"))
        assert hashes(annulus) == hashes(other)


def follow_writes_to_expired_fields(program, annulus):
    """The source has not yet deleted these fields, so the cluster still holds them."""
    writes = ["HSET f 2", "HSETNX f 2", "HINCRBY f 2", "HINCRBYFLOAT f 2", "HPERSIST FIELDS 2 f g",
              "HEXPIRE 900 FIELDS 2 f g", "HGETEX PERSIST FIELDS 2 f g", "HGETDEL FIELDS 2 f g",
              "HSETEX KEEPTTL FIELDS 1 f 2", "HSETEX FNX FIELDS 1 f 2"]
    with source(program, "--enable-debug-command", "local") as other, following(other, annulus):
        other("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        for write in writes:
            add_fields(other, write, ["g"], FAR_MS)
            add_fields(other, write, ["f"], now_ms(other) + 50, 1)
        time.sleep(0.1)
        for write in writes:
            name, *words = write.split()
            other(name, write, *words)
        other("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        eventually("the source has deleted them", lambda: all(
            int(other("HLEN", key)) == len(other("HKEYS", key)) for key in writes))
        cut_over(other, annulus)
        assert hashes(annulus) == hashes(other)


def cut_over_while_fields_expire(program, annulus):
    with source(program) as other, following(other, annulus):
        start = now_ms(other)
        for step in range(500):
            for key in ("sessions", f"single{step}"):
                add_fields(other, key, [step], start + 20 * step)
        cut_over(other, annulus)


def restart(dev):
    """Only what the replicas have loaded tells them that a hash has fields to sweep."""
    def checkpointed(name):
        report = run(ANNULUS, "inspect", "checkpoint", dev.directory / name, "--json", code=None)
        return max(map(int, re.findall(r'"instance": (\d+)', report)), default=0)

    # The checkpoints have to be written before the fields expire.
    dev.kill_all()
    file = dev.directory / "cluster.toml"
    file.write_text(re.sub(r'name = "replica\d"\n', r"\g<0>replay_mb = 1\n", file.read_text()))
    dev = start_cluster(dev.directory)
    with PatientClient(dev) as annulus:
        annulus("FLUSHALL")
        fill(annulus)
        wanted, memory = hashes(annulus), info(annulus, "memory")["used_memory"]
        end_ms = now_ms(annulus) + 8_000
        for key in (*wanted, "gone"):
            add_fields(annulus, key, range(1_000, 1_500), end_ms)
        executed = max(gauge(each, "worker", "executed_instance")
                       for each in snapshots(ANNULUS, dev.directory, *REPLICAS).values())
        eventually("all replicas have a checkpoint",
                   lambda: annulus("SET", "filler", "x" * 900_000)
                   and all(checkpointed(name) >= executed for name in REPLICAS))
        annulus("DEL", "filler")
        print(f"the crash comes {end_ms - now_ms(annulus)} ms before the fields expire")
    dev.kill_all()
    with PatientClient(start_cluster(dev.directory)) as annulus:
        eventually("the memory is free",
                   lambda: info(annulus, "memory").get("used_memory") == memory)
        assert hashes(annulus) == wanted
    eventually("the replicas agree", lambda: states_agree(ANNULUS, dev.directory, REPLICAS))


def main():
    programs = [os.path.abspath(path) for path in sys.argv[2:] or [valkey_program()]]
    with workspace() as directory:
        os.chdir(directory)
        dev = start_cluster(directory / "cluster")
        with PatientClient(dev) as annulus:
            reads_and_events(annulus)
            for program in programs:
                for scenario in (files_and_payloads, follow_random_commands,
                                 follow_writes_to_expired_fields, cut_over_while_fields_expire):
                    annulus("FLUSHALL")
                    scenario(program, annulus)
                    print(f"{program}: {scenario.__name__}", flush=True)
        restart(dev)


if __name__ == "__main__":
    main()
