#!/usr/bin/env python3
"""Sends random transactions of all command families to a nearly full store. Each must take effect
as a whole or not at all, and its reply must say which. Those that were executed also go to Debian's
redis-server, which has no limit and must then have the same replies and the same keys.

usage: redis_atomicity.py ANNULUS [--groups N] [--transactions N] [--seed N]
"""

import argparse
from collections import Counter
from itertools import count

from families import Command, Draw, parse_reply, shape, unordered, unordered_pairs
from harness.servers import Connection, Server, encode, redis_server
from redis_families import all_families, first_difference

DATABASES = range(3)  # The families use these.
BALLAST_DATABASE = 9
TRANSACTIONS_PER_FLUSH = 40
CHANNEL = "transactions"
REASONS = {"memory": b"OOM", "budget": b"exceeded its budget", "border": b"CROSSSLOT"}
READS = {b"string": (["GET"], lambda reply: reply), b"set": (["SMEMBERS"], unordered),
         b"list": (["LRANGE", 0, -1], lambda reply: reply), b"hash": (["HGETALL"], unordered_pairs),
         b"zset": (["ZRANGE", 0, -1, "WITHSCORES"], lambda reply: reply),
         b"stream": (["XRANGE", "-", "+"], lambda reply: reply)}


def pipeline(connection, commands):
    connection.send(b"".join(encode(*words) for words in commands))
    return [parse_reply(connection.reply()) for _ in commands]


def content(connection):
    """Returns each key's value and whether it expires, by database and name."""
    found = {}
    for database in DATABASES:
        _, (_, names) = pipeline(connection, [["SELECT", database], ["KEYS", "*"]])
        keys = [name for _, name in names]
        reads = [READS[kind] for _, kind in pipeline(connection, [["TYPE", key] for key in keys])]
        values = pipeline(connection, [[words[0], key, *words[1:]]
                                       for key, (words, _) in zip(keys, reads)])
        times = pipeline(connection, [["TTL", key] for key in keys])
        for key, (_, comparable), value, (_, time) in zip(keys, reads, values, times):
            # The two servers encode the same HyperLogLog differently.
            if value[0] == "$" and value[1].startswith(b"HYLL"):
                value = connection.call("PFCOUNT", key)
            found[database, key] = comparable(value), time != b"-1"
    connection.call("SELECT", 0)
    return found


class Ballast:
    """Keys in a database of their own, which take nearly all the memory that is left."""

    def __init__(self, port):
        self.connection = Connection(port)
        self.connection.call("SELECT", BALLAST_DATABASE)
        self.numbers = count()
        self.keys = []

    def leave_little_room(self, draw):
        for size in (20_000, 300):
            while self.add(size):
                pass
        removed = min(draw.choice([0, 1, 2, 4, 12, 40]), len(self.keys))
        pipeline(self.connection, [["DEL", self.keys.pop()] for _ in range(removed)])

    def add(self, size):
        """Returns whether any group had room."""
        keys = [f"ballast{next(self.numbers)}" for _ in range(8)]
        replies = pipeline(self.connection, [["SETRANGE", key, size, "x"] for key in keys])
        assert all(kind == ":" or text.startswith(b"OOM") for kind, text in replies), replies
        stored = [key for key, (kind, _) in zip(keys, replies) if kind == ":"]
        self.keys += stored
        return bool(stored)


def demanding_commands(draw):
    """The families rarely need much memory that their arguments do not show, or a whole budget."""
    key, other = draw.key("large"), draw.key("large")
    size = draw.choice([100, 3_000, 30_000])
    members = [f"{draw.randrange(1_000)}:{'m' * 100}" for _ in range(draw.randint(1, 20))]
    call = draw.choice(["call", "pcall"])
    return [Command(draw.choice([
        ["SADD", key, *members],
        ["SUNIONSTORE", key, key, other],
        ["COPY", key, other, "REPLACE"],
        ["DEL", key],
        ["EVAL", f"redis.{call}('SET', KEYS[1], ('x'):rep({size})) return 1", 1, key + ":text"],
        ["EVAL", f"redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[2], ('x'):rep({size}))", 2,
         key, key + ":text"],
        ["EVAL", "for i = 1, 70000 do end", 1, key],
        ["FLUSHDB"] if draw.rarely(3) else ["EXISTS", key],
    ]))]


def draw_transaction(draw, generators, number):
    commands = []
    for _ in range(draw.randint(1, 5)):
        draw.tags = [f"{{tag{draw.randrange(4)}}}"]
        commands += (demanding_commands if draw.rarely(3) else draw.choice(generators))(draw)
    commands = [each for each in commands if each.words[0] not in ("MULTI", "EXEC")]
    if draw.rarely(3):
        message = Command(["PUBLISH", CHANNEL, number], lambda reply: shape(reply)[0])
        commands.insert(draw.randint(0, len(commands)), message)
    return commands


def execute(connection, commands):
    return pipeline(connection, [["MULTI"], *(each.words for each in commands), ["EXEC"]])[-1]


def judge(commands, redis, annulus):
    """Returns "executed", or why the transaction was refused."""
    kind, reply = execute(annulus, commands)
    if kind == "*":
        _, wanted = execute(redis, commands)
        assert len(wanted) == len(reply) == len(commands), (wanted, reply)
        difference = first_difference(commands, wanted, reply)
        assert difference is None, difference
        outcome = "executed"
    else:
        assert kind == "-" and reply.startswith((b"EXECABORT", b"OOM", b"CROSSSLOT")), reply
        outcome = next((name for name, text in REASONS.items() if text in reply), "invalid")
    wanted, got = content(redis), content(annulus)
    differing = [key for key in wanted.keys() | got.keys() if wanted.get(key) != got.get(key)]
    assert not differing, f"the keys {differing} are wrong after the reply {reply!r:.600}"
    return outcome


def messages_until(subscriber, last):
    messages = []
    while (message := parse_reply(subscriber.reply())[1][2][1]) != last:
        messages.append(int(message))
    return messages


def run(options, redis, annulus, port):
    draw = Draw(options.seed)
    draw.spread = options.groups == 1
    generators = [family.commands for family in all_families().values()]
    assert annulus.call("SCRIPT", "BUDGET", "INSTRUCTIONS", 100_000) == b"+OK\r\n"
    subscriber = Connection(port)
    subscriber.call("SUBSCRIBE", CHANNEL)
    ballast = Ballast(port)
    outcomes, published = Counter(), []
    for number in range(options.transactions):
        if number % TRANSACTIONS_PER_FLUSH == 0:
            for connection in (redis, annulus):
                pipeline(connection, [words for database in reversed(DATABASES)
                                      for words in (["SELECT", database], ["FLUSHDB"])])
        ballast.leave_little_room(draw)
        commands = draw_transaction(draw, generators, number)
        try:
            outcome = judge(commands, redis, annulus)
        except AssertionError:
            print(f"seed {options.seed}, transaction {number}:",
                  *(f"{each.words!r:.200}" for each in commands), sep="\n  ")
            raise
        outcomes[outcome] += 1
        if outcome == "executed" and any(each.words[0] == "PUBLISH" for each in commands):
            published.append(number)
    annulus.call("PUBLISH", CHANNEL, "end")
    assert messages_until(subscriber, b"end") == published
    print(dict(outcomes))
    assert min(outcomes["executed"], outcomes["memory"]) >= options.transactions // 10
    assert options.groups > 1 or outcomes["border"] == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus")
    parser.add_argument("--groups", type=int, default=1)
    parser.add_argument("--transactions", type=int, default=1_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    command = [options.annulus, "dev", "--port", "{port}", "--memory-mb", "2"]
    command += ["--partitions", str(options.groups)] if options.groups > 1 else []
    with redis_server() as reference, Server(command) as server:
        with Connection(reference.port) as redis, Connection(server.port) as annulus:
            run(options, redis, annulus, server.port)


if __name__ == "__main__":
    main()
