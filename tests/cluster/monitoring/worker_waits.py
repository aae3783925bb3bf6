#!/usr/bin/env python3
"""A script that makes all workers wait is named by INFO, the metrics, `top` and the status page.

usage: worker_waits.py ANNULUS
"""

import os
import re
import sys

from harness.browser import Browser
from harness.dev import Dev
from harness.faulty_file import skip
from harness.process import Process, run, workspace
from harness.redis_nodes import Client
from harness.telemetry import metrics_page
from harness.waiting import eventually

ESCAPING = "redis.call('DBSIZE') for i = 1, 100000 do end return redis.call('INCR', KEYS[1])"


def main():
    annulus, cpus = sys.argv[1], sorted(os.sched_getaffinity(0))
    if len(cpus) < 2:
        skip("two workers need two CPUs")
    with workspace() as home, Browser(home / "browser") as browser:
        dev = Dev(annulus, "--replicas", 1, "--workers", f"{cpus[0]},{cpus[1]}", "--runtime", home)
        browser.open(re.search(r"status page (\S+)", dev.wait_until_ready().output())[1])
        with Client(dev.port) as client:
            def share():
                return float(re.search("all_workers_wait_ratio:(.*)", client("INFO", "workers"))[1])

            sha = client("SCRIPT", "LOAD", ESCAPING)
            with Process(["redis-benchmark", "-p", dev.port, "-n", 10**8, "-q", "EVALSHA", sha, 1,
                          "key"]):
                eventually("INFO shows the share", lambda: share() > 0.3)
                info, name = client("INFO", "workers"), sha[:8]
                print(info)
                assert re.search(rf"wait_cause_0:cause=.*{name}.*,calls=[1-9]\d*,usec=[1-9]", info)
                assert re.search(rf'wait_cause_seconds_total{{node="replica1",cause=".*{name}',
                                 metrics_page(home / f"dev-{dev.port}.sock"))
                verdict = rf"All workers of replica1 wait \d+ % of the time, mostly for[^.]*{name}"
                eventually("top names it", lambda: re.search(
                    verdict, run(annulus, "top", "--once", "--dir", home)))
                eventually("the page names it", lambda: name in browser.text("#waits")
                           and re.search(verdict, browser.text("#verdict")))
            eventually("the share falls again", lambda: share() < 0.1)
    return 0


if __name__ == "__main__":
    sys.exit(main())
