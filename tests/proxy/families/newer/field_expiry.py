"""Random commands for hashes whose fields expire. A time has either passed or is far ahead, so no
reply depends on a server's clock."""

from families import Command, shape, unordered_pairs

FAR_SECONDS = 4_000_000_000
BAD_TIMES = ["x", -1, 2**63]


def any_error(reply):
    """Annulus has the errors of Redis, whose texts and order differ in Valkey."""
    return "-" if reply[0] == "-" else reply


def only_signs(reply):
    return [min(int(time), 1) for _, time in reply[1]] if reply[0] == "*" else any_error(reply)


def counted(draw, names, with_values=False):
    count = draw.choice([0, -1, "x", len(names) + 1]) if draw.rarely(40) else len(names)
    return ["FIELDS", count,
            *(word for name in names for word in (name, draw.element())[:1 + with_values])]


def absolute_time(draw, per_second):
    """It is in whole seconds, because Redis and Valkey round differently."""
    if draw.rarely(40):
        return draw.choice(BAD_TIMES)
    return (1 if draw.rarely(8) else FAR_SECONDS + draw.randrange(6)) * per_second


def time_option(draw, timeless):
    return draw.choice([[], [timeless], ["EXAT", absolute_time(draw, 1)],
                        ["PXAT", absolute_time(draw, 1_000)]])


def relative_time(draw, key, names):
    """The time is read back roughly, and then removed before any command compares it."""
    fields = ["FIELDS", len(names), *names]
    setter = draw.choice([["HEXPIRE", key, 9_000, *fields], ["HPEXPIRE", key, 9_000_000, *fields],
                          ["HGETEX", key, "EX", 9_000, *fields],
                          ["HSETEX", key, "PX", 9_000_000, "FIELDS", 1, names[0], "v"]])
    return [Command(setter),
            Command(["HTTL", key, "FIELDS", 1, names[0]],
                    lambda reply: round(int(reply[1][0][1]), -3) if reply[0] == "*" else reply),
            Command(["HPERSIST", key, *fields])]


def commands(draw):
    key, names = draw.key("timed"), draw.elements()
    if draw.rarely(15):
        return relative_time(draw, key, names)
    fields = counted(draw, names)
    conditions = draw.choice([[], [], draw.some("NX", "XX", "GT", "LT")])
    if_present = draw.choice([[], [], [], ["FNX"], ["FXX"], ["NX"], ["XX"], ["FNX", "FXX"]])
    time = time_option(draw, "KEEPTTL")
    # Valkey does not read the time if the key's condition fails.
    if time and time[-1] in BAD_TIMES:
        if_present = []
    return [draw.choice([
        *[Command(["HSETEX", key, *if_present, *time, *counted(draw, names, with_values=True)],
                  any_error)] * 3,
        Command(["HEXPIREAT", key, absolute_time(draw, 1), *conditions, *fields], any_error),
        Command(["HPEXPIREAT", key, absolute_time(draw, 1_000), *conditions, *fields], any_error),
        Command(["HGETEX", key, *time_option(draw, "PERSIST"), *fields], any_error),
        Command([draw.choice(["HPERSIST", "HGETDEL"]), key, *fields], any_error),
        *[Command([draw.choice(["HEXPIRETIME", "HPEXPIRETIME"]), key, *fields], any_error)] * 2,
        Command([draw.choice(["HTTL", "HPTTL"]), key, *fields], only_signs),
        Command([draw.choice(["HSET", "HSETNX", "HINCRBY", "HINCRBYFLOAT"]), key, names[0], 1]),
        Command([draw.choice(["HMGET", "HDEL"]), key, *names]),
        Command(["HGETALL", key], unordered_pairs),
        Command(["HRANDFIELD", key, draw.randint(-3, 3)], shape),
        Command(draw.choice([["RENAME", key, draw.key("timed")], ["DEL", key],
                             ["COPY", key, draw.key("timed"), "REPLACE"]])
                if draw.rarely(4) else [draw.choice(["HLEN", "EXISTS"]), key]),
    ])]
