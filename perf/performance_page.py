#!/usr/bin/env python3
"""Measures the generated tables of the two pages of results, and rewrites them and the chart.

Only the text between the pages' markers changes, and only after all experiments have succeeded.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
OVERVIEW = "operating/performance.md"
DETAILS = "internals/experiments.md"
CHART = "workloads.svg"
ROUNDS = 3

# A pair has the value for --brief second.
WORKLOADS: dict[str, object] = {"part": "workloads", "seconds": (2, 0.05), "warmup": (0.3, 0),
                                "keys": (100_000, 2_000), "log-mb": (256, 64)}
CHECKPOINTS: dict[str, object] = {"part": "cost", "keys": (120_000, 4_000), "seconds": (2, 1),
                                  "warmup": (0.5, 0), "log-mb": (6_144, 1_024)}
# The options of each run of `annulus bench`. Its name begins with that of the experiment.
EXPERIMENTS: dict[str, dict[str, object]] = {
    "network": {"mtu": 1_500, "seconds": (2, 0.1), "warmup": (0.3, 0.05)},
    "cluster": {**WORKLOADS, "svg": CHART},
    "cluster-delayed": {**WORKLOADS, "delay-us": 100},
    "checkpoint-small": {**CHECKPOINTS, "keys": (20_000, 2_000)},
    "checkpoint-large": CHECKPOINTS,
    "checkpoint-tmpfs": {**CHECKPOINTS, "checkpoint-dir": "/dev/shm"},
    "recovery": {"part": "replica", "state-mb": (512, 4), "old-batches": (20_000, 100),
                 "log-mb": (512, 64), "dependent": "0,5"},
    "execution": {"rounds": (15, 1), "part": "workloads", "keys": (200_000, 10_000),
                  "commands": (200_000, 2_000)},
}

Result = dict[str, Any]  # One line of `annulus bench --json`.


class PageError(Exception):
    """The page cannot be written. The text says why."""


def command_of(experiment: str, brief: bool) -> list[str]:
    words = ["bench", experiment.partition("-")[0]]
    options: dict[str, object] = {"rounds": (ROUNDS, 1)}
    for name, value in (options | EXPERIMENTS[experiment]).items():
        words += [f"--{name}", str(value[brief] if isinstance(value, tuple) else value)]
    return words


def measure(experiment: str, arguments: argparse.Namespace) -> list[Result]:
    command = command_of(experiment, arguments.brief)
    if experiment.startswith("cluster") and arguments.server:
        command += ["--server", arguments.server]
    results = arguments.results / f"{experiment}.json"
    finished = results.with_suffix(".finished")
    if not (finished.exists() and finished.read_text() == " ".join(command)):
        for path in results, finished:
            path.unlink(missing_ok=True)
        print("annulus", *command, flush=True)
        start = time.monotonic()
        if subprocess.run([arguments.annulus, *command, "--json", results.name],
                          cwd=arguments.results).returncode != 0:
            raise PageError(f"bench {experiment} failed; --resume continues with it")
        finished.write_text(" ".join(command))
        print(f"bench {experiment} took {time.monotonic() - start:.0f} s\n", flush=True)
    return [json.loads(line) for line in results.read_text().splitlines()]


def find(results: list[Result], label: str) -> Result:
    found = [result for result in results if label in result["label"]]
    if len(found) != 1:
        raise PageError(f"{len(found)} results have the label '{label}'; update this script")
    return found[0]


def number(value: float) -> str:
    decimals = 0 if abs(value) >= 100 else 1 if abs(value) >= 10 else 2
    return f"{value:,.{decimals}f}"


def spread(result: Result, name: str) -> str:
    if result["extra"][name] is None:
        raise PageError(f"'{result['label']}' has no {name}, because a round completed no command; "
                        "measure again on an idle machine")
    median, least, most = (number(result["extra"][name + end]) for end in ("", "_least", "_most"))
    return median if least == most else f"{median} ({least} to {most})"


def table(header: list[str], rows: Iterable[list[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def machine_text(results: Iterable[list[Result]], brief: bool) -> str:
    texts = {"The machine has {cores} cores ({cpu}). The version of Annulus is `{commit}`."
             .format(**each[0]["machine"]) for each in results}
    if len(texts) != 1:
        raise PageError("the results are of different machines or builds; run without --resume")
    warning = "\n**These figures are from a brief test run, and are not representative.**"
    return texts.pop() + (warning if brief else "")


def network_table(results: list[Result]) -> str:
    """Loss can be injected into kernel UDP only with privileges, so that row may be incomplete."""
    by_label = {result["label"]: result for result in results}

    def cells(label: str) -> list[str]:
        if (result := by_label.get(label)) is None:
            return ["not measured", "", ""]
        return [spread(result, "commands_per_second"),
                *(f"{result['latency_us'][quantile]:,.0f}" for quantile in ("p50", "p99"))]

    return table(
        ["load", "DPDK, commands/s", "median, µs", "p99", "UDP, commands/s", "median, µs", "p99"],
        ([load, *cells(f"DPDK (memif), MTU 1500, {load}"), *cells(f"kernel UDP, MTU 1500, {load}")]
         for load in ("one at a time", "50 % of peak offered", "peak", "1 % loss")))


def delay_table(results: list[Result]) -> str:
    return table(
        ["workload", "commands/s", f"relative to {results[1]['label'].split()[0]}", "median, µs"],
        ([ours["label"].partition(": ")[2], spread(ours, "per_second"), spread(ours, "ratio"),
          f"{ours['latency_us']['p50']:,.0f}"]
         for ours in results[::2]))


def workloads_table(results: list[Result]) -> str:
    other = results[1]["label"].split()[0]
    return table(
        ["workload", "connections", "pipeline", "Annulus, median", "p99",
         f"{other}, median", "p99"],
        ([ours["label"].partition(": ")[2], ours["config"]["connections"],
          ours["config"]["pipeline"],
          *(f"{each['latency_us'][quantile]:,.0f}"
            for each in (ours, theirs) for quantile in ("p50", "p99"))]
         for ours, theirs in zip(results[::2], results[1::2])))


def checkpoints_table(results: dict[str, list[Result]]) -> str:
    rows = []
    for name, state in ("small", "small"), ("large", "large"), ("tmpfs", "large, on tmpfs"):
        off, on = (find(results[f"checkpoint-{name}"], f"checkpoints {setting}")
                   for setting in ("off", "on"))
        megabytes = int(on["config"]["keys"]) * int(on["config"]["value_bytes"]) / 1e6
        rows.append([state, f"{megabytes:.0f}",
                     *(number(each["commands_per_second"] / 1e3) for each in (off, on)),
                     spread(on, "throughput_ratio")])
    return table(["state", "MB", "without checkpoints, 1,000 commands/s", "with them", "ratio"],
                 rows)


def recovery_table(results: list[Result]) -> str:
    rows = []
    for result in results:
        share = result["label"].rpartition(", ")[2]
        classic = find([each for each in results if each["label"].endswith(", " + share)],
                       ", classic,")["extra"]
        extra = result["extra"]
        paper_ms = extra.get("paper_first_ms")
        paper = [paper_ms, classic["paper_first_ms"] / paper_ms] if paper_ms else []
        rows.append([f"`{result['config']['recovery']}`", share.removesuffix(" dependent"),
                     spread(result, "loaded_ms"), spread(result, "first_ms"),
                     number(extra["bytes_by_first"] / 1e6), f"{extra['run_before_tail']:,.0f}",
                     number(1 / extra["gamma"]),
                     *([number(figure) for figure in paper] or ["", ""])])
    return table(["mode", "dependent", "caught up, ms", "first new command, ms",
                  "MB loaded by then", "commands that passed a tail", "speedup",
                  "ICDCS'17: first new command, ms", "speedup"], rows)


def execution_table(results: list[Result]) -> str:
    modes = ["ranges", "graph", "bitmap"]
    rows = []
    for result in results:
        commands, single, _ = result["label"].partition(", one worker")
        if single:
            rows.append([commands.replace("ranges", "B-tree ranges"),
                         number(result["commands_per_second"] / 1e3),
                         *(spread(find(results, f"{commands}, 2 workers, {mode}"),
                                  "ratio_to_one_worker") for mode in modes)])
    return table(["commands", "one worker, 1,000 commands/s", *(f"`{mode}`" for mode in modes)],
                 rows)


def fill(path: Path, blocks: dict[str, str]) -> str:
    page = path.read_text()
    for name, text in blocks.items():
        found = re.search(f"<!-- generated: {name} -->\n(.*?)<!-- end -->", page, re.S)
        if not found:
            raise PageError(f"{path} lacks the marker '<!-- generated: {name} -->' or its end")
        page = f"{page[:found.start(1)]}\n{text}\n\n{page[found.end(1):]}"
    return page


def write_pages(arguments: argparse.Namespace) -> None:
    overview_path, details_path = arguments.output / OVERVIEW, arguments.output / DETAILS
    for directory in arguments.results, overview_path.parent, details_path.parent:
        directory.mkdir(parents=True, exist_ok=True)
    for name in [] if arguments.resume else EXPERIMENTS:
        (arguments.results / f"{name}.finished").unlink(missing_ok=True)
    results = {name: measure(name, arguments) for name in EXPERIMENTS}
    overview = fill(DOCS / OVERVIEW, {
        "machine": machine_text(results.values(), arguments.brief),
        "network": network_table(results["network"]),
        "workloads": workloads_table(results["cluster"]),
        "delay": delay_table(results["cluster-delayed"])})
    details = fill(DOCS / DETAILS, {
        "checkpoints": checkpoints_table(results),
        "recovery": recovery_table(results["recovery"]),
        "execution": execution_table(results["execution"]),
        "commands": "\n".join(f"- `annulus {' '.join(command_of(name, arguments.brief))}`"
                              for name in EXPERIMENTS)})
    overview_path.with_name(CHART).write_bytes((arguments.results / CHART).read_bytes())
    overview_path.write_text(overview)
    details_path.write_text(details)
    print(f"wrote {OVERVIEW}, {DETAILS} and {CHART} in {arguments.output}")


def program(name: str) -> str:
    """Returns an absolute path, because the experiments run in another directory."""
    path = shutil.which(name)
    if path is None:
        raise argparse.ArgumentTypeError(f"there is no program '{name}'")
    return str(Path(path).absolute())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--annulus", type=program, default=str(ROOT / "build/annulus"),
                        metavar="PROGRAM", help="the program to measure (default: build/annulus)")
    parser.add_argument("--server", type=program, metavar="PROGRAM",
                        help="the program to compare with (default: valkey-server if it is "
                             "installed, and redis-server otherwise)")
    parser.add_argument("--results", type=Path, default=ROOT / "build/performance",
                        metavar="DIRECTORY",
                        help="where the results are kept as JSON (default: build/performance)")
    parser.add_argument("--output", type=Path, default=DOCS, metavar="DIRECTORY",
                        help="where the pages and the chart are written (default: docs)")
    parser.add_argument("--resume", action="store_true",
                        help="keep the results of the experiments that the last run finished")
    parser.add_argument("--brief", action="store_true",
                        help="run each experiment only long enough to test it")
    try:
        write_pages(parser.parse_args())
    except (PageError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
