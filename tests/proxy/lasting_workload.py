"""What redis_restarts.py sends to both servers: the random commands of all families, and beside
them large collections, stored scripts and waiting clients, which have to outlast every failure."""

import re
from contextlib import ExitStack, contextmanager

from families import Command, Draw
from harness.servers import Connection
from harness.waiting import eventually
from redis_families import PIPELINE, all_families
from server_pair import ServerPair

OWN_DATABASE = 3  # The families neither use nor flush it.
TAGS_PER_PARTITION = 2
LARGE_ELEMENTS = 1_500
LARGE_BYTES_MIN = 100_000  # A collection is a tree from 2 KiB on.
KINDS = ("hash", "list", "set", "zset", "stream")


def tags_by_partition(port):
    """Hash tags for each of two partitions. Keys with different tags may have different workers."""
    tags = [[], []]
    with Connection(port, timeout=180) as connection:
        for tag in (f"{{{number}}}" for number in range(64)):
            reply = connection.call("RENAME", "{0}", tag)
            assert reply.startswith((b"-CROSSSLOT", b"-ERR no such key")), reply
            tags[reply.startswith(b"-CROSSSLOT")].append(tag)
    assert all(len(each) >= TAGS_PER_PARTITION for each in tags), tags
    return [each[:TAGS_PER_PARTITION] for each in tags]


def large_element(number):
    return f"{number}:".ljust(40 + number * 7 % 160, ".")


def addition(kind, key, numbers):
    """The commands that add numbered elements to a collection."""
    elements = [large_element(number) for number in numbers]
    pairs = [word for pair in zip(numbers, elements) for word in pair]
    return {"hash": [["HSET", key, *pairs]], "list": [["RPUSH", key, *elements]],
            "set": [["SADD", key, *elements]], "zset": [["ZADD", key, *pairs]],
            "stream": [["XADD", key, "0-*", "f", element] for element in elements]}[kind]


def large_changes(draw, tag):
    """Each change leaves a large collection about as large as it was."""
    kind, first = draw.choice(KINDS), draw.randrange(LARGE_ELEMENTS)
    key, numbers = f"{tag}large:{kind}", range(first, first + draw.randint(1, 40))
    others = [(number + 500) % LARGE_ELEMENTS for number in numbers]
    removal = {
        "hash": [["HDEL", key, *others]],
        "list": [["LPOP", key, len(numbers)], ["LSET", key, first, draw.element()]],
        "set": [["SREM", key, *map(large_element, others)]],
        "zset": [["ZREMRANGEBYSCORE", key, others[0], others[-1]]],
        "stream": [["XREADGROUP", "GROUP", "g", "ann", "COUNT", 30, "STREAMS", key, ">"],
                   ["XACK", key, "g", *(f"0-{number}" for number in numbers)],
                   ["XDEL", key, *(f"0-{number}" for number in others)]],
    }[kind]
    changes = addition(kind, key, numbers) + removal
    if draw.rarely(6):
        elsewhere = f"{draw.tags[-1]}moved"
        changes += [["RENAME", key, elsewhere], ["RENAME", elsewhere, key]]
    if draw.rarely(4):  # The random commands of its family go on with the copy.
        changes.append(["COPY", key, f"{draw.tag()}{kind}{draw.randrange(4)}", "DB", 0, "REPLACE"])
    return [Command(words) for words in (["SELECT", OWN_DATABASE], *changes, ["SELECT", 0])]


def waits(tags, script):
    """Pairs of the commands that wait, in that order, and the commands that then serve them all."""
    a, b = (tag + "wait:" for tag in tags)
    return [
        ([["BLPOP", a + "none", b + "jobs", 0], ["BRPOP", b + "jobs", 0]],
         [["RPUSH", b + "jobs", "first", "second"]]),
        ([["BLMOVE", a + "from", b + "to", "LEFT", "RIGHT", 0]],
         [["EVALSHA", script, 1, a + "from"]]),
        ([["BLMPOP", 0, 2, a + "many", b + "many", "RIGHT", "COUNT", 5]],
         [["MULTI"], ["LPUSH", b + "many", 1], ["LPUSH", b + "many", 2], ["EXEC"]]),
        ([["BZPOPMIN", a + "scores", 0], ["BZMPOP", 0, 1, a + "scores", "MAX"]],
         [["ZADD", b + "new", 1, "low", 2, "high"], ["RENAME", b + "new", a + "scores"]]),
        ([["XREAD", "BLOCK", 0, "STREAMS", a + "log", "$"],
          ["XREADGROUP", "GROUP", "g", "bob", "BLOCK", 0, "STREAMS", a + "log", ">"]],
         [["XADD", a + "log", "1-*", "f", "v"]]),
    ]


def blocked_clients(connection):
    return int(re.search(rb"blocked_clients:(\d+)", connection.call("INFO", "clients"))[1])


class LastingWorkload:
    def __init__(self, ports, seed):
        self.ports, self.families = ports, list(all_families().values())
        self.partitions = tags_by_partition(ports[1])
        self.draw = Draw(seed)
        self.draw.spread = False
        self.scripts, self.rounds = [], 0

    @contextmanager
    def own_database(self):
        with ServerPair(self.ports) as pair:
            pair.succeed(["SELECT", OWN_DATABASE])
            yield pair

    def create(self):
        with self.own_database() as pair:
            for tag, *_ in self.partitions:
                for kind in KINDS:
                    pair.succeed(*addition(kind, f"{tag}large:{kind}", range(LARGE_ELEMENTS)))
                pair.succeed(["XGROUP", "CREATE", f"{tag}large:stream", "g", 0],
                             ["XGROUP", "CREATE", f"{tag}wait:log", "g", 0, "MKSTREAM"])

    def check_large_collections(self):
        with self.own_database() as pair:
            for key in (f"{tag}large:{kind}" for tag, *_ in self.partitions for kind in KINDS):
                size = pair.connections[1].call("MEMORY", "USAGE", key)
                assert size[:1] == b":" and int(size[1:]) > LARGE_BYTES_MIN, (key, size)

    def load_script(self):
        """Its text is never sent again."""
        text = f"return redis.call('RPUSH', KEYS[1], 'script {len(self.scripts)}')"
        with ServerPair(self.ports) as pair:
            self.scripts.append(pair.succeed(["SCRIPT", "LOAD", text])[0][1])

    def call_scripts(self):
        with self.own_database() as pair:
            pair.succeed(*(["EVALSHA", script, 1, f"{tag}calls"]
                           for script in self.scripts for tag, *_ in self.partitions))

    def write_filler(self):
        """Writes 1 MiB to each partition, because checkpoints follow the volume of commands."""
        with self.own_database() as pair:
            pair.succeed(*(["SET", f"{tag}filler", self.draw.randbytes(32_768)]
                           for tag, *_ in self.partitions for _ in range(32)))

    def pipeline(self):
        commands, draw = [], self.draw
        while len(commands) < PIPELINE:
            draw.tags = draw.choice(self.partitions)
            group = (large_changes(draw, draw.tags[0]) if draw.rarely(40)
                     else draw.choice(self.families).commands(draw))
            if not (self.scripts and group[0].words == ["SCRIPT", "FLUSH"]):
                commands += group
        return commands

    def run_round(self, count, halfway=lambda: None):
        """Rounds take turns in RESP2 and RESP3. `halfway` is called with commands in flight."""
        self.rounds += 1
        pipelines = count // PIPELINE
        with ServerPair(self.ports) as pair:
            for connection in pair.connections:
                connection.call("HELLO", 2 + self.rounds % 2)
            for number in range(pipelines):
                commands = self.pipeline()
                pair.send(commands)
                if number == pipelines // 2:
                    halfway()
                pair.receive(commands)

    def run_through_outages(self, kill, start):
        """All replicas are killed and started twice: with a pipeline in flight, and with one that
        is sent while they are down. Only reads of the first one may be lost."""
        with ServerPair(self.ports) as pair:
            in_flight = self.pipeline()
            pair.send(in_flight)
            kill()
            start()
            pair.receive_but_lost_reads(in_flight)
            waiting = self.pipeline()
            kill()
            pair.send(waiting)
            start()
            pair.receive(waiting)

    @contextmanager
    def waiting_clients(self):
        """They wait on both servers while the block runs. Another connection then serves them."""
        with ExitStack() as stack:
            server = stack.enter_context(self.own_database())

            def wait_until_blocked(count):
                eventually(f"{count} clients are blocked", lambda: all(
                    blocked_clients(each) == count for each in server.connections))

            cases = [case for tags in self.partitions for case in waits(tags, self.scripts[0])]
            waiters = []
            for words in (words for waiting, _ in cases for words in waiting):
                waiters.append(stack.enter_context(self.own_database()))
                waiters[-1].send([Command(words)])
                wait_until_blocked(len(waiters))
            yield
            wait_until_blocked(len(waiters))
            for waiting, serving in cases:
                server.succeed(*serving)
                for words in waiting:
                    (kind, content), = waiters.pop(0).receive([Command(words)])
                    assert kind in "*$" and content != b"-1", (words, content)
