"""Random commands for streams. Ids are explicit and times are masked, because the clocks of the two
servers differ."""

from families import Command

MASKED = {b"radix-tree-keys", b"radix-tree-nodes", b"seen-time", b"idle"}
# Redis 7.0 miscounts these, so it only decides whether they are null. has_true_lags() and
# redis_stream_lag.py check the numbers.
MASKED |= {b"entries-read", b"lag"}
HIGHEST = 2**64 - 1


def masked_info(reply, name=None):
    """A reply of XINFO. In a pending entry, the time comes before the delivery count."""
    kind, content = reply
    if name in MASKED:
        return kind
    if not isinstance(content, list) or name in (b"entries", b"first-entry", b"last-entry"):
        return reply
    if name == b"pending":
        return kind, [entry[:-2] + entry[-1:] for _, entry in content]

    names = [None] + [text if isinstance(text, bytes) and at % 2 == 0 else None
                      for at, (_, text) in enumerate(content)]
    return kind, [masked_info(element, before) for element, before in zip(content, names)]


def properties(reply):
    """The names and values in a reply of XINFO."""
    return {name: value for (_, name), value in zip(reply[1][::2], reply[1][1::2])}


def parse_id(reply):
    return [int(part) for part in reply[1].split(b"-")]


def has_true_lags(reply):
    """Checks the lags in a reply of XINFO STREAM FULL, as far as its list of entries reaches."""
    stream = properties(reply) if isinstance(reply[1], list) else {}
    if b"entries" not in stream:
        return True
    length = int(stream[b"length"][1])
    listed = [parse_id(entry[0]) for _, entry in stream[b"entries"][1]]
    for group in map(properties, stream[b"groups"][1]):
        kind, lag = group[b"lag"]
        passed = sum(each <= parse_id(group[b"last-delivered-id"]) for each in listed)
        is_countable = passed < len(listed) or len(listed) == length
        if kind == ":" and is_countable and int(lag) != length - passed:
            return False
    return True


def masked_pending(reply):
    kind, content = reply
    if not isinstance(content, list):
        return reply
    return kind, [entry[:2] + entry[3:] for _, entry in content]


def advance(draw, step=0):
    """The milliseconds of the latest id. They rise, so that most entries are accepted."""
    draw.stream_ms = getattr(draw, "stream_ms", 1) + step
    return draw.stream_ms


def some_id(draw, *special):
    if draw.rarely():
        return draw.choice(["x", "", "1-", "-1", "1-2-3", "1-*", "+01-01", "(", "$", ">", "-", "+",
                            0, HIGHEST + 1])
    if special and draw.rarely(2):
        return draw.choice(special)
    ms = max(0, advance(draw) - draw.randrange(draw.choice([6, 40])))
    return draw.choice([ms, f"{ms}-0", f"{ms}-1"])


def read_id(draw, *special):
    """Redis 7.0 does not read from "+"."""
    chosen = some_id(draw, *special)
    return "-" if chosen == "+" else chosen


def some_ids(draw):
    return [some_id(draw) for _ in range(draw.randint(1, 8))]


def bound(draw, end):
    return ("(" if draw.rarely(6) else "") + str(some_id(draw, end))


def trimming(draw):
    threshold = draw.choice([["MAXLEN", draw.integer(-1, 60)], ["MINID", some_id(draw)]])
    return [threshold[0], *draw.some("="), threshold[1], *(["LIMIT", 5] if draw.rarely() else [])]


def additions(draw, key):
    options = draw.some("NOMKSTREAM", trimming(draw)) if draw.rarely(4) else []
    ms = advance(draw, 1)
    for _ in range(draw.randint(1, 3)):
        names = draw.choice([["a"], ["a", "b"], draw.elements()])
        fields = [word for name in names for word in (name, draw.element())]
        yield Command(["XADD", key, *options, some_id(draw) if draw.rarely() else f"{ms}-*",
                       *fields[:-1 if draw.rarely() else None]])


def approximate_trimming(draw):
    """The blocks are the same as Redis's while entries are small and none is deleted singly."""
    key = "{tag}stream-blocks"
    added = [Command(["XADD", key, f"{advance(draw)}-*", "f", "v"]) for _ in range(40)]
    threshold = draw.choice([["MAXLEN", "~", draw.randrange(400)], ["MINID", "~", some_id(draw)],
                             ["MAXLEN", draw.randrange(400)]])
    return added + [Command(["XTRIM", key, *threshold, *draw.some(["LIMIT", draw.randrange(250)])])]


def entry_commands(draw, key, keys):
    count = draw.some(["COUNT", draw.integer()])
    counters = draw.some(["ENTRIESADDED", draw.integer(-1, 90)], ["MAXDELETEDID", some_id(draw)])
    return [
        Command(["XLEN", key]),
        Command(["XRANGE", key, bound(draw, "-"), bound(draw, "+"), *count]),
        Command(["XREVRANGE", key, bound(draw, "+"), bound(draw, "-"), *count]),
        Command(["XDEL", key, *some_ids(draw)]),
        Command(["XTRIM", key, *trimming(draw)]),
        Command(["XSETID", key, some_id(draw), *counters]),
        Command(["XREAD", *count, *(draw.some("NOACK", ["BLOCK", -1]) if draw.rarely(8) else []),
                 "STREAMS", *keys, *(read_id(draw, "$") for _ in keys)]),
        Command(["XINFO", "STREAM", key, *draw.some("FULL", ["FULL", *count])], masked_info,
                has_true_lags),
        Command(["DEL", key] if draw.rarely(10) else ["EXISTS", key]),
    ]


def group_commands(draw, key, keys):
    group, consumer = draw.choice(["g", "g", "g", ""]), draw.choice(["ann", "bob", "", "c" * 3_000])
    count = draw.some(["COUNT", draw.integer()])
    entries_read = draw.some(["ENTRIESREAD", draw.integer()])
    idle = draw.choice([0, 0, 0, -1, 10**9, "x"])
    claiming = draw.some("FORCE", "JUSTID", ["RETRYCOUNT", draw.integer()], ["IDLE", 5],
                         ["LASTID", some_id(draw)])
    read = ["XREADGROUP", "GROUP", group, consumer, *count, *draw.some("NOACK"), "STREAMS", *keys]
    return [
        Command(["XGROUP", "CREATE", key, group, some_id(draw, "$", 0), *draw.some("MKSTREAM"),
                 *entries_read]),
        Command(["XGROUP", "SETID", key, group, some_id(draw, "$", "-"), *entries_read]),
        Command(["XGROUP", "DESTROY", key, group] if draw.rarely(5) else
                ["XGROUP", draw.choice(["CREATECONSUMER", "DELCONSUMER"]), key, group, consumer]),
        Command([*read, *(">" for _ in keys)]),
        Command([*read, *(read_id(draw, ">", 0) for _ in keys)]),
        Command(["XACK", key, group, *some_ids(draw)]),
        Command(["XPENDING", key, group]),
        Command(["XPENDING", key, group, *draw.some(["IDLE", idle]), bound(draw, "-"),
                 bound(draw, "+"), draw.integer(), *draw.some(consumer)], masked_pending),
        Command(["XCLAIM", key, group, consumer, idle, *some_ids(draw), *claiming]),
        Command(["XAUTOCLAIM", key, group, consumer, idle, bound(draw, "-"), *count,
                 *draw.some("JUSTID")]),
        Command(["XINFO", "GROUPS", key], masked_info),
        Command(["XINFO", "CONSUMERS", key, group], masked_info),
    ]


def commands(draw):
    key = draw.key("stream")
    if draw.rarely(100):
        return approximate_trimming(draw)
    if draw.rarely(5):
        return list(additions(draw, key))
    keys = sorted({key, draw.key("stream")}) if draw.rarely(3) else [key]
    return [draw.choice(entry_commands(draw, key, keys) + group_commands(draw, key, keys))]
