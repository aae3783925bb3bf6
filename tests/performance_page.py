#!/usr/bin/env python3
"""The pages have the figures of the kept results, and perf/performance_page.py can measure them
again. The chart of `annulus bench cluster` agrees with its raw results.

usage: performance_page.py ANNULUS
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
PAGES = ["README.md", "docs/operating/performance.md", "docs/internals/experiments.md"]
SCRIPT = [sys.executable, ROOT / "perf/performance_page.py"]


def read_results(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def outline(page):
    """Returns the prose, and the first cell of each row without its numbers."""
    return (re.sub(r"<!-- generated.*?<!-- end -->", "", page, flags=re.S),
            [re.sub(r"\d+", "", cell) for cell in re.findall(r"^\| (.*?) \|", page, re.M)])


def pages_have_the_kept_results(_, directory):
    shutil.copytree(ROOT / "perf/results", directory / "perf/results")
    subprocess.run([*SCRIPT, "--resume", "--annulus", "absent", "--output", directory], check=True)
    for name in PAGES:
        assert (directory / name).read_text() == (ROOT / name).read_text(), name


def brief_run_writes_the_same_outline(annulus, directory):
    command = [*SCRIPT, "--brief", "--annulus", annulus, "--output", directory]
    subprocess.run(command, check=True)
    for name in PAGES:
        written = (directory / name).read_text()
        assert outline(written) == outline((ROOT / name).read_text()), written
    p99 = next(1e3 * each["figures"]["p99_ms"] for each in
               read_results(directory / "perf/results/measured.json") if each.get("row") == "rates")
    row = re.search(r"^\| measured.*", (directory / "README.md").read_text(), re.M)[0]
    assert abs(float(row.split("|")[4].replace(",", "")) / p99 - 1) < 0.01, (row, p99)
    assert "p99.9, emulated" in "".join(
        ElementTree.parse(directory / "docs/latency.svg").getroot().itertext())
    resumed = subprocess.check_output([*command, "--resume"], text=True)
    assert resumed.startswith("wrote "), resumed


def chart_has_the_ratio_of_each_workload(annulus, directory):
    words = ("bench cluster --rounds 1 --seconds 0.05 --warmup 0 --keys 2000 "
             "--log-mb 64").split()
    for more in "--svg chart.svg --json cluster.json", "--delay-us 100":
        subprocess.run([annulus, *words, *more.split()], cwd=directory, check=True)
    chart = ElementTree.parse(directory / "chart.svg").getroot()
    texts = [element.text for element in chart]
    bars = [each for each in chart if each.get("class") in ("faster", "slower")]
    axis = next(each.get("x") for each in chart if each.get("class") == "ink")
    results = read_results(directory / "cluster.json")
    for ours, theirs, bar in zip(results[::2], results[1::2], bars[:-1], strict=True):
        label = ours["label"].removeprefix("Annulus: ")
        ratio = ours["commands_per_second"] / theirs["commands_per_second"]
        assert bar.get("class") == ("slower" if ratio < 1 else "faster"), (label, ratio)
        assert int(bar.get("x")) + (int(bar.get("width")) if ratio < 1 else 0) == int(axis), label
        assert texts[texts.index(label) + 2] == f"{ratio:.2f}", (label, ratio)


def wrong_options_are_refused(annulus, directory):
    for options, message in [("--svg missing/chart.svg", "cannot be written"),
                             ("--svg chart --json ./chart", "would replace the results"),
                             ("--delay-us 100 --transport udp", "needs --transport memif"),
                             ("--workload nothing", "get-pipelined")]:
        run = subprocess.run([annulus, "bench", "cluster", *options.split()], capture_output=True,
                             text=True, timeout=60, cwd=directory)
        assert run.returncode != 0 and message in run.stderr, run


if __name__ == "__main__":
    for case in (pages_have_the_kept_results, wrong_options_are_refused,
                 brief_run_writes_the_same_outline, chart_has_the_ratio_of_each_workload):
        with tempfile.TemporaryDirectory() as folder:
            case(Path(sys.argv[1]).absolute(), Path(folder))
