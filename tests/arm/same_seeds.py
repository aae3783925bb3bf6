#!/usr/bin/env python3
"""Simulator seeds pass on aarch64, and have the same trace hashes as on x86-64. A trace hash covers
every frame, every answer, and the final state hashes of every replica.

usage: same_seeds.py EMULATE ARM_SIMULATOR X86_SIMULATOR FIRST..LAST
"""

import re
import sys

from harness.process import run


def result(*simulator, seed):
    """Returns the seed's line, which has its verdict and its trace hash. Each seed has a process,
    because qemu-user never frees its records of mappings, which take about 500 MiB for a seed."""
    output = run(*simulator, "--seeds", f"{seed}..{seed}", timeout=3_400)
    line = re.search(rf"^seed {seed}: ok, trace [0-9a-f]{{16}}.*", output, flags=re.M)
    assert line, output
    return line[0]


def main():
    emulate, arm, x86, seeds = sys.argv[1:]
    first, last = map(int, seeds.split(".."))
    wanted = [result(x86, seed=seed) for seed in range(first, last + 1)]
    found = [result(emulate, arm, seed=seed) for seed in range(first, last + 1)]
    differing = [f"x86-64:  {theirs}\naarch64: {ours}"
                 for theirs, ours in zip(wanted, found) if theirs != ours]
    assert not differing, "\n".join(["compare their runs with --seed S --verbose:", *differing])
    print(f"{len(found)} seeds have the same traces on both architectures")


if __name__ == "__main__":
    main()
