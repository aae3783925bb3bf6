"""Random commands for keys of all types, in several databases."""

from families import Command, shape, unordered

TYPES = ["string", "list", "set", "zset", "hash", "stream"]


def scanned(reply):
    return unordered(reply[1][1]) if reply[0] == "*" else reply


def visit_other_database(draw, key):
    """It returns to database 0, so that the other families go on with their keys."""
    select = Command(["SELECT", draw.integer(0, 2)])
    write = Command(["APPEND", key, "x"])
    inside = [select, write]
    if draw.rarely(3):
        inside = [Command(["MULTI"]), write, select, write, Command(["EXEC"])]
    if draw.rarely(10):
        inside.append(Command(["FLUSHDB"]))
    return [*inside, Command(["KEYS", "*"], unordered), Command(["TYPE", key]),
            Command(["DBSIZE"]), Command(["SELECT", 0])]


def commands(draw):
    key, other = ("" if draw.spread and draw.rarely() else draw.key("key") for _ in range(2))
    database = draw.integer(0, 2)
    if draw.rarely(8):
        return visit_other_database(draw, key)
    if draw.spread and draw.rarely(60):
        return [Command(["SWAPDB", draw.integer(0, 2), database])]
    scan = draw.some(["MATCH", "*1"], ["TYPE", draw.choice(TYPES)]) + ["COUNT", 100_000]
    expires_at = 4_000_000_000 + draw.randrange(3)
    return [draw.choice([
        Command(["SET", key, draw.element()]),
        Command([draw.choice(["RPUSH", "SADD"]), key, *draw.elements()]),
        Command(["LRANGE", key, 0, -1]),
        Command(["SMEMBERS", key], unordered),
        Command([draw.choice(["TYPE", "GET", "PERSIST", "PEXPIRETIME"]), key],
                lambda reply: reply if reply[0] != ":" or len(reply[1]) < 3 else "a time"),
        Command([draw.choice(["DEL", "UNLINK", "EXISTS", "TOUCH"]), key, other]),
        Command([draw.choice(["RENAME", "RENAMENX"]), key, other]),
        Command(["COPY", key, other, *draw.some("REPLACE", ["DB", database])]),
        Command(["MOVE", key, database]),
        Command(["EXPIREAT", key, expires_at, *draw.some("NX", "XX", "GT", "LT")]),
        Command(["SCAN", 0, *scan], scanned),
        Command(["RANDOMKEY"], shape),
        Command(["OBJECT", draw.choice(["ENCODING", "FREQ"]), key], shape),
        Command(["COMMAND", "GETKEYS", draw.choice(["MSET", "COPY", "MOVE", "PING"]), key, other]),
    ])]
