"""Random commands for lists."""

from families import Command


def blocking(draw, key, other, ends):
    """A blocking command that cannot wait: it follows a push, or it is in a transaction."""
    timeout = draw.choice(["-1", "x", ""]) if draw.rarely() else draw.choice([0, "0.5"])
    command = Command(draw.choice([
        [draw.choice(["BLPOP", "BRPOP"]), other, key, timeout],
        ["BLMOVE", key, other, *ends, timeout],
        ["BRPOPLPUSH", key, other, timeout],
        ["BLMPOP", timeout, 2, other, key, ends[0], *draw.some(["COUNT", draw.integer()])],
    ]))
    if draw.rarely(2):
        return [Command(["MULTI"]), command, Command(["EXEC"])]
    return [Command(["RPUSH", key, draw.element()]), command]


def commands(draw):
    key, other, element = draw.key("list"), draw.key("list"), draw.element()
    ends = ["UP" if draw.rarely(40) else draw.choice(["LEFT", "right"]) for _ in range(2)]
    if draw.rarely(8):
        return blocking(draw, key, other, ends)
    # Redis 7.0 overflows when it negates the lowest integer as a rank.
    rank = draw.choice([-3, -2, -1, 0, 1, 2, 3, "x", 2**63 - 1])
    search = draw.some(["RANK", rank], ["COUNT", draw.integer(-1, 4)], ["MAXLEN", draw.integer()])
    return [Command(draw.choice([
        ["LPUSH", key, *draw.elements(8)],
        ["RPUSH", key, *draw.elements(8)],
        [draw.choice(["LPUSHX", "RPUSHX"]), key, *draw.elements()],
        [draw.choice(["LPOP", "RPOP"]), key, *draw.some([draw.integer()])],
        ["LMPOP", draw.integer() if draw.rarely(10) and draw.spread else 2, key, other, ends[0],
         *draw.some(["COUNT", draw.integer()])],
        ["LMOVE", key, other, *ends],
        ["RPOPLPUSH", key, other],
        ["LLEN", key],
        ["LINDEX", key, draw.integer(-30, 30)],
        ["LSET", key, draw.integer(-30, 30), element],
        ["LINSERT", key, draw.choice(["BEFORE", "after", "AFTER", "AT"]), element, draw.element()],
        ["LRANGE", key, draw.integer(), draw.integer()],
        ["LRANGE", key, 0, -1],
        ["LTRIM", key, *([draw.integer(), draw.integer()] if draw.rarely(8) else [1, -2])],
        ["LREM", key, draw.integer(-3, 3), element],
        ["LPOS", key, element, *search],
        ["DEL", key] if draw.rarely(10) else ["EXISTS", key],
    ]))]
