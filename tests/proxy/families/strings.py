"""Random commands for strings."""

from families import Command


def value(draw):
    return draw.choice([draw.element(), draw.integer(), "1.5", "abcabdca"[:draw.randrange(9)]])


def commands(draw):
    key, other = draw.key("string"), draw.key("string")
    pairs = [word for _ in range(draw.randint(1, 3)) for word in (draw.key("string"), value(draw))]
    lifetime = draw.choice([["EX", 100_000], ["PXAT", 4_000_000_000_000], "KEEPTTL"])
    lcs = draw.some("LEN", "IDX", "WITHMATCHLEN", ["MINMATCHLEN", draw.integer(0, 3)])
    if draw.rarely(10):
        texts = ["".join(draw.choices("abc", k=draw.randrange(30))) for _ in range(2)]
        return [Command(["MSET", key, texts[0], other, texts[1]]),
                Command(["LCS", key, other, *lcs])]
    return [draw.choice([
        Command(["SET", key, value(draw), *draw.some("NX", "XX", "GET", lifetime)]),
        Command([draw.choice(["SETNX", "GETSET", "APPEND"]), key, value(draw)]),
        Command([draw.choice(["GET", "GETDEL", "STRLEN", "INCR", "DECR"]), key]),
        Command(["GETEX", key, *draw.some("PERSIST", ["EX", 100_000])]),
        Command([draw.choice(["INCRBY", "DECRBY"]), key, draw.integer()]),
        Command(["INCRBYFLOAT", key, draw.choice(["0.1", "-2.5e3", "1e30", "inf", "x", "0x10"])]),
        Command([draw.choice(["GETRANGE", "SUBSTR"]), key, draw.integer(), draw.integer()]),
        Command(["SETRANGE", key, draw.randint(-1, 12), value(draw)]),
        Command([draw.choice(["MSET", "MSETNX"]), *pairs[:-1 if draw.rarely() else None]]),
        Command(["MGET", *pairs[::2]]),
    ])]
