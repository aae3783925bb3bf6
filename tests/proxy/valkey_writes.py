#!/usr/bin/env python3
"""Compares the events and the permissions of conditional writes with Valkey's, and follows a Valkey
that gets the commands which Redis 7.0 lacks.

usage: valkey_writes.py ANNULUS
"""

import os

from families import Draw
from harness.process import workspace
from harness.servers import Server, valkey_program
from redis_families import all_families, receive, send
from redis_following import PatientClient
from redis_migration import ANNULUS
from redis_notifications import events_so_far, listen
from redis_sources import cut_over, following, source
from three_proxies import Client

WRITES = """MSETEX 2 a 1 b 2 EX 999, MSETEX 2 a 1 c 3 NX, MSETEX 1 a 2 KEEPTTL XX, SET a 3 IFEQ 1,
    SET a 3 IFEQ 2 PX 999000, SET a 4 IFEQ 3 GET, SET c 1 IFEQ 1, DELIFEQ a 3, DELIFEQ a 4"""


def observe_writes(port):
    with Client(port) as writer, listen(port) as subscriber:
        writer.ok("CONFIG", "SET", "notify-keyspace-events", "KEAn")
        writer.ok("ACL", "SETUSER", "blind", "+@string", "%W~[ab]")
        return [(words, writer(*words), events_so_far(writer, subscriber),
                 writer("ACL", "DRYRUN", "blind", *words) == "OK")
                for words in map(str.split, WRITES.split(","))]


def main():
    program, draw = valkey_program(), Draw(1)
    with (workspace() as directory, source(program) as valkey,
          Server([str(ANNULUS), "dev", "--port", "{port}"]) as server,
          PatientClient(server) as annulus):
        os.chdir(directory)
        for wanted, got in zip(observe_writes(valkey.port), observe_writes(server.port)):
            assert wanted == got, (wanted, got)
        for family in all_families("families.newer").values():
            with following(valkey, annulus):
                # Each round has its own keys, so that later writes do not hide a difference.
                for number in range(50):
                    draw.spread, draw.tags = False, [f"{number}:"]
                    commands = [each for _ in range(30) for each in family.commands(draw)]
                    send(valkey, commands)
                    receive(valkey, commands)
                cut_over(valkey, annulus)


if __name__ == "__main__":
    main()
