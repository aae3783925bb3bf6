#!/usr/bin/env python3
"""The experiments behind `annulus bench papers` give results of the right shape. The emulated round
trips are so long that the speed of the machine hardly matters.

usage: papers.py ANNULUS
"""

import json
import sys

from harness.process import run, workspace


def bench(directory, options):
    """Returns what it prints, and its results by their labels."""
    path = directory / "results.json"
    text = run(sys.argv[1], "bench", *options.split(), "--rounds", 1, "--json", path, timeout=600)
    return text, {each["label"]: each for each in map(json.loads, path.read_text().splitlines())}


def speculation_hides_the_execution_of_scripts(directory):
    _, results = bench(directory, "speculation --part emulated --commands scripts --keys 2000 "
                                  "--round-trip-us 1000 --seconds 3")
    extra = results["scripts, emulated, 32 in a batch"]["extra"]
    assert extra["response_time_cut_percent"] > 3 + abs(extra["control_percent"]), extra


def every_load_runs_on_several_groups(directory):
    _, results = bench(directory, "partitions --groups 2 --keys 10000 --seconds 0.01 --warmup 0.01")
    divided = [each for each in results.values() if each["config"]["groups"] == "2"]
    assert len(divided) == 6 and all(each["commands_per_second"] > 0 for each in divided), results


def the_page_has_the_table_and_the_plot(directory):
    page = directory / "papers.html"
    text, results = bench(directory, f"papers --part replication --page {page}")
    label = "Response time with replication, relative to one server"
    assert results[label]["extra"]["ours"] > 0 and label in text and "[1 of 1" in text, text
    html = page.read_text()
    assert f"<td>{label}</td>" in html and html.count("<svg") == 1 and "<?xml" not in html, html


if __name__ == "__main__":
    for case in (speculation_hides_the_execution_of_scripts, every_load_runs_on_several_groups,
                 the_page_has_the_table_and_the_plot):
        with workspace() as folder:
            case(folder)
