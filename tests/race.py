#!/usr/bin/env python3
"""perf/race.py measures every row, keeps its results, and stops at a wrong reply. Aeron takes part
only if $AERON_JAR names its jar.

usage: race.py ANNULUS PATHS
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

PERF = Path(__file__).resolve().parent.parent / "perf"
sys.path.insert(0, str(PERF))
from contest.annulus import AnnulusRedisPort, Build
from contest.processes import RaceError
from contest.system import Work, logged_in

ANNULUS, PATHS = Path(sys.argv[1]).absolute(), sys.argv[2].split(",")
BRIEF = ("--rounds 1 --keys 2000 --restart-mb 2 --outstanding 256 --seconds 0.3 --checkpoints 0 "
         "--warmup 0.1 --jvm-warmup 0 --rates 2000 --valkey absent").split()
ROWS = {"peak", "lone", "rates", "half", "fresh", "failover", "restart"}


def race(directory, options, status=0):
    ended = subprocess.run([sys.executable, PERF / "race.py", "--annulus", ANNULUS, *BRIEF,
                            "--dir", directory, "--results", directory / "results",
                            *options.split()], capture_output=True, text=True)
    assert ended.returncode == status, ended.stdout + ended.stderr
    assert not list(directory.glob("race-*"))
    return ended.stdout + ended.stderr


def figures_of(directory, contender, path):
    lines = map(json.loads, (directory / "results").read_text().splitlines()[1:])
    return {each["row"]: each["figures"] for each in lines
            if (each["contender"], each["path"]) == (contender, path)}


def every_row_is_measured(directory):
    printed = race(directory, "--paths " + ",".join(PATHS))
    assert "aeron-alike is skipped" in printed and "valkey is skipped" in printed, printed
    assert "annulus / control" in printed and "What is unfair" in printed, printed
    for path in PATHS:
        ours = figures_of(directory, "annulus", path)
        assert ours.keys() == ROWS, ours
        assert ours["half"]["rate"] == ours["fresh"]["rate"] == ours["peak"]["per_second"] // 2
        assert ours["peak"]["server_cpu_us"] > 0 and ours["rates"]["per_second"] < 2_600, ours
        # A follower's death would cause no pause, and an election waits for missing heartbeats.
        assert ours["failover"]["pause_ms"] > 20, ours
        assert figures_of(directory, "control", path)["fresh"]["checkpoints"] == 0


def a_run_spans_its_checkpoints(directory):
    race(directory, "--paths udp --rows peak --checkpoints 2 --outstanding 4096")
    assert figures_of(directory, "annulus", "udp")["peak"]["checkpoints"] >= 2


def later_commands_add_rounds(directory):
    # Debian's Redis stands in for Valkey.
    options = (f"--paths redis --rows peak,restart --build other={ANNULUS} "
               f"--valkey {shutil.which('redis-server')}")
    first = race(directory, options)
    second = race(directory, options + " --rows peak")
    assert first.index("annulus, peak") < first.index("other, peak"), first
    assert second.index("other, peak") < second.index("annulus, peak"), second
    tables = race(directory, "--rounds 0")
    assert re.search(r"^annulus / valkey +2 +[\d.]+", tables, re.M) and second.endswith(tables)
    assert "other conditions" in race(directory, "--keys 3000", status=1)


def a_changed_value_voids_the_run(directory):
    build = Build(ANNULUS, ANNULUS.parent / "perf/race_client")
    with closing(AnnulusRedisPort(Work(100, 64), directory, build)) as system:
        system.start()
        system.client.step("fill")
        logged_in("127.0.0.1", system.port, system.password(), 10).call("SET 00000007 changed")
        try:
            system.client.step("verify")
        except RaceError as error:
            assert "a read of key 7 got the wrong reply" in str(error), error
        else:
            raise AssertionError("the client has accepted the value")


def wrong_options_are_refused(directory):
    for options, status, message in [("--rows peek", 2, "is none of peak"),
                                     ("--rates 0", 2, "no whole number"),
                                     ("--contenders aeron-best", 1, "with --aeron-jar"),
                                     ("--contenders etcd", 1, "these paths have only"),
                                     ("--aeron-jar absent.jar", 1, "is not a file"),
                                     ("--build annulus=other", 1, "not taken"),
                                     ("--build old=absent", 1, "there is no program")]:
        assert message in race(directory, options, status), options


def aeron_runs_every_row(directory):
    race(directory, f"--paths udp --contenders aeron-alike --aeron-jar {os.environ['AERON_JAR']}")
    assert figures_of(directory, "aeron-alike", "udp").keys() == ROWS - {"fresh"}


if __name__ == "__main__":
    for case in (wrong_options_are_refused, a_changed_value_voids_the_run, every_row_is_measured,
                 a_run_spans_its_checkpoints, later_commands_add_rounds,
                 *[aeron_runs_every_row] * ("AERON_JAR" in os.environ)):
        with tempfile.TemporaryDirectory() as folder:
            case(Path(folder))
