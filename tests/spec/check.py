#!/usr/bin/env python3
"""Searches the specification with Spin. docs/internals/checked.md says what the searches show.

usage: check.py small | large        runs the searches of a tier
       check.py MODEL NAME=VALUE...  runs one search, and prints the run that breaks a guarantee

A search is exhaustive within its bounds, or it fails. Besides the bounds, `without` names a rule to
drop, `breaks` the only guarantee to assert, and `guide` the first steps, separated by commas.
"""

import re
import resource
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PAGE = ROOT / "docs/internals/checked.md"
MODELS = ("order", "founding", "leases")
# Spin stores a hash of 64 bits for each state. The models have one process, so there is nothing for
# its partial order reduction to do.
VERIFIER = ["-w", "-O1", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DHC4", "-DMEMLIM=3000"]
AGREEMENT, NO_LOSS, READS = "values_agree", "no_value_is_lost", "read_is_linearizable"
RANKS = "decisions_rank_highest"
# These steps are enabled only when a rule is dropped.
FORBIDDEN_STEPS = {"conclude", "forget", "tick while the clock stands", "look before the read"}


@dataclass(frozen=True)
class Search:
    model: str
    bounds: str
    without: str = ""
    breaks: str = ""  # The search must find a run that breaks this guarantee, or else none.
    guide: str = ""  # the names of that run's first steps


def order(acceptors, ballots, instances, more="", without="", breaks="", guide=""):
    bounds = f"acceptors={acceptors} ballots={ballots} instances={instances} {more}".strip()
    return Search("order", bounds, without, breaks, guide)


# Each of these must find a fault. The first is a copy that votes for a deposed coordinator.
WITHOUT_A_RULE = [
    order(5, 2, 1, "old_copies=1 pauses=1", "T30-promise", AGREEMENT),
    order(3, 2, 1, "", "paxos-promise", AGREEMENT),
    order(3, 2, 1, "", "paxos-value", AGREEMENT),
    order(3, 2, 1, "crashes=1 learns=1", "T2", AGREEMENT),
    order(3, 2, 1, "crashes=1", "T5-sync", AGREEMENT),
    order(3, 2, 1, "", "T5-identity", AGREEMENT),
    order(3, 2, 2, "replacements=1", "T5b-stop", AGREEMENT),
    order(3, 3, 2, "replacements=1", "T5b-epoch", NO_LOSS,
          "begin answer command command begin answer change vote vote decide "
          "adopt fetch adopt fetch begin answer command"),
    order(3, 2, 1, "replacements=1", "T5b-settled", NO_LOSS),
    order(3, 2, 1, "learns=1", "T6", AGREEMENT),
    order(3, 3, 2, "replacements=1", "T7", RANKS,
          "begin answer command command vote begin answer change vote vote decide "
          "adopt fetch adopt fetch begin answer command"),
    order(3, 2, 1, "trims=1", "T15", AGREEMENT),
    order(3, 2, 1, "damages=1", "T15", AGREEMENT),
    order(3, 2, 1, "reads=1", "T20-after", READS),
    order(3, 2, 1, "reads=1", "T20-quorum", READS),
    order(3, 2, 2, "replacements=1 reads=1", "T20-change", READS,
          "begin answer change vote vote decide adopt learn adopt fetch begin answer command"),
    order(3, 2, 1, "damages=1 reads=1", "T20-damage", READS),
    order(3, 2, 1, "trims=1", "T22", NO_LOSS),
    order(3, 2, 1, "reads=1", "T25-recovered", READS),
    order(3, 2, 1, "reads=1", "T25-quorum", READS),
    order(3, 2, 1, "reads=1", "T26", READS),
    order(3, 2, 1, "old_copies=1", "T30-wait", AGREEMENT),
    order(5, 2, 1, "old_copies=1", "T30-all", AGREEMENT,
          "copy begin answer answer begin answer put-back describe describe describe describe "
          "confirm confirm confirm describe describe describe resume "
          "command vote vote vote decide"),
    order(3, 2, 1, "old_copies=1", "T30-stored", AGREEMENT),
    order(5, 2, 1, "old_copies=1", "T30-later", RANKS,
          "copy begin answer answer command vote vote vote decide put-back describe describe "
          "describe describe describe begin answer fetch learn learn "
          "confirm confirm confirm resume"),
    order(3, 2, 1, "old_copies=1 crashes=1", "T30-earlier", NO_LOSS),
    order(3, 1, 1, "old_copies=1 fresh_copies=1", "T30-again", NO_LOSS),
    order(3, 1, 1, "old_copies=1 fresh_copies=1", "T30-newest", NO_LOSS),
    *(Search("founding", "swaps=3", f"T5-{part}", NO_LOSS)
      for part in ("founders", "lists", "token")),
    Search("founding", "swaps=3 restored=1", "T5-mark", NO_LOSS),
    Search("founding", "swaps=3 returns=3", "T27", AGREEMENT),
    *(Search("leases", "requests=1 restarts=1", f"T29-{part}", READS)
      for part in ("margin", "request", "pause", "arrival", "grant", "start", "withdraw", "final",
                   "change")),
]
SEARCHES = {
    "small": [
        order(3, 2, 2),
        order(5, 3, 1),
        order(3, 2, 1, "crashes=1 reads=1"),
        order(3, 2, 1, "replacements=1 reads=1"),
        order(3, 2, 1, "damages=1 reads=1"),
        order(3, 2, 1, "damages=1 trims=1"),
        order(3, 2, 1, "old_copies=1"),
        order(3, 1, 1, "old_copies=1 fresh_copies=1"),
        Search("founding", "swaps=3 returns=3"),
        Search("founding", "swaps=3 restored=1"),
        Search("leases", "requests=1 restarts=1"),
        *WITHOUT_A_RULE,
        # The manual names this run as one that the product does not prevent.
        Search("founding", "swaps=3 returns=1 mixes=1", breaks=NO_LOSS),
    ],
    "large": [
        order(5, 2, 1, "old_copies=1 pauses=1"),
        order(3, 3, 2),
        order(5, 2, 2),
        order(3, 2, 2, "reads=1"),
        order(3, 2, 2, "crashes=1"),
        order(3, 2, 2, "replacements=1"),
        order(3, 2, 2, "damages=1 crashes=1"),
        order(3, 2, 2, "trims=1"),
        order(3, 3, 1, "crashes=1 learns=1"),
        order(3, 2, 1, "old_copies=1 crashes=1"),
        order(3, 2, 1, "old_copies=1 fresh_copies=1"),
        Search("leases", "requests=2 restarts=1"),
        Search("leases", "requests=1 restarts=1 any_rates=1"),
    ],
}


def lease_lengths():
    """The model of leases takes its two lengths from the product."""
    text = (ROOT / "consensus/wire/lease_messages.h").read_text()
    return {bound: re.search(rf"{constant} = (\d+)'000;", text)[1]
            for bound, constant in (("lease_ms", "kLeaseUs"), ("usable_ms", "kLeaseUsableUs"))}


def named_in(model, in_promela, in_cpp, cpp_file):
    pattern, name = (in_cpp, cpp_file) if model == "order" else (in_promela, f"{model}.pml")
    return set(re.findall(pattern, (HERE / name).read_text()))


def rules_of(model):
    return named_in(model, r'RULE\(\w+, "(.+?)"', r'Rule k\w+\{"(.+?)"', "rules.h")


def steps_of(model):
    return named_in(model, r'STEP\("(.+?)"', r'offer\("(.+?)"', "order_search.cc")


def seconds_used():
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def compile_verifiers(models, directory):
    def run(*command):
        subprocess.run(command, cwd=directory, check=True)

    cpp = ["g++", "-std=c++23", "-O2", "-fno-exceptions", "-Wall", "-Wextra", f"-I{ROOT}", "-c"]
    run(*cpp, HERE / "search.cc")
    # A search writes the run that it finds beside its model.
    for path in HERE.glob("*.pml"):
        shutil.copy(path, directory)
    for model in models:
        run("spin", "-a", f"{model}.pml")
        objects = ["search.o"]
        if model == "order":
            run(*cpp, HERE / "order_search.cc")
            objects.append("order_search.o")
        run("gcc", *VERIFIER, f"-I{ROOT}", "-o", model, "pan.c", *objects, "-lstdc++")


def verify(search, directory, *options, **settings):
    settings |= dict(bound.split("=") for bound in search.bounds.split())
    environment = {"without": search.without, "breaks": search.breaks,
                   "guide": ",".join(search.guide.split()), **lease_lengths(), **settings}
    return subprocess.run([directory / search.model, "-m200000", *options], cwd=directory,
                          env=environment, stdout=subprocess.PIPE, text=True).stdout


def run_search(search, directory):
    """Returns whether the search ended as it should, and the steps that it took."""
    before = seconds_used()
    output = verify(search, directory, "-n", "-w22")
    states = re.search(r"(\S+) states, stored", output)
    broken = re.search(r"assertion violated (\S+)", output)
    is_complete = states and "errors: 0" in output and not re.search(
        "Search not completed|depth too small", output)
    outcome = "holds, exhaustive" if is_complete else "unfinished"
    if broken:
        outcome = f"breaks {broken[1]}"
    is_right = outcome == (f"breaks {search.breaks}" if search.breaks else "holds, exhaustive")
    dropped = f" without={search.without}" if search.without else ""
    print(f"{'ok    ' if is_right else 'FAILED'} {search.model} {search.bounds}{dropped}: "
          f"{outcome}, {float(states[1]) if states else 0:,.0f} states, "
          f"{seconds_used() - before:.1f} s")
    if broken and not is_right:
        print("\n".join(re.findall(r"^step: (.*?(?:, \w+ \d+)*)(?:pan|$)",
                                   verify(search, directory, "-r", "-S", replay="1"), re.M)))
    elif not is_right and not is_complete:
        print(output)
    return is_right, set(re.findall(r"^took the step: (.*)$", output, re.M))


def gaps(taken):
    """What would make the searches say less than they seem to."""
    everything = [search for tier in SEARCHES.values() for search in tier]
    for model in MODELS:
        for step in sorted(steps_of(model) - FORBIDDEN_STEPS - taken[model]):
            yield f"{model}: no search that holds takes the step '{step}'"
        for step in sorted(FORBIDDEN_STEPS & taken[model]):
            yield f"{model}: the step '{step}' is taken although all rules are kept"
        dropped = {search.without for search in everything if search.model == model} - {""}
        for rule in sorted(rules_of(model) ^ dropped):
            yield f"{model}: the rule {rule} must have a guard, and a search that fails without it"
    for search in everything:
        if not search.breaks and f"`{search.bounds}`" not in PAGE.read_text():
            yield f"{PAGE.relative_to(ROOT)}: does not list the search `{search.bounds}`"


def main():
    name, *words = sys.argv[1:] or [""]
    if name in MODELS:
        # It counts as a failure if the run is found, so that the run is printed.
        searches = [Search(name, " ".join(words))]
    elif name in SEARCHES and not words:
        searches = SEARCHES[name]
    else:
        sys.exit(__doc__)
    sys.stdout.reconfigure(line_buffering=True)
    taken = {model: set() for model in MODELS}
    failed = 0
    with tempfile.TemporaryDirectory() as directory:
        compile_verifiers({search.model for search in searches}, directory)
        print(f"compiled in {seconds_used():.1f} s")
        for search in searches:
            is_right, steps = run_search(search, Path(directory))
            failed += not is_right
            if not search.breaks:
                taken[search.model] |= steps
    complaints = list(gaps(taken)) if name == "small" else []
    print("\n".join([*complaints, f"{len(searches)} searches, {failed} failed, "
                                  f"{seconds_used():.0f} s of processor time"]))
    return 1 if failed or complaints else 0


if __name__ == "__main__":
    sys.exit(main())
