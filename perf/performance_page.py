#!/usr/bin/env python3
"""Measures every figure of the README and of the two pages of results, and rewrites those.

Only the plot and the text between the pages' markers change, and only after all experiments have
succeeded. The raw results are kept, so --resume writes the pages again without measuring.
"""

import argparse
import json
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
README = "README.md"
OVERVIEW = "docs/operating/performance.md"
DETAILS = "docs/internals/experiments.md"
PLOT = "docs/latency.svg"
BENCH = "annulus bench"
RACE = "perf/race.py"
ROUNDS = 3
QUANTILES = {"p50": "median", "p99": "p99", "p999": "p99.9"}

Result = dict[str, Any]  # One line of `annulus bench --json`.


class PageError(Exception):
    """The pages cannot be written. The text says why."""


@dataclass(frozen=True)
class Experiment:
    """Runs of one program. A word such as "2|0.1" has its value for --brief second."""

    words: str
    # These options take turns, with one result each. Without any, the command has its own rounds.
    variants: tuple[str, ...] = ()
    program: str = BENCH

    def commands(self, brief: bool) -> list[str]:
        """Returns the commands of one round."""
        variants = self.variants or (f"--rounds {ROUNDS}|1",)
        return [" ".join(word.split("|")[-brief] for word in f"{self.words} {variant}".split())
                for variant in variants]


EXPERIMENTS = {
    "emulated": Experiment(
        "emulate --cores 16 --keys 100000|2000 --warmup 0.1|0.01 --seconds 0.1|0.01 --rounds 4|1",
        ("--rates 100000", "--rates 1000000", "--rates 2000000", "--rates 0")),
    "measured": Experiment(
        "--contenders annulus --paths udp --rows peak,rates --rates 10000,50000,100000 "
        "--keys 100000|2000 --warmup 1|0.05 --seconds 10|0.2 --checkpoints 1|0", program=RACE),
    "groups": Experiment(
        "partitions --groups 4 --load ranges-within,scripts --keys 100000|10000 "
        "--warmup 0.05|0.01 --seconds 0.05|0.01"),
    "groups-updates": Experiment(
        "emulate --cores 4 --keys 100000|2000 --warmup 0.05|0.01 --seconds 0.05|0.01 --rounds 1",
        ("--groups 1", "--groups 4")),
    "recovery": Experiment(
        "recovery --part replica --state-mb 256|4 --old-batches 10000|100 --log-mb 256|64 "
        "--dependent 0"),
    "speculation": Experiment(
        "speculation --part disk --commands ranges --keys 100000|2000 --log-mb 512|64 "
        "--seconds 0.5"),
    "execution": Experiment(
        "execution --part workloads --keys 200000|10000 --commands 200000|2000"),
}


def command_line(experiment: Experiment, command: str, annulus: Path, results: str) -> list[str]:
    if experiment.program == BENCH:
        return [str(annulus), "bench", *command.split(), "--json", results]
    return [sys.executable, str(ROOT / RACE), "--annulus", str(annulus), *command.split(),
            "--results", results]


def as_bench_results(race: list[Result]) -> list[Result]:
    """Takes the file of a race, whose first line has the conditions."""
    cores, cpu = race[0]["machine"].removesuffix(")").split(" cores (", 1)
    return [{"machine": {"cores": cores, "cpu": cpu,
                         "commit": each["version"].split("commit ")[1].split(",")[0]},
             "config": {"rate": str(each["figures"].get("rate", 0))},
             "commands_per_second": each["figures"]["per_second"],
             "latency_us": {name: 1e3 * each["figures"].get(f"{name}_ms", 0) for name in QUANTILES},
             "stalled_percent": each["figures"]["stalled_percent"]} for each in race[1:]]


def measure(name: str, arguments: argparse.Namespace) -> list[Result]:
    experiment = EXPERIMENTS[name]
    rounds = ROUNDS if experiment.variants and not arguments.brief else 1
    commands = experiment.commands(arguments.brief) * rounds
    results = arguments.results / f"{name}.json"
    finished = results.with_suffix(".commands")
    listed = "".join(f"{experiment.program} {command}\n" for command in commands)
    if not (finished.exists() and finished.read_text() == listed):
        # The path is absolute, because the experiments run in another directory.
        if (annulus := shutil.which(arguments.annulus)) is None:
            raise PageError(f"there is no program '{arguments.annulus}'; name it with --annulus")
        for path in results, finished:
            path.unlink(missing_ok=True)
        start = time.monotonic()
        for command in commands:
            print(experiment.program, command, flush=True)
            words = command_line(experiment, command, Path(annulus).absolute(), results.name)
            if subprocess.run(words, cwd=arguments.results).returncode:
                raise PageError(f"the experiment '{name}' failed; --resume continues with it")
        finished.write_text(listed)
        print(f"{name} took {time.monotonic() - start:.0f} s\n", flush=True)
    lines = [json.loads(line) for line in results.read_text().splitlines()]
    return as_bench_results(lines) if experiment.program == RACE else lines


def by_variant(results: dict[str, list[Result]], name: str) -> list[list[Result]]:
    """Returns the rounds of each variant. Those of a race are its rates, and then its peak."""
    if EXPERIMENTS[name].program == RACE:
        rates = sorted({offered([each]) for each in results[name]}, key=lambda r: (r == 0, r))
        return [[each for each in results[name] if offered([each]) == rate] for rate in rates]
    count = len(EXPERIMENTS[name].variants)
    return [results[name][variant::count] for variant in range(count)]


def find(results: list[Result], label: str) -> Result:
    found = [result for result in results if label in result["label"]]
    if len(found) != 1:
        raise PageError(f"{len(found)} results have the label '{label}'; update this script")
    return found[0]


def number(value: float) -> str:
    """Rounds to three digits, because no figure repeats better than that."""
    value = float(f"{value:.3g}")
    decimals = 0 if abs(value) >= 100 else 1 if abs(value) >= 10 else 2
    return f"{value:,.{decimals}f}"


def spread(values: Iterable[float]) -> str:
    ordered = sorted(values)
    median, least, most = map(number, (statistics.median(ordered), ordered[0], ordered[-1]))
    return median if least == most else f"{median} ({least} to {most})"


def noted(result: Result, name: str, ends: tuple[str, str] = ("_least", "_most")) -> str:
    """Returns a figure whose spread the experiment has computed."""
    if result["extra"][name] is None:
        raise PageError(f"'{result['label']}' has no {name}, because a round completed no command; "
                        "measure again on an idle machine")
    return spread(result["extra"][name + end] for end in ("", *ends))


def table(header: list[str], rows: Iterable[list[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def machine_text(results: dict[str, list[Result]], brief: bool) -> str:
    texts = {"The machine has {cores} cores ({cpu}). The version of Annulus is `{commit}`."
             .format(**result["machine"]) for each in results.values() for result in each}
    if len(texts) != 1:
        raise PageError("the results are of different machines or builds; run without --resume")
    warning = "\n**These figures are from a brief test run, and are not representative.**"
    stalled = spread(each["stalled_percent"] for each in results["measured"])
    return (f"{texts.pop()}\nDuring the measured rows, its host stalled it for {stalled} % of the "
            f"time.{warning if brief else ''}")


def offered(rounds: list[Result]) -> float:
    """Returns 0 for a closed loop."""
    rate = rounds[0]["config"]["rate"]
    return 0 if rate == "closed loop" else float(rate.replace(",", ""))


def latency_table(results: dict[str, list[Result]]) -> str:
    conditions = {
        "emulated": "DPDK, {cores} cores each, {gigabits_per_second} Gbit/s, "
                    "round trip {round_trip_us} µs",
        "measured": "kernel UDP, servers and client on {machine_cores} cores"}
    rows = []
    for how, text in conditions.items():
        for rounds in by_variant(results, how):
            rate = offered(rounds)
            answered = spread(each["commands_per_second"] for each in rounds)
            # The latency of a closed loop only tells how many commands are in flight.
            latencies = [spread(each["latency_us"][quantile] for each in rounds) if rate else ""
                         for quantile in QUANTILES]
            where = text.format(**rounds[0]["config"], machine_cores=rounds[0]["machine"]["cores"])
            rows.append([f"{how}: {where}", number(rate) if rate else f"peak: {answered}",
                         *latencies])
    units = [f"{name}, µs" for name in QUANTILES.values()]
    return table(["conditions", "updates a second", *units], rows)


def latency_plot(results: dict[str, list[Result]]) -> str:
    """Returns an SVG in which a bar spans the rounds."""
    curves, data = [], ""
    for how, transport, dashes, mark in ("emulated", "DPDK", 1, 7), ("measured", "UDP", 2, 6):
        points = [rounds for rounds in by_variant(results, how) if offered(rounds)]
        for (quantile, name), color in zip(QUANTILES.items(), ("#0072b2", "#e69f00", "#b2182b")):
            curves.append(f"'-' with yerrorlines lw 2 dt {dashes} pt {mark} ps 0.7 lc '{color}' "
                          f"title '{name}, {how} {transport}'")
            for rounds in points:
                values = [each["latency_us"][quantile] for each in rounds]
                data += (f"{offered(rounds)} {statistics.median(values)} {min(values)} "
                         f"{max(values)}\n")
            data += "e\n"
    script = f"""set terminal svg size 860,380 font 'sans-serif,14' background 'white'
        set logscale xy; set grid; set key outside Left reverse; set bars 0.5
        set xtics ('10,000' 1e4, '100,000' 1e5, '1,000,000' 1e6)
        set ytics ('100 µs' 1e2, '1 ms' 1e3, '10 ms' 1e4, '100 ms' 1e5, '1 s' 1e6)
        set xlabel 'updates offered a second'; set ylabel 'latency'
        set autoscale yfix; set offsets 0, 0, graph 0.08, graph 0.08
        plot [7e3:3e6] {", ".join(curves)}\n{data}"""
    return subprocess.run(["gnuplot"], input=script, encoding="utf-8", stdout=subprocess.PIPE,
                          check=True).stdout


def groups_table(results: dict[str, list[Result]]) -> str:
    rows = [[four["label"].removesuffix(", 4 groups"), noted(one, "per_second"),
             noted(four, "throughput_to_one_partition")]
            for one, four in zip(results["groups"][::2], results["groups"][1::2])]
    ones, fours = ([each["commands_per_second"] for each in rounds]
                   for rounds in by_variant(results, "groups-updates"))
    rows.append(["updates of 288 bytes", spread(ones),
                 spread(four / one for one, four in zip(ones, fours))])
    return table(["emulated load", "one group, commands a second", "four groups, relative to one"],
                 rows)


def speculation_table(results: list[Result]) -> str:
    figures = ["response_time_cut_percent", "control_percent", "default_cut_percent"]
    return table(["ranges in a batch", "time saved, %", "control, %", "by default, %"],
                 ([result["config"]["batch"],
                   *(noted(result, name, ("_low", "_high")) for name in figures)]
                  for result in results if result["label"].endswith("in a batch")))


def recovery_table(results: list[Result]) -> str:
    rows = []
    for result in results:
        paper_ms = result["extra"].get("paper_first_ms")
        rows.append([f"`{result['config']['recovery']}`", noted(result, "first_ms"),
                     number(result["extra"]["bytes_by_first"] / 1e6), noted(result, "loaded_ms"),
                     f"{paper_ms:,.0f}" if paper_ms else "not tried"])
    return table(["mode", "first new command, ms", "MB loaded by then", "caught up, ms",
                  "ICDCS'17: first new command, ms"], rows)


def execution_table(results: list[Result]) -> str:
    modes = ["ranges", "graph", "bitmap"]
    rows = []
    for result in results:
        commands, single, _ = result["label"].partition(", one worker")
        if single:
            rows.append([commands.replace("ranges", "B-tree ranges"),
                         *(noted(find(results, f"{commands}, 2 workers, {mode}"),
                                 "ratio_to_one_worker") for mode in modes)])
    return table(["commands", *(f"`{mode}`" for mode in modes)], rows)


def fill(name: str, blocks: dict[str, str]) -> str:
    page = (ROOT / name).read_text()
    for block, text in blocks.items():
        found = re.search(f"<!-- generated: {block} -->\n(.*?)<!-- end -->", page, re.S)
        if not found:
            raise PageError(f"{name} lacks the marker '<!-- generated: {block} -->' or its end")
        page = f"{page[:found.start(1)]}\n{text}\n\n{page[found.end(1):]}"
    return page


def write_pages(arguments: argparse.Namespace) -> None:
    if shutil.which("gnuplot") is None:
        raise PageError("the plot needs gnuplot; install gnuplot-nox")
    arguments.results.mkdir(parents=True, exist_ok=True)
    for name in [] if arguments.resume else EXPERIMENTS:
        (arguments.results / f"{name}.commands").unlink(missing_ok=True)
    results = {name: measure(name, arguments) for name in EXPERIMENTS}
    files = {
        README: fill(README, {"latency": latency_table(results)}),
        OVERVIEW: fill(OVERVIEW, {"machine": machine_text(results, arguments.brief),
                                  "groups": groups_table(results)}),
        DETAILS: fill(DETAILS, {"speculation": speculation_table(results["speculation"]),
                                "recovery": recovery_table(results["recovery"]),
                                "execution": execution_table(results["execution"])}),
        PLOT: latency_plot(results)}
    for name, text in files.items():
        (arguments.output / name).parent.mkdir(parents=True, exist_ok=True)
        (arguments.output / name).write_text(text)
    print(f"wrote {', '.join(files)} in {arguments.output}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--annulus", default=str(ROOT / "build/annulus"), metavar="PROGRAM",
                        help="the program to measure (default: build/annulus)")
    parser.add_argument("--results", type=Path, metavar="DIRECTORY",
                        help="where the results are kept as JSON, on the disk to measure "
                             "(default: perf/results in the output)")
    parser.add_argument("--output", type=Path, default=ROOT, metavar="DIRECTORY",
                        help="where README.md and docs/ are written (default: this source tree)")
    parser.add_argument("--resume", action="store_true",
                        help="keep the results of the experiments that the last run finished")
    parser.add_argument("--brief", action="store_true",
                        help="run each experiment only long enough to test it")
    arguments = parser.parse_args()
    arguments.results = arguments.results or arguments.output / "perf/results"
    try:
        write_pages(arguments)
    except (PageError, OSError, subprocess.CalledProcessError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
