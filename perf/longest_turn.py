#!/usr/bin/env python3
"""Counts the instructions of every turn of a worker while new keys are inserted, using callgrind.

It fails if a turn takes more than two million, or with --after, more than five million. Each turn
has the most commands that it can have, and the longest ones mostly split a segment. `swapdb` takes
one turn whose length is proportional to the data.
"""

import argparse
import heapq
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from callgrind_polls import ENVIRONMENT

ROOT = Path(__file__).resolve().parent.parent
TURN_INSTRUCTIONS_MAX = 2_000_000
TURN_INSTRUCTIONS_MAX_AFTER_COMMAND = 5_000_000
SKIPPED = 77
CALLGRIND = ["valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no",
             "--collect-atstart=no", "--combine-dumps=yes", "--dump-line=no"]


@dataclass(order=True)
class Turn:
    instructions: int
    keys: int  # inserted so far
    lines: list[str] = field(compare=False)  # of its dump


def read_turns(lines: Iterable[str], names: dict[str, str]) -> Iterator[Turn]:
    """Parses callgrind's output, and adds the functions that it numbers to `names`."""
    keys = None
    dump: list[str] = []
    for line in lines:
        dump.append(line)
        if line.startswith(("fn=", "cfn=")) and " " in line:
            number, name = line.split("=", 1)[1].split(" ", 1)
            names[number] = name.strip().replace("annulus::", "").replace("statemachine::", "")
        elif line.startswith("desc: Trigger: Client Request:"):
            keys = int(line.split()[4])
        elif line.startswith("totals:"):
            if keys is not None:
                yield Turn(int(line.split()[1]), keys, dump)
            keys, dump = None, []


def count_functions(turn: Turn, names: dict[str, str]) -> Counter[str]:
    """Returns the instructions of each function, without its callees."""
    counts: Counter[str] = Counter()
    function = ""
    for before, line in zip(turn.lines, turn.lines[1:]):
        if line.startswith("fn="):
            function = names[line[3:].split()[0]]
        elif line[0] in "0123456789+-*" and not before.startswith("calls="):
            counts[function] += int(line.split()[-1])
    return counts


def report(lines: Iterable[str], shown: int, limit: int) -> int:
    """Prints the distribution and the longest turns. Returns the instructions of the longest."""
    names: dict[str, str] = {}
    lengths: list[int] = []
    longest: list[Turn] = []
    for turn in read_turns(lines, names):
        lengths.append(turn.instructions)
        (heapq.heappush if len(longest) < shown else heapq.heappushpop)(longest, turn)
    too_long = sum(length > limit for length in lengths)
    print(f"{len(lengths):,} turns took {sum(lengths):,} instructions; "
          f"{too_long} took more than {limit:,}")
    for turn in sorted(longest, reverse=True):
        print(f"\n{turn.instructions:11,} instructions at {turn.keys:,} keys")
        for function, instructions in count_functions(turn, names).most_common(4):
            print(f"{instructions:15,}  {function[:80]}")
    return max(lengths)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--driver", type=Path, default=ROOT / "build/perf/turn_driver",
                        help="the program to run (default: build/perf/turn_driver)")
    parser.add_argument("--keys", type=int, default=10_000_000,
                        help="how many keys of 8 bytes are inserted (default: 10000000)")
    parser.add_argument("--after", choices=["flushdb", "swapdb", "rename"],
                        help="first run this command on as many keys, beside another database, or "
                             "on a sorted set with as many members")
    parser.add_argument("--value-bytes", type=int, default=8,
                        help="the size of each value (default: 8, which fits most in a segment)")
    parser.add_argument("--workers", type=int, default=1, help="of the replica (default: 1)")
    parser.add_argument("--log-mb", type=int, default=256,
                        help="the size of the log, which decides how often the replica writes a "
                             "checkpoint (default: 256)")
    parser.add_argument("--show", type=int, default=3,
                        help="how many of the longest turns are broken down (default: 3)")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    if shutil.which("valgrind") is None:
        print("valgrind is missing: apt-get install valgrind")
        return SKIPPED
    with tempfile.TemporaryDirectory(prefix="annulus-turns-") as directory:
        output = Path(directory, "callgrind.out")
        numbers = [arguments.keys, arguments.value_bytes, arguments.workers, arguments.log_mb]
        run = subprocess.run(
            [*CALLGRIND, f"--callgrind-out-file={output}", arguments.driver, directory,
             *map(str, numbers), arguments.after or "insert"],
            env={**os.environ, **ENVIRONMENT})
        if run.returncode != 0:
            print(f"error: {arguments.driver} failed ({run.returncode})", file=sys.stderr)
            return 1
        limit = TURN_INSTRUCTIONS_MAX_AFTER_COMMAND if arguments.after else TURN_INSTRUCTIONS_MAX
        with output.open() as lines:
            return 0 if report(lines, max(arguments.show, 1), limit) <= limit else 1


if __name__ == "__main__":
    sys.exit(main())
