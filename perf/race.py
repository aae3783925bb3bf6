#!/usr/bin/env python3
"""Races the cluster of `annulus init` against Aeron Cluster, Valkey and other builds of Annulus.

The contenders take turns at the same work on this machine. docs/operating/race.md describes the
rows and the method.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from contest import aeron, rows
from contest.annulus import MTUS, Annulus, AnnulusRedisPort, Build
from contest.client import COMMAND_BYTES, KEY_BYTES, VALUE_BYTES
from contest.fairness import remarks
from contest.host import machine
from contest.processes import RaceError
from contest.system import System, Work
from contest.tables import CONTROL, OURS, PATHS, ROWS, Result, Results, number, tables
from contest.valkey import Valkey

CLIENT = "perf/race_client"
# The first peer of a path is the one whose peak counts for the row `half`.
PEERS = {"udp": ["aeron-alike", "aeron-best"], "dpdk": ["aeron-alike", "aeron-best"],
         "redis": ["valkey"]}
# These rows share one cluster. Each of the others has its own.
STEADY_ROWS = ("peak", "lone", "rates", "half")


class Race:
    def __init__(self, options: argparse.Namespace, builds: dict[str, Build], class_path: str,
                 results: Results) -> None:
        self.options, self.builds, self.class_path = options, builds, class_path
        self.results = results
        self.work = Work(options.keys, options.outstanding)
        self.length = rows.Length(options.seconds, options.checkpoints)
        self.round = 0
        self.half_rates: dict[tuple[str, ...], int] = {}  # of this round

    def contenders(self, path: str) -> list[str]:
        return [name for name in [*self.builds, *PEERS[path]] if name in self.options.contenders]

    def make(self, path: str, name: str, work: Work, directory: Path, has_faults: bool) -> System:
        if name == "valkey":
            return Valkey(work, directory, self.options.valkey, self.builds[OURS].client)
        if name in PEERS[path]:
            is_best = name == "aeron-best"
            mtu = aeron.BEST_MTU if is_best else aeron.mtu_within(MTUS[path])
            setup = aeron.Setup(self.class_path, mtu, is_best, self.options.jvm_warmup)
            return aeron.Aeron(work, directory, setup, has_faults)
        if path == "redis":
            build = Build(self.builds[name].program, self.builds[OURS].client)
            return AnnulusRedisPort(work, directory, build)
        return Annulus(work, directory, self.builds[name], path)

    @contextmanager
    def turn(self, path: str, name: str, work: Work, has_faults: bool = False) -> Iterator[System]:
        with (tempfile.TemporaryDirectory(prefix="race-", dir=self.options.dir) as directory,
              closing(self.make(path, name, work, Path(directory), has_faults)) as system):
            yield system
        os.sync()  # The removal of the files must not slow the next contender.

    def record(self, path: str, row: str, name: str, system: System,
               figures: rows.Figures) -> None:
        self.results.add(Result(self.round, path, row, name, system.version(), figures))
        shown = (f"{head} {number(figures[key])}" for key, head in ROWS[row][1].items()
                 if key in figures)
        print(f"round {self.round}, {path}, {name}, {row}: {'; '.join(shown)}", flush=True)

    def half_rate(self, path: str, *names: str) -> int | None:
        """Returns half of the lowest median peak so far, which then holds for the whole round."""
        peaks = [self.results.peak(path, name) for name in names]
        if None in peaks:
            return None
        return self.half_rates.setdefault((path, *names), int(min(filter(None, peaks)) / 2))

    def shared_half_rate(self, path: str) -> int | None:
        names = self.contenders(path)
        measured = [name for name in (OURS, PEERS[path][0])
                    if name in names or self.results.peak(path, name)]
        return self.half_rate(path, *(measured or names))

    def run_steady(self, path: str, name: str, wanted: list[str]) -> list[str]:
        """Returns the rows that must wait for the peak of another contender."""
        with self.turn(path, name, self.work) as system:
            def measure(row: str, figures: rows.Figures) -> None:
                system.client.step("verify")
                self.record(path, row, name, system, figures)

            def offer(row: str, rate: int) -> None:
                measure(row, rows.measure_rate(system, self.length, rate) | {"rate": rate})

            system.start()
            system.client.step("fill")
            system.warm_up(self.options.warmup)
            if "peak" in wanted:
                measure("peak", rows.measure_peak(system, self.length))
            if "lone" in wanted:
                measure("lone", rows.measure_lone(system, self.length))
            for rate in self.options.rates if "rates" in wanted else []:
                offer("rates", rate)
            if "half" in wanted:
                if (half := self.shared_half_rate(path)) is None:
                    return ["half"]
                offer("half", half)
        return []

    def run_fresh(self, path: str, name: str) -> None:
        build = OURS if name == CONTROL else name
        rate = self.half_rate(path, build)
        assert rate is not None
        with self.turn(path, build, self.work) as system:
            assert isinstance(system, Annulus)
            figures = rows.measure_fresh_start(system, self.length, rate, name == CONTROL)
            system.client.step("verify")
            self.record(path, "fresh", name, system, figures | {"rate": rate})

    def run_failover(self, path: str, name: str) -> None:
        with self.turn(path, name, self.work, has_faults=True) as system:
            system.start()
            system.client.step("fill")
            self.record(path, "failover", name, system, rows.measure_failover(system))

    def run_restart(self, path: str, name: str) -> None:
        state_mb = self.options.restart_mb
        work = Work(state_mb * 10**6 // COMMAND_BYTES, self.work.outstanding)
        with self.turn(path, name, work, has_faults=True) as system:
            system.start()
            system.client.step("fill")
            figures = rows.measure_restart(system)
            system.client.step("verify")
            self.record(path, "restart", name, system, figures | {"state_mb": state_mb})

    def in_turn(self, names: list[str]) -> list[str]:
        """Each round begins with another contender."""
        first = (self.round - 1) % max(len(names), 1)
        return names[first:] + names[:first]

    def steady_rows(self, path: str, name: str) -> list[str]:
        """A row at half of a peak needs that peak, from this run or from the file of results."""
        wanted = [row for row in STEADY_ROWS if row in self.options.rows]
        uses_peak = "half" in wanted or ("fresh" in self.options.rows and name in self.builds)
        return wanted + ["peak"] * (uses_peak and self.results.peak(path, name) is None)

    def run_round(self, path: str) -> None:
        names = self.in_turn(self.contenders(path))
        waiting = {name: self.steady_rows(path, name) for name in names}
        while any(waiting.values()):
            waiting = {name: self.run_steady(path, name, wanted)
                       for name, wanted in waiting.items() if wanted}
        builds = [name for name in self.contenders(path) if name in self.builds]
        others: list[tuple[str, Callable[[str, str], None], list[str]]] = [
            ("fresh", self.run_fresh, self.in_turn(builds + [CONTROL] * (OURS in builds))),
            ("failover", self.run_failover, names), ("restart", self.run_restart, names)]
        for row, run, contenders in others:
            for name in contenders if row in self.options.rows else []:
                run(path, name)

    def run(self) -> None:
        for _ in range(self.options.rounds):
            self.round = self.options.round or 1 + max(
                (each.round for each in self.results.all), default=0)
            self.half_rates.clear()
            for path in self.options.paths:
                self.run_round(path)


def list_of(choices: Iterable[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := set(text.split(",")) - set(choices):
            raise argparse.ArgumentTypeError(f"'{min(unknown)}' is none of {', '.join(choices)}")
        return text.split(",")
    return parse


def whole(least: int, most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not text.isdecimal() or not least <= int(text) <= most:
            raise argparse.ArgumentTypeError(f"'{text}' is no whole number from {least} to {most}")
        return int(text)
    return parse


def duration(text: str) -> float:
    if not 0 <= float(text) <= 3_600:
        raise argparse.ArgumentTypeError(f"'{text}' is not between 0 and 3600 seconds")
    return float(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)

    def add(name: str, kind: Callable[[str], object], default: object, text: str) -> None:
        parser.add_argument(name, type=kind, default=default,
                            help=text + ("" if default is None else " (default: %(default)s)"))

    add("--annulus", Path, Path(__file__).resolve().parent.parent / "build/annulus",
        "the program in a build directory")
    parser.add_argument("--build", action="append", default=[], metavar="NAME=PROGRAM[,CLIENT]",
                        help="a further build of Annulus; it may be repeated")
    add("--aeron-jar", Path, None, "aeron-all.jar; without it, Aeron is skipped")
    add("--valkey", str, os.environ.get("ANNULUS_VALKEY", "valkey-server"),
        "the program; if it is missing, Valkey is skipped")
    add("--contenders", lambda text: text.split(","), None,
        "only these of annulus, aeron-alike, aeron-best, valkey and the names of builds")
    add("--paths", list_of(PATHS), ",".join(PATHS), "how the client reaches the servers")
    add("--rows", list_of(ROWS), ",".join(ROWS), "what to measure")
    add("--rounds", whole(0, 1_000), 5, "with 0, it only prints the file of results")
    add("--rates", lambda text: list(map(whole(1, 10**8), text.split(","))), "50000",
        "the commands a second of the row `rates`, separated by commas")
    add("--keys", whole(64, 10**8), 100_000, "7000000 make 2 GB")
    add("--restart-mb", whole(1, 25_000), 2_000, "the size of the state in the row `restart`")
    add("--outstanding", whole(1, 32_768), 4_096, "the most commands in flight")
    add("--seconds", duration, 5, "the least length of a run")
    add("--checkpoints", whole(0, 1_000), 10, "the least checkpoints of Annulus that a run spans")
    add("--warmup", duration, 1, "seconds at the peak before the first run")
    add("--jvm-warmup", duration, 15, "seconds of mixed loads before Aeron's first run")
    add("--dir", Path, Path("/var/tmp"), "where the servers keep their data")
    add("--results", Path, None, "a file to which results are added; the tables cover all of it")
    add("--round", whole(1, 1_000), None, "add to this round of that file, instead of a new one")
    options = parser.parse_args()
    options.dir = options.dir.resolve()
    if options.round and options.rounds != 1:
        parser.error("--round needs --rounds 1")
    return options


def find_builds(options: argparse.Namespace) -> dict[str, Build]:
    ours = options.annulus.absolute()
    builds = {OURS: Build(ours, ours.parent / CLIENT)}
    for text in options.build:
        name, _, paths = text.partition("=")
        if not name or not paths or name in (*builds, CONTROL, *PEERS["udp"], *PEERS["redis"]):
            raise RaceError(f"--build {text}: give NAME=PROGRAM, with a name that is not taken")
        program, *named = (Path(path).absolute() for path in paths.split(","))
        beside = program.parent / CLIENT
        builds[name] = Build(program, named[0] if named else
                             beside if beside.exists() else builds[OURS].client)
    return builds


def choose_contenders(options: argparse.Namespace, builds: dict[str, Build]) -> list[str]:
    missing: dict[str, str] = {}
    if options.aeron_jar is None:
        missing |= dict.fromkeys(PEERS["udp"], "name aeron-all.jar with --aeron-jar")
    elif not options.aeron_jar.is_file():
        raise RaceError(f"--aeron-jar: {options.aeron_jar} is not a file")
    if valkey := shutil.which(options.valkey):
        options.valkey = Path(valkey).absolute()
    else:
        missing["valkey"] = f"there is no program '{options.valkey}'; name it with --valkey"
    known = [*builds, *dict.fromkeys(peer for path in options.paths for peer in PEERS[path])]
    chosen: list[str] = options.contenders or [name for name in known if name not in missing]
    for name in chosen:
        if name not in known or name in missing:
            raise RaceError(f"--contenders {name}: " +
                            missing.get(name, f"these paths have only {', '.join(known)}"))
    for name in [] if options.contenders else filter(missing.__contains__, known):
        print(f"{name} is skipped: {missing[name]}")
    for name in {OURS if each == "valkey" else each for each in chosen} & builds.keys():
        for program in builds[name].program, builds[name].client:
            if not os.access(program, os.X_OK):
                raise RaceError(f"there is no program {program}; build annulus and {CLIENT}")
    return chosen


def print_results(options: argparse.Namespace, results: list[Result]) -> None:
    print(f"\nUpdates of {options.keys:,} keys of {KEY_BYTES} B with values of {VALUE_BYTES} B, up "
          f"to {options.outstanding:,} in flight,\non {machine()} and in {options.dir}.\n"
          "Every reply was checked. Figures are medians, with their range over the rounds.\n")
    print(*sorted({f"{each.contender}: {each.version}" for each in results}), sep="\n", end="\n\n")
    print(*tables(results, options.checkpoints), "What is unfair:", sep="\n\n")
    print(*remarks(results), sep="\n")


def run_and_print(options: argparse.Namespace) -> None:
    builds = find_builds(options)
    if options.rounds:
        options.contenders = choose_contenders(options, builds)
    conditions = {"keys": options.keys, "outstanding": options.outstanding,
                  "checkpoints": options.checkpoints, "dir": str(options.dir), "machine": machine()}
    results = Results(options.results, conditions)
    try:
        with tempfile.TemporaryDirectory(prefix="race-") as classes:
            uses_aeron = options.rounds and set(options.contenders) & set(PEERS["udp"])
            class_path = (aeron.compile_store(options.aeron_jar.absolute(), Path(classes))
                          if uses_aeron else "")
            Race(options, builds, class_path, results).run()
    finally:
        if results.all:
            print_results(options, results.all)


def main() -> int:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        run_and_print(options)
    except (RaceError, OSError, subprocess.TimeoutExpired) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
