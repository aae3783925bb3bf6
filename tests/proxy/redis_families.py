#!/usr/bin/env python3
"""Sends the same random commands to Debian's redis-server and to Annulus, in RESP2 and in RESP3,
and compares the replies. Each module in families/ makes up the commands of one family: its
`commands(draw)` returns a list of Command. The families run alone, and then all on the same keys.
With --valkey, the modules in families/newer/ are compared with Valkey instead.

Usage: redis_families.py [--valkey] [--only FAMILY,...] [--commands N] [--seed N] -- COMMAND...
       COMMAND starts Annulus, and {port} in it is replaced.
"""

import argparse
import importlib
import sys
from pathlib import Path

from families import Draw, parse_reply
from harness.servers import Connection, Server, encode, proxy_server, redis_server, valkey_server

PIPELINE = 50


def all_families(package="families"):
    paths = sorted(Path(__file__).parent.joinpath(*package.split(".")).glob("[a-z]*.py"))
    return {path.stem: importlib.import_module(f"{package}.{path.stem}") for path in paths}


def send(connection, commands):
    connection.send(b"".join(encode(*command.words) for command in commands))


def receive(connection, commands):
    return [parse_reply(connection.reply()) for _ in commands]


def first_difference(commands, from_redis, from_annulus):
    """Describes the first command whose replies differ. Returns None if there is none."""
    for command, wanted, got in zip(commands, from_redis, from_annulus):
        if command.comparable(wanted) != command.comparable(got) or not command.is_right(got):
            return (f"{command.words!r:.600}\n"
                    f"  redis-server: {wanted!r:.600}\n  Annulus:      {got!r:.600}")
    return None


def compare(servers: list[Server], families, protocol, draw, count):
    """Returns a description of the first difference, or None."""
    with Connection(servers[0].port) as redis, Connection(servers[1].port) as annulus:
        for connection in (redis, annulus):
            connection.call("HELLO", protocol)
            connection.call("FLUSHALL")
        for done in range(0, count, PIPELINE):
            commands = []
            while len(commands) < PIPELINE:
                commands += draw.choice(families).commands(draw)
            for connection in (redis, annulus):
                send(connection, commands)
            difference = first_difference(commands, receive(redis, commands),
                                          receive(annulus, commands))
            if difference:
                return f"after about {done} commands: {difference}"
    return None


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--valkey", action="store_true")
    parser.add_argument("--only")
    parser.add_argument("--commands", type=int, default=3_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    known = all_families("families.newer" if options.valkey else "families")
    names = options.only.split(",") if options.only else list(known)
    runs = [[name] for name in names] + ([names] if len(names) > 1 else [])
    failed = False
    reference = valkey_server() if options.valkey else redis_server()
    with reference as redis, proxy_server(options.command) as annulus:
        for run in runs:
            for protocol in (2, 3):
                draw = Draw(options.seed + protocol)
                draw.spread = "--partitions" not in options.command
                difference = compare([redis, annulus], [known[name] for name in run], protocol,
                                     draw, options.commands * len(run))
                print(f"{' '.join(run)}, RESP{protocol}: {difference or 'equal'}", flush=True)
                failed |= difference is not None
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
