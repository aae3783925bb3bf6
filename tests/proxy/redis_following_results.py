#!/usr/bin/env python3
"""Commands that may store slightly different results on the two sides do not stop a cut-over, and
the cluster ends up with the source's results. A real difference still stops it.

usage: redis_following_results.py ANNULUS
"""

import shutil
import sys
from contextlib import contextmanager

from harness.process import Process, workspace
from harness.servers import SKIPPED, Server
from redis_following import PatientClient, catch_up, follow_command, source
from redis_migration import ANNULUS, content, expect, run

AROUND = "FROMLONLAT 8.5 46.5 BYRADIUS 500 km"


@contextmanager
def following(home, *commands):
    """Yields both clients and the command of the cut-over, once the cluster has `commands`."""
    with (source("--repl-diskless-sync-delay", "0") as redis,
          Server([ANNULUS, "dev", "--replicas", "1", "--port", "{port}"]) as server,
          PatientClient(server) as annulus):
        follow = follow_command(redis, server.port, "--spool-dir", home)
        follower = Process(follow, home / "follower.log")
        follower.said("Loaded")
        # Many places share a position, and many weights are equal.
        redis.run_all([["GEOADD", "shops", 8 + i % 50 / 37, 47 - i % 50 / 53, i]
                       for i in range(400)])
        redis.run_all([["SET", f"weight:{i}", i % 3] for i in range(400)])
        redis.run_all([command.split() for command in commands])
        catch_up(redis, annulus)
        yield redis, annulus, [*follow, "--cut-over"]
        assert follower.wait(60) == 0, follower.output()
        for key in redis("KEYS", "stored:*"):
            assert content(annulus, key) == content(redis, key), key
            assert annulus("PEXPIRETIME", key) == redis("PEXPIRETIME", key), key


def distances(home):
    with following(home, f"GEOSEARCHSTORE stored:near shops {AROUND} STOREDIST",
                   "GEORADIUS shops -171 -46 30000 km STOREDIST stored:far",
                   "GEORADIUSBYMEMBER shops 7 90 mi STOREDIST stored:member",
                   "ZUNIONSTORE stored:sum 2 stored:near stored:member WEIGHTS 0.3 7",
                   "EXPIRE stored:near 9999") as (_, annulus, cut_over):
        score = annulus("ZSCORE", "stored:near", 7)
        annulus("ZINCRBY", "stored:near", 1e-5, 7)
        expect(run(*cut_over, code=1), "1 difference", "'stored:near' in database 0 has another")
        annulus("ZADD", "stored:near", score, 7)
        expect(run(*cut_over), "Copying", "The cut-over is complete")


def open_choices(home):
    with following(home, f"GEOSEARCHSTORE stored:any shops {AROUND} COUNT 20 ANY",
                   "GEORADIUS shops 8.5 46.5 500 km COUNT 21 STORE nearest",
                   "RENAME nearest stored:nearest",
                   "SORT shops BY weight:* ALPHA LIMIT 5 99 STORE stored:list") as (_, _, cut_over):
        expect(run(*cut_over), "Copying", "The cut-over is complete")


def main():
    if shutil.which("redis-server") is None:
        print("redis-server is missing: apt-get install redis-server")
        return SKIPPED
    for case in (distances, open_choices):
        with workspace() as home:
            case(home)
    return 0


if __name__ == "__main__":
    sys.exit(main())
