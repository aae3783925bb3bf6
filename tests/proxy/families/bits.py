"""Random commands that treat strings as bits."""

from families import Command


def field_operation(draw):
    kind = draw.choice("iu") + str(draw.choice([1, 5, 8, 13, 32, 62]))
    if draw.rarely(8):
        kind = draw.choice(["i64", "u63", "u64", "i0", "x8"])
    place = [kind, draw.choice(["", "#"]) + str(draw.randint(-1 if draw.rarely() else 0, 20))]
    number = draw.choice([draw.randint(-300, 300), draw.randint(-2**61, 2**61)])
    return draw.choice([["GET", *place], ["SET", *place, number], ["INCRBY", *place, number],
                        ["OVERFLOW", draw.choice(["WRAP", "SAT", "FAIL"])]])


def commands(draw):
    key = draw.key("bits")
    sources = [draw.key("bits") for _ in range(draw.randint(1, 3))]
    span = [draw.randint(-20, 40), draw.randint(-20, 40), draw.choice(["BIT", "BYTE"])]
    fields = [word for _ in range(draw.randrange(5)) for word in field_operation(draw)]
    offset = draw.choice([-1, "x", 2**32, 500_000]) if draw.rarely(50) else draw.randrange(100)
    return [draw.choice([
        Command(["SET", key, draw.choice([b"", b"\xff\xff", b"\0\0\x10", draw.randbytes(9)])]),
        Command(["SETBIT", key, offset, draw.integer(0, 1)]),
        Command(["GETBIT", key, offset]),
        Command(["BITCOUNT", key, *span[:draw.choice([0, 2, 3])]]),
        Command(["BITPOS", key, draw.integer(0, 1), *span[:draw.randrange(4)]]),
        Command(["BITOP", draw.choice(["AND", "OR", "XOR", "NOT", "NOPE"]), key, *sources]),
        Command([draw.choice(["BITFIELD", "BITFIELD", "BITFIELD_RO"]), key, *fields]),
        Command(["GET", key] if not draw.rarely(5) else ["DEL", key]),
    ])]
