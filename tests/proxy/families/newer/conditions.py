"""Random conditional writes of strings: SET with IFEQ, DELIFEQ and MSETEX."""

from families import Command

# It tells the expiry times apart without depending on the servers' clocks.
ROUNDED_TTL = "local ttl = server.call('TTL', KEYS[1]) return ttl < 0 and ttl or #tostring(ttl)"


def value(draw):
    return "y" * 70_000 if draw.rarely(40) else draw.choice(["", "a", "a", "b"])


def options(draw):
    chosen = draw.choice([[], [], ["KEEPTTL"], ["EX", 50_000], ["PX", 500_000_000],
                          ["EXAT", 9_000_000_000], ["PXAT", 90_000_000_000_000]])
    if draw.rarely(6):
        chosen += draw.choice([["NX"], ["XX"], ["GET"], ["IFEQ"], ["IFEQ", "a"], ["EX", 0],
                               ["PX", "x"], ["EX"], ["EX", 2**63 - 1], ["PERSIST"], ["PXAT", 1]])
    return chosen


def commands(draw):
    key = draw.key("condition")
    keys = [key] + [draw.key("condition") for _ in range(draw.randrange(3))]
    pairs = [word for each in keys for word in (each, value(draw))]
    count = draw.choice([0, -1, 9, "x", 2**31, 2**63]) if draw.rarely(12) else len(keys)
    words = draw.choice([
        ["SET", key, value(draw), *draw.some("GET"), "IFEQ", value(draw), *options(draw)],
        ["DELIFEQ", key, value(draw)],
        ["MSETEX", count, *pairs, *draw.some("NX", "XX"), *options(draw)],
        ["SADD", key, "member"] if draw.rarely(4) else ["DEL", key],
    ])
    if draw.rarely(4):
        words = ["EVAL", "return server.pcall(unpack(ARGV))", 1, key, *words]
    return [Command(words), Command(["MGET", *keys]), Command(["EVAL", ROUNDED_TTL, 1, key])]
