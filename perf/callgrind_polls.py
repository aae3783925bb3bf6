"""Reads callgrind's output, in which each poll of a stage is one part, and adds the polls up."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

# A stage may report no work for a poll in which it finished earlier work. So a poll is left out
# only if it also took at most this many times the instructions of the stage's cheapest such poll.
EMPTY_POLL_FACTOR = 2
# Callgrind counts each byte of a `rep movsb` or `rep stosb` as an instruction. These settings make
# the C library copy and fill with vector loops at every size.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 30}" for name in ("movsb", "stosb"))
ENVIRONMENT = {"GLIBC_TUNABLES": TUNABLES, "LD_BIND_NOW": "1"}
CALLGRIND = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--combine-dumps=yes",
             "--compress-strings=no"]
CIPHER_LIBRARY = "libIPSec_MB"
CIPHER_PREFIX = "[cipher] "  # of the names of that library's functions
# The account of what callgrind writes when a process ends.
OUTSIDE_POLLS = "other threads"


class MeasurementError(Exception):
    """No figures can be printed. The text says why."""


@dataclass
class Profile:
    functions: Counter[str] = field(default_factory=Counter)  # instructions, without callees
    # By caller and callee: the number of calls, and their instructions with those of callees.
    calls: Counter[tuple[str, str]] = field(default_factory=Counter)
    call_costs: Counter[tuple[str, str]] = field(default_factory=Counter)

    def add(self, other: "Profile") -> None:
        self.functions.update(other.functions)
        self.calls.update(other.calls)
        self.call_costs.update(other.call_costs)

    def cipher(self) -> int:
        return sum(cost for name, cost in self.functions.items() if name.startswith(CIPHER_PREFIX))

    def without_cipher(self) -> int:
        return self.functions.total() - self.cipher()

    def write(self, path: Path) -> None:
        """Writes a file that callgrind_annotate and KCachegrind read."""
        lines = ["version: 1", "positions: line", "events: Ir",
                 f"summary: {self.functions.total()}", "", "fl=???"]
        for function, cost in self.functions.items():
            lines += [f"fn={function}", f"0 {cost}"]
        for (caller, callee), cost in self.call_costs.items():
            lines += [f"fn={caller}", f"cfn={callee}",
                      f"calls={max(self.calls[caller, callee], 1)} 0", f"0 {cost}"]
        path.write_text("\n".join(lines) + "\n")


@dataclass
class Poll:
    account: str
    reported_work: bool
    profile: Profile = field(default_factory=Profile)


def sum_without_empty_polls(polls: Iterable[Poll]) -> dict[str, Profile]:
    """Returns the instructions of each account."""
    sums: dict[str, Profile] = defaultdict(Profile)
    # Polls that reported no work, by account and by the instructions of one poll.
    idle: dict[str, dict[int, Profile]] = defaultdict(lambda: defaultdict(Profile))
    for poll in polls:
        if poll.reported_work:
            sums[poll.account].add(poll.profile)
        else:
            idle[poll.account][poll.profile.functions.total()].add(poll.profile)
    for account, by_cost in idle.items():
        empty_cost_max = EMPTY_POLL_FACTOR * min(by_cost)
        for cost, profile in by_cost.items():
            if cost > empty_cost_max:
                sums[account].add(profile)
    return sums


def read_polls(lines: Iterable[str]) -> Iterator[Poll]:
    poll = Poll(OUTSIDE_POLLS, True)
    function = callee = prefix = ""
    callee_prefix = None  # A callee without a "cob=" line is in the object of its caller.
    is_call_cost = False
    for line in lines:
        if line[0] in "0123456789+-*":
            words = line.split()
            cost = int(words[1]) if len(words) > 1 else 0
            if is_call_cost:
                poll.profile.call_costs[function, callee] += cost
            else:
                poll.profile.functions[function] += cost
            is_call_cost = False
        elif line.startswith("fn="):
            function = prefix + line[3:-1]
        elif line.startswith("cfn="):
            callee = (prefix if callee_prefix is None else callee_prefix) + line[4:-1]
            callee_prefix = None
        elif line.startswith("calls="):
            poll.profile.calls[function, callee] += int(line[6:].split()[0])
            is_call_cost = True
        elif line.startswith("ob="):
            prefix = CIPHER_PREFIX if CIPHER_LIBRARY in line else ""
        elif line.startswith("cob="):
            callee_prefix = CIPHER_PREFIX if CIPHER_LIBRARY in line else ""
        elif line.startswith("desc: Trigger:"):
            trigger = re.search(r"Client Request: (\S+) (work|idle)$", line)
            poll = Poll(trigger[1], trigger[2] == "work") if trigger else Poll(OUTSIDE_POLLS, True)
        elif line.startswith("totals:"):
            if poll.profile.functions.total() != int(line.split()[1]):
                raise MeasurementError("callgrind's output has a format that this script misreads")
            if poll.profile.functions.total() != 0:
                yield poll
