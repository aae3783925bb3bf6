"""Random commands for sorted sets."""

from families import Command, shape, unordered_pairs


def score(draw):
    if draw.rarely(12):
        return draw.choice(["inf", "-inf", "1e300", "-1e-300", "0.1", "1700000000000", "0x10"])
    return draw.choice([draw.randint(-3, 6), draw.randint(-40, 40) / 8])


def scored_members(draw, same_score=None):
    words = [word for member in draw.elements()
             for word in (score(draw) if same_score is None else same_score, member)]
    if draw.rarely():
        words += draw.choice([["nan", "a"], ["1e999", "a"], ["", "a"], ["1"]])
    return words


def score_range(draw):
    return [draw.choice(["", "(", "x", " 1", "1e999", "nan"]) if draw.rarely()
            else f"{draw.choice(['', '('])}{score(draw)}" for _ in range(2)]


def member_range(draw):
    return [draw.choice(["-", "+", "[", "+a", "a", ""]) if draw.rarely(4)
            else draw.choice("([") + draw.element() for _ in range(2)]


def without_minus_zero(reply):
    """Redis keeps the sign of a zero only in some of its encodings."""
    kind, content = reply
    if isinstance(content, list):
        return kind, [without_minus_zero(element) for element in content]
    return kind, b"0" if content == b"-0" else content


def scanned(reply):
    """Redis prints scores in ZSCAN with a number of digits that depends on its encoding."""
    if reply[0] != "*":
        return reply
    words = [content for _, content in reply[1][1][1]]
    words[1::2] = map(float, words[1::2])
    return unordered_pairs(("*", words))


def of_members(draw, key):
    return [
        Command(["ZADD", key, *scored_members(draw)]),
        Command(["ZADD", key, *scored_members(draw)]),
        Command(["ZADD", key, *draw.some("NX", "XX", "GT", "LT", "CH", "INCR"),
                 *scored_members(draw)[:draw.choice([2, None])]]),
        Command(["ZINCRBY", key, score(draw), draw.element()]),
        Command([draw.choice(["ZREM", "ZMSCORE"]), key, *draw.elements()]),
        Command([draw.choice(["ZSCORE", "ZRANK", "ZREVRANK"]), key, draw.element()]),
        Command(["ZCARD", key]),
        Command(["ZRANDMEMBER", key], shape),
        Command(["ZRANDMEMBER", key, draw.randint(-5, 12), *draw.some("WITHSCORES")], shape),
        Command(["ZSCAN", key, 0, *draw.some(["MATCH", "*1*"]), "COUNT", 100_000], scanned),
    ]


def of_ranges(draw, key):
    ranks = [draw.integer(), draw.integer()]
    limit = ["LIMIT", draw.integer(-1, 4), draw.integer(-1, 4)]
    options = draw.some("WITHSCORES", limit)
    by = draw.choice([ranks, [*score_range(draw), "BYSCORE"]])
    # Ranges of members are defined only if all scores are equal.
    same = f"{key}:same"
    return [
        Command(["ZRANGE", key, *by, *draw.some("REV"), *options]),
        Command(["ZRANGE", key, 0, -1, "WITHSCORES"]),
        Command(["ZRANGESTORE", draw.key("zset"), key, *by, *draw.some("REV", limit)]),
        Command(["ZREVRANGE", key, *ranks, *options]),
        Command([draw.choice(["ZRANGEBYSCORE", "ZREVRANGEBYSCORE"]), key, *score_range(draw),
                 *options]),
        Command([draw.choice(["ZCOUNT", "ZCOUNT", "ZREMRANGEBYSCORE"]), key, *score_range(draw)]),
        Command(["ZREMRANGEBYRANK", key, *ranks]),
        Command(["ZADD", same, *scored_members(draw, 3)]),
        Command([draw.choice(["ZRANGEBYLEX", "ZREVRANGEBYLEX"]), same, *member_range(draw),
                 *options]),
        Command([draw.choice(["ZLEXCOUNT", "ZREMRANGEBYLEX"]), same, *member_range(draw)]),
    ]


def of_several_keys(draw):
    keys = [draw.key("zset") for _ in range(draw.randint(1, 3))]
    # With a wrong count, options are taken for keys, and those have no hash tag.
    counted = [draw.integer() if draw.rarely() and draw.spread else len(keys), *keys]
    weights = ["WEIGHTS", *(draw.choice([1, 2, 0.1, -3, 0, "inf"]) for _ in keys)]
    options = draw.some(weights, ["AGGREGATE", draw.choice(["SUM", "MIN", "MAX", "NOPE"])])
    name = draw.choice(["ZUNION", "ZUNION", "ZINTER", "ZDIFF"])
    return [
        Command([name, *counted, *options, *draw.some("WITHSCORES")]),
        Command([name + "STORE", draw.key("zset"), *counted, *options]),
        Command(["ZINTERCARD", *counted, *draw.some(["LIMIT", draw.integer()])]),
        Command(["ZMPOP", *counted, draw.choice(["MIN", "MAX"]),
                 *draw.some(["COUNT", draw.integer()])]),
    ]


def commands(draw):
    key = draw.key("zset")
    if draw.rarely(20):
        # The member that is added first keeps the pop from waiting.
        timeout = draw.choice([0, 0.5, 1, -1, "x"])
        chosen = [Command(["ZADD", key, 1, "a"]), draw.choice([
            Command([draw.choice(["BZPOPMIN", "BZPOPMAX"]), draw.key("zset"), key, timeout]),
            Command(["BZMPOP", timeout, 1, key, "MAX", *draw.some(["COUNT", draw.integer()])]),
        ])]
    else:
        chosen = [draw.choice([
            *of_members(draw, key), *of_ranges(draw, key), *of_several_keys(draw),
            Command([draw.choice(["ZPOPMIN", "ZPOPMAX"]), key, *draw.some([draw.integer()])]),
        ])]
    return [Command(command.words, lambda reply, inner=command.comparable:
                    inner(without_minus_zero(reply))) for command in chosen]
