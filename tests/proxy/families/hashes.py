"""Random commands for hashes."""

from families import Command, shape, unordered, unordered_pairs


def commands(draw):
    key, field = draw.key("hash"), draw.element()
    pairs = [word for name in draw.elements() for word in (name, draw.element())]
    scan = draw.some(["MATCH", "*1*"]) + ["COUNT", 100_000]
    return [draw.choice([
        Command(["HSET", key, *pairs]),
        Command(["HMSET", key, *pairs[:-1 if draw.rarely() else None]]),
        Command(["HSETNX", key, field, draw.element()]),
        Command([draw.choice(["HGET", "HSTRLEN", "HEXISTS"]), key, field]),
        Command([draw.choice(["HMGET", "HDEL"]), key, *draw.elements()]),
        Command(["HLEN", key]),
        Command([draw.choice(["HKEYS", "HVALS"]), key], unordered),
        Command(["HGETALL", key], unordered_pairs),
        Command(["HINCRBY", key, field, draw.integer()]),
        Command(["HINCRBYFLOAT", key, field, draw.choice(["0.1", "-2.5e3", "inf", "x", " 1"])]),
        Command(["HRANDFIELD", key], shape),
        Command(["HRANDFIELD", key, draw.integer(), *draw.some("WITHVALUES")], shape),
        Command(["HSCAN", key, 0, *scan],
                lambda reply: unordered_pairs(reply[1][1]) if reply[0] == "*" else reply),
        Command(["DEL", key] if draw.rarely(10) else ["EXISTS", key]),
    ])]
