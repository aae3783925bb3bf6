#!/usr/bin/env python3
"""Checks `lag` and `entries-read` of a consumer group after each step of random histories. Debian's
redis-server decides whether they are null. A model decides the numbers, because Redis miscounts
them once unread entries are removed or a command has set a counter.

Usage: redis_stream_lag.py COMMAND...
       COMMAND starts Annulus, and {port} in it is replaced.
"""

import sys

from families import Command, Draw
from families.streams import masked_info, properties
from harness.servers import proxy_server, redis_server
from redis_families import compare

COMMANDS = 8_000
STEPS_PER_HISTORY = 25


class Model:
    """A stream `s` with a group `g`. Each step changes the model and yields its commands."""

    def __init__(self, draw):
        self.draw, self.ids = draw, []
        self.last_id = self.entries_added = self.last_delivered = 0
        self.entries_read = None

    def undelivered(self):
        return [each for each in self.ids if each > self.last_delivered]

    def recent_id(self):
        return self.draw.randint(max(0, self.last_id - 8), self.last_id + 1)

    def add(self):
        for _ in range(self.draw.randint(1, 4)):
            self.last_id += 1
            self.entries_added += 1
            self.ids.append(self.last_id)
            yield ["XADD", "s", self.last_id, "f", "v"]

    def read(self):
        count = self.draw.randint(1, 5)
        if delivered := self.undelivered()[:count]:
            self.last_delivered = delivered[-1]
            self.entries_read = self.entries_added - len(self.undelivered())
        yield ["XREADGROUP", "GROUP", "g", "c", "COUNT", count, "NOACK", "STREAMS", "s", ">"]

    def trim(self):
        length = self.draw.randint(0, 6)
        self.ids = self.ids[max(0, len(self.ids) - length):]
        yield ["XTRIM", "s", "MAXLEN", length]

    def delete(self):
        deleted = self.recent_id()
        self.ids = [each for each in self.ids if each != deleted]
        yield ["XDEL", "s", deleted]

    def move_group(self):
        self.last_delivered = self.recent_id()
        self.entries_read = self.draw.choice([None, self.draw.randint(0, self.entries_added + 3)])
        counter = [] if self.entries_read is None else ["ENTRIESREAD", self.entries_read]
        yield ["XGROUP", "SETID", "s", "g", self.last_delivered, *counter]

    def claim(self):
        claimed = self.recent_id()
        self.last_delivered = max(self.last_delivered, claimed)
        yield ["XCLAIM", "s", "g", "c", 0, "0-1", "LASTID", claimed]

    def set_counters(self):
        deleted = ["MAXDELETEDID", self.recent_id()] if self.draw.rarely(2) else []
        self.last_id += 1
        self.entries_added += self.draw.randint(0, 3)
        yield ["XSETID", "s", self.last_id, "ENTRIESADDED", self.entries_added, *deleted]

    def inspection(self):
        wanted = {b"lag": len(self.undelivered()), b"entries-read": self.entries_read}
        is_full = self.draw.rarely(4)

        def is_right(reply):
            _, (group,) = properties(reply)[b"groups"] if is_full else reply
            return all(kind != ":" or int(number) == wanted[name]
                       for name, (kind, number) in properties(group).items() if name in wanted)

        words = ["XINFO", "STREAM", "s", "FULL"] if is_full else ["XINFO", "GROUPS", "s"]
        return Command(words, masked_info, is_right)


def commands(draw):
    """Returns one history. Half of them have only what producers and consumers do."""
    model = Model(draw)
    steps = 4 * [model.add, model.read] + [model.trim, model.delete]
    if draw.rarely(2):
        steps += [model.move_group, model.move_group, model.claim, model.set_counters]
    history = [Command(["DEL", "s"]), Command(["XGROUP", "CREATE", "s", "g", 0, "MKSTREAM"])]
    for _ in range(STEPS_PER_HISTORY):
        history += map(Command, draw.choice(steps)())
        history.append(model.inspection())
    return history


def main():
    with redis_server() as redis, proxy_server(sys.argv[1:]) as annulus:
        for protocol in (2, 3):
            difference = compare([redis, annulus], [sys.modules[__name__]], protocol,
                                 Draw(protocol), COMMANDS)
            assert difference is None, f"RESP{protocol}, {difference}"


if __name__ == "__main__":
    main()
