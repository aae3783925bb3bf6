"""Random geo commands."""

from families import Command, shape, unordered

UNITS = ["m", "km", "KM", "ft", "mi"]


def point(draw):
    """Most points are near one of a few places, of which one is on the date line."""
    if draw.rarely(60):
        return draw.choice([[181, 0], [0, -85.06], ["x", 0], ["inf", 1]])
    longitude, latitude = draw.choice([(0, 0), (13.4, 52.5), (180, -60), (-70, 75)])
    spread = draw.choice([0.01, 3])
    return [(longitude + draw.uniform(-spread, spread) + 180) % 360 - 180,
            latitude + draw.uniform(-spread, spread)]


def lengths(draw, count):
    if draw.rarely():
        return [draw.choice([-1, "x", 0])] * count + [draw.choice(["m", "yd"])]
    return [draw.uniform(0, draw.choice([2, 400])) for _ in range(count)] + [draw.choice(UNITS)]


def search(draw, key, target):
    centre = draw.choice([["FROMMEMBER", draw.element()], ["FROMLONLAT", *point(draw)]])
    area = draw.choice([["BYRADIUS", *lengths(draw, 1)], ["BYBOX", *lengths(draw, 2)]])
    radius = "GEORADIUSBYMEMBER" if centre[0] == "FROMMEMBER" else "GEORADIUS"
    around = [key, *centre[1:], *lengths(draw, 1)]
    details = draw.some("WITHDIST", "WITHHASH", "WITHCOORD")
    order = draw.choice([["ASC"], ["DESC"], ["COUNT", draw.integer()], ["DESC", "COUNT", 2]])
    return [
        Command(["GEOSEARCH", key, *centre, *area, *details], unordered),
        Command(["GEOSEARCH", key, *area, *centre, *details, *order]),
        Command(["GEOSEARCH", key, *draw.some(centre, area, "ANY"), "COUNT", 2, "ASC", "DESC",
                 "WITHDIST"], shape),
        Command(["GEOSEARCHSTORE", target, key, *centre, *area, *order]),
        Command([radius + draw.choice(["", "_RO"]), *around, *details, *order]),
        Command([radius, *around, *details[:draw.rarely()], "STORE", target]),
        # Distances are stored apart and never read, because their last bits differ from Redis's.
        Command([radius, *around, "STOREDIST", target + ":distances"]),
    ]


def commands(draw):
    # These keys are never shared, because a score that is not a place has no defined position.
    key, target = draw.key("geo") + ":geo", draw.key("geo") + ":found"
    places = [word for member in draw.elements() for word in (*point(draw), member)]
    return [draw.choice([
        Command(["GEOADD", key, *places]),
        Command(["GEOADD", key, *draw.some("NX", "XX", "CH"), *places]),
        Command([draw.choice(["GEOPOS", "GEOHASH"]), key, *draw.elements()]),
        Command(["GEODIST", key, draw.element(), draw.element(), *draw.some(draw.choice(UNITS))]),
        Command(["ZRANGE", draw.choice([key, target]), 0, -1, "WITHSCORES"]),
        *search(draw, key, target),
    ])]
