#!/usr/bin/env python3
"""Runs perf/performance_page.py briefly, and compares its pages and chart with the raw results.

usage: performance_page.py ANNULUS
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent


def outline(page):
    """Returns the prose, and the first cell of each row of the tables."""
    return (re.sub(r"<!-- generated.*?<!-- end -->", "", page, flags=re.S),
            re.findall(r"^\| (.*?) \|", page, re.M))


def check(directory):
    for name in "operating/performance.md", "internals/experiments.md":
        written = (directory / name).read_text()
        assert outline(written) == outline((ROOT / "docs" / name).read_text()), written
    page = (directory / "operating/performance.md").read_text()
    chart = ElementTree.parse(directory / "operating/workloads.svg").getroot()
    texts = [element.text for element in chart]
    bars = [each for each in chart if each.get("class") in ("faster", "slower")]
    axis = next(each.get("x") for each in chart if each.get("class") == "ink")
    results = [json.loads(line) for line in (directory / "cluster.json").read_text().splitlines()]
    for ours, theirs, bar in zip(results[::2], results[1::2], bars[:-1], strict=True):
        label = ours["label"].removeprefix("Annulus: ")
        ratio = ours["commands_per_second"] / theirs["commands_per_second"]
        assert bar.get("class") == ("slower" if ratio < 1 else "faster"), (label, ratio)
        assert int(bar.get("x")) + (int(bar.get("width")) if ratio < 1 else 0) == int(axis), label
        assert texts[texts.index(label) + 2] == f"{ratio:.2f}", (label, ratio)
        assert re.search(rf"\| {label} \|.* {ours['latency_us']['p99']:,.0f} \|", page), label


def main(annulus):
    for options, message in [("--part costs --svg chart.svg", "use --part workloads"),
                             ("--part workloads --plot chart.png", "use --svg"),
                             ("--svg missing/chart.svg", "cannot be written"),
                             ("--delay-us 100", "needs --part workloads"),
                             ("--workload nothing", "get-pipelined")]:
        run = subprocess.run([annulus, "bench", "cluster", *options.split()], capture_output=True,
                             text=True, timeout=60)
        assert run.returncode != 0 and message in run.stderr, run
    with tempfile.TemporaryDirectory() as directory:
        command = [sys.executable, ROOT / "perf/performance_page.py", "--brief", "--annulus",
                   Path(annulus).absolute(), "--results", directory, "--output", directory]
        subprocess.run(command, check=True)
        check(Path(directory))
        resumed = subprocess.check_output([*command, "--resume"], text=True)
        assert resumed.startswith("wrote "), resumed


if __name__ == "__main__":
    main(sys.argv[1])
