#!/usr/bin/env python3
"""Counts the instructions of a replica's busiest stage with one group and with four.

The section "More groups" of docs/internals/measuring.md describes the method.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from callgrind_polls import (CALLGRIND, ENVIRONMENT, MeasurementError, read_polls,
                             sum_without_empty_polls)
from instructions import ROOT, built, read_march

WORKLOADS = {"ranges": "B-tree ranges of 1,000", "scripts": "the rate limiter's script",
             "updates": "updates of 1 KiB"}


def busiest_stage(driver: Path, workload: str, groups: int) -> tuple[str, float]:
    """Returns its name, and its instructions for each command of the whole cluster."""
    with tempfile.TemporaryDirectory(prefix="annulus-groups-") as directory:
        output = Path(directory, "callgrind.out")
        run = subprocess.run(
            [*CALLGRIND, "--collect-atstart=no", f"--callgrind-out-file={output}", str(driver),
             workload, str(groups)],
            env={**os.environ, **ENVIRONMENT}, capture_output=True, text=True)
        if run.returncode != 0:
            raise MeasurementError(f"{workload}: the driver failed:\n{run.stderr}")
        with output.open() as lines:
            profiles = sum_without_empty_polls(read_polls(lines))
    stages: Counter[str] = Counter()
    for account, profile in profiles.items():
        if account != "client":
            stage = account.replace("receiving", "learner").replace("sending", "learner")
            stages[stage] += profile.functions.total()
    stage, instructions = stages.most_common(1)[0]
    return stage.partition(".")[0], instructions / int(run.stdout)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=ROOT / "build",
                        help="the build directory (default: build)")
    build = parser.parse_args().build.resolve()
    try:
        read_march(build)
        driver = built(build, "perf/group_driver")
        print(f"{'instructions per command':28}{'one group':>18}{'four groups':>18}  share")
        for workload, label in WORKLOADS.items():
            one, four = (busiest_stage(driver, workload, groups) for groups in (1, 4))
            cells = "".join(f"{f'{count:,.0f} ({stage})':>18}" for stage, count in (one, four))
            print(f"{label:28}{cells}  {four[1] / one[1]:.3f}")
    except (MeasurementError, FileNotFoundError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
