#!/usr/bin/env python3
"""Whichever signal ends tests/run.py, the processes of a running test end with it."""

import os
import select
import signal
import sys
from pathlib import Path

from harness.process import Process, workspace
from harness.waiting import eventually

RUNNER = """
import run, signal, sys, time
signal.signal(signal.SIGINT, signal.SIG_DFL)  # A shell ignores it for a job in the background.
run.end_tests_on_signals()
with run.ThreadPoolExecutor(1) as pool:
    test = pool.submit(run.run_limited, ["sh", "-c", "sleep 60 & echo $! >new; mv new pid; wait"],
                       sys.argv[1], {}, 60)
    while not run.GUARDS:
        time.sleep(0.01)
    print("ready", flush=True)
    test.result()
"""

for number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
    with workspace() as directory:
        runner = Process([sys.executable, "-c", RUNNER, directory], cwd=Path(__file__).parent)
        runner.wait_until_ready()
        eventually("the test starts its child", (directory / "pid").exists)
        child = os.pidfd_open(int((directory / "pid").read_text()))
        runner.send_signal(number)
        assert select.select([child], [], [], 20)[0], f"the child survives {number.name}"
        assert runner.wait(20) != 0
