"""Random commands for HyperLogLogs."""

from families import Command


def commands(draw):
    # These keys are never shared, because other families would read the cached estimate in the
    # string, which only Redis writes.
    key, *others = [draw.key("hll") + ":hll" for _ in range(draw.randint(1, 3))]
    many = [draw.random() for _ in range(draw.choice([20, 20, 20, 900]))]
    return [draw.choice([
        Command(["PFADD", key, *draw.elements()[draw.rarely():]]),
        Command(["PFADD", key, *many]),
        Command(["PFCOUNT", key, *others]),
        Command(["PFMERGE", key, *others]),
        Command(["SET", key, "HYLL"] if draw.rarely(10) else ["DEL", key]),
    ])]
