"""Random SORT commands. They have keys of their own, whose texts sort alike in every locale."""

from families import Command


def commands(draw):
    tag = draw.tag()
    kind = draw.choice(["list", "set", "zset"])
    key, stored = f"{tag}sort:{kind}", f"{tag}sort:stored"
    element = "x" if draw.rarely(60) else draw.randrange(30)
    if draw.rarely(2):
        return [Command(draw.choice([
            {"list": ["RPUSH", key, element], "set": ["SADD", key, element],
             "zset": ["ZADD", key, draw.randrange(5), element]}[kind],
            ["SET", f"{tag}sort:w{element}", draw.choice(["", " 2", "1e1", "-3.5", "7", "inf"])],
            ["HSET", f"{tag}sort:h{element}", "f", draw.randrange(9)],
            ["DEL", key] if draw.rarely(8) else ["EXISTS", key],
        ]))]
    patterns = [f"{tag}sort:{name}" for name in ("w*", "h*->f", "h*", "w*->", "none")]
    options = draw.some("DESC", "ASC", ["LIMIT", draw.integer(), draw.integer()],
                        ["GET", "#"], ["GET", draw.choice(patterns)])
    # Redis leaves the order open for equal texts under BY, and for a set that is not sorted.
    options += draw.choice([[], ["ALPHA"], ["BY", draw.choice(patterns[:-1])],
                            ["BY", "nosort"] if kind != "set" else []])
    # Redis 7.0's SORT takes an ERANGE that another command left in errno for its own. Parsing a
    # score clears it.
    clear_errno = Command(["ZADD", f"{tag}sort:none", "XX", "1.5", "member"])
    if draw.rarely(3):
        return [clear_errno, Command(["SORT", key, *options, "STORE", stored]),
                Command(["LRANGE", stored, 0, -1])]
    return [clear_errno, Command([draw.choice(["SORT", "SORT_RO"]), key, *options])]
