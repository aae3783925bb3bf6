"""Random commands for sets."""

from families import Command, shape, unordered


def random_pop(draw, key):
    """The servers pop different members, so this works on a copy, which it then removes."""
    copy = key + ":copy"
    return [Command(["SUNIONSTORE", copy, key]),
            Command(["SPOP", copy, *draw.some([draw.integer(-1, 40)])], shape),
            Command(["SCARD", copy]),
            Command(["SDIFF", copy, key]),
            Command(["DEL", copy])]


def commands(draw):
    key, member = draw.key("set"), draw.element()
    if draw.rarely(15):
        return random_pop(draw, key)
    keys = [draw.key("set") for _ in range(draw.randint(1, 3))]
    key_count = draw.integer() if draw.rarely(10) and draw.spread else len(keys)
    operation = draw.choice(["SINTER", "SUNION", "SUNION", "SDIFF"])
    scan = draw.some(["MATCH", "*1*"]) + ["COUNT", 100_000]
    return [draw.choice([
        Command(["SADD", key, *draw.elements()]),
        Command(["SADD", key, *draw.elements(20)]),
        Command([draw.choice(["SREM", "SMISMEMBER"]), key, *draw.elements()]),
        Command(["SISMEMBER", key, member]),
        Command(["SMOVE", key, keys[0], member]),
        Command(["SCARD", key]),
        Command(["SMEMBERS", key], unordered),
        Command(["SRANDMEMBER", key, *draw.some([draw.integer()])], shape),
        Command([operation, *keys], unordered),
        Command([operation + "STORE", key, *keys]),
        Command(["SINTERCARD", key_count, *keys, *draw.some(["LIMIT", draw.integer()])]),
        Command(["SSCAN", key, 0, *scan],
                lambda reply: unordered(reply[1][1]) if reply[0] == "*" else reply),
        Command(["DEL", key] if draw.rarely(10) else ["EXISTS", key]),
    ])]
