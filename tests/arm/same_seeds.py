#!/usr/bin/env python3
"""Simulator seeds pass on aarch64, and have the same trace hashes as on x86-64. A trace hash covers
every frame, every answer, and the final state hashes of every replica.

usage: same_seeds.py EMULATE ARM_SIMULATOR X86_SIMULATOR FIRST..LAST
"""

import re
import sys

from harness.process import run


def results(*simulator, seeds):
    """Returns the line of each seed, which has its verdict and its trace hash."""
    output = run(*simulator, "--seeds", seeds, timeout=3_400)
    return re.findall(r"^seed \d+: ok, trace [0-9a-f]{16}.*", output, flags=re.M)


def main():
    emulate, arm, x86, seeds = sys.argv[1:]
    first, last = map(int, seeds.split(".."))
    wanted = results(x86, seeds=seeds)
    found = results(emulate, arm, seeds=seeds)
    assert len(wanted) == len(found) == last - first + 1, (wanted, found)
    differing = [f"x86-64:  {theirs}\naarch64: {ours}"
                 for theirs, ours in zip(wanted, found) if theirs != ours]
    assert not differing, "\n".join(["compare their runs with --seed S --verbose:", *differing])
    print(f"{len(found)} seeds have the same traces on both architectures")


if __name__ == "__main__":
    main()
