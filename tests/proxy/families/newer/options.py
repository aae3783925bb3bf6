"""Random commands with the options for collections that Redis 7.0 lacks, and blocking commands in
scripts."""

from families import Command, unordered


def scanned(reply):
    return unordered(reply[1][1]) if reply[0] == "*" else reply


def commands(draw):
    fields, scores, stream, queue = map(draw.key, ("fields", "scores", "entries", "queue"))
    element = draw.choice(["", "a", "b", "c"])
    scan = draw.some("NOVALUES", "NOSCORES", ["MATCH", draw.choice(["", "[ab]"])])
    blocking = draw.choice([["BLPOP", queue], ["BRPOP", queue], ["BRPOPLPUSH", queue, queue],
                            ["BLMOVE", queue, queue, "LEFT", "RIGHT"], ["BZPOPMIN", scores],
                            ["BZPOPMAX", scores], ["WAIT", 1]])
    return [draw.choice([
        Command(["HSET", fields, element, "value"]),
        Command(["ZADD", scores, draw.choice(["-0", 0, 1.5, -2, "inf"]), element]),
        Command(["ZUNIONSTORE", scores, 1, scores, "WEIGHTS", -1]),
        Command(["RPUSH", queue, element]),
        Command(["XADD", stream, "1-*", "field", element]),
        Command(["XTRIM", stream, "MAXLEN", draw.randrange(4)]),
        Command(["HSCAN", fields, 0, "COUNT", 100_000, *scan], scanned),
        Command(["ZSCAN", scores, 0, "COUNT", 100_000, *scan], scanned),
        Command([draw.choice(["ZRANK", "ZREVRANK"]), scores, element,
                 *draw.some("WITHSCORE", "withscore")]),
        Command(["XREAD", *draw.some(["COUNT", 2]), "STREAMS", stream, draw.key("entries"), "+",
                 draw.choice(["+", "$", 0])]),
        Command(["XGROUP", "CREATE", stream, "g", 0]),
        Command(["XREADGROUP", "GROUP", "g", "c", "STREAMS", stream, "+"]),
        Command(["EVAL", "return server.pcall(unpack(ARGV))", 1, queue, *blocking, 0]),
    ])]
