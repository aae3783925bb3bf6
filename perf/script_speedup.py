#!/usr/bin/env python3
"""Times scripts on one and on two workers, including scripts that touch keys outside their KEYS.

It uses the clock, and so needs an idle machine. The script makes twenty HINCRBYs on one of 10,000
keys, or only one in the cases named `short`. In further cases, every call or one in a thousand ends
by reading keys outside its KEYS.
"""

import argparse
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from local_servers import HOST, PATIENCE_S, dev_cluster, spread
from redis_link import Link

SKIPPED = 77
KEYS = 10_000
CONNECTIONS = 50
PIPELINE = 16
# So many keys belong to both workers.
OTHER_KEYS = ", ".join(f"'other{i}'" for i in range(12))
SUM_OF_CALLS = (f"local sum = 0 for i = 0, {KEYS - 1} do sum = sum + "
                "(redis.call('HGET', string.format('key:%012d', i), 'f1') or 0) end return sum")


@dataclass(frozen=True)
class Case:
    increments: int
    calls: int  # in a round
    escape_period: int = 0  # One call in so many escapes, after it has done all its writes.

    def script(self) -> str:
        text = f"for i = 1, {self.increments} do redis.call('HINCRBY', KEYS[1], 'f' .. i, 1) end"
        if self.escape_period:
            text += (f" if ARGV[1] % {self.escape_period} == 0 then "
                     f"redis.call('EXISTS', {OTHER_KEYS}) end")
        return text


CASES = {
    "stays": Case(20, 24_000),
    "always-escapes": Case(20, 24_000, 1),
    "rarely-escapes": Case(20, 24_000, 1_000),
    "short-always-escapes": Case(1, 120_000, 1),
    "short-rarely-escapes": Case(1, 120_000, 1_000),
}


def time_calls(port: int, case: Case, scale: float) -> float:
    """Returns the calls per second, and checks that each call took effect once."""
    def executed() -> int:
        return int(link.call(f'EVAL "{SUM_OF_CALLS}" 0')[0])

    link = Link(HOST, port, PATIENCE_S)
    digest = link.call(f'SCRIPT LOAD "{case.script()}"')[0]
    calls = max(round(case.calls * scale / PIPELINE), CONNECTIONS) * PIPELINE
    before = executed()
    command = ["redis-benchmark", "-h", HOST, "-p", port, "-c", CONNECTIONS, "-P", PIPELINE, "-n",
               calls, "-r", KEYS, "--csv", "EVALSHA", digest, 1, "key:__rand_int__", "__rand_int__"]
    run = subprocess.run([str(word) for word in command], capture_output=True, text=True)
    if run.returncode != 0:
        sys.exit(f"redis-benchmark has failed:\n{run.stdout}{run.stderr}")
    if (effects := executed() - before) != calls:
        sys.exit(f"{calls} calls have incremented the counters {effects} times")
    return float(run.stdout.splitlines()[-1].split('"')[3])


def measure(name: str, options: argparse.Namespace, cpus: list[int]) -> None:
    both = f"{cpus[0]},{cpus[1]}"
    variants = {"two workers": (options.annulus, both), "one worker": (options.annulus, cpus[1])}
    if options.base:
        variants["two workers of the base"] = (options.base, both)
    rates: dict[str, list[float]] = {variant: [] for variant in variants}
    with ExitStack() as stack:
        ports = [(variant, stack.enter_context(dev_cluster(program, "--workers", workers)))
                 for variant, (program, workers) in variants.items()]
        for _, port in ports:
            time_calls(port, CASES[name], options.scale)  # This creates most of the keys.
        for _ in range(options.rounds):
            for variant, port in ports:
                rates[variant].append(time_calls(port, CASES[name], options.scale))
            ports.reverse()
    ours = rates.pop("two workers")
    print(f"{name}: two workers run {spread(ours)} calls/s")
    for variant, theirs in rates.items():
        ratios = [rate / other for rate, other in zip(ours, theirs)]
        print(f"  {spread(ratios, 2)} times {variant}, at {spread(theirs)}", flush=True)


def program_path(name: str) -> Path:
    if not Path(name).is_file():
        raise argparse.ArgumentTypeError(f"there is no program '{name}'")
    return Path(name).resolve()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("annulus", type=program_path)
    parser.add_argument("--base", type=program_path, metavar="PROGRAM",
                        help="also compare with two workers of this annulus")
    parser.add_argument("--case", action="append", choices=list(CASES),
                        help="run only this case; may be repeated")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the calls of a round")
    options = parser.parse_args()
    if options.rounds < 1 or not 0 < options.scale <= 1_000:
        parser.error("--rounds must be at least 1, and --scale above 0 and at most 1000")
    cpus = sorted(os.sched_getaffinity(0))
    if len(cpus) < 2 or shutil.which("redis-benchmark") is None:
        print("this needs two CPUs, and redis-benchmark: apt-get install redis-tools")
        return SKIPPED
    for name in options.case or CASES:
        measure(name, options, cpus)
    return 0


if __name__ == "__main__":
    sys.exit(main())
