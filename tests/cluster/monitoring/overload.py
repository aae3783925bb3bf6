#!/usr/bin/env python3
"""Under more scripts than the cluster can execute, every one is either answered or not executed, a
polite client is served, and `top` and the metrics say who causes the overload.

usage: overload.py ANNULUS
"""

import re
import sys
import threading

from harness.dev import Dev
from harness.process import run, workspace
from harness.servers import Connection
from harness.telemetry import metrics_page
from harness.waiting import eventually

SLOW = "for i = 1, 2000000 do end return redis.call('INCR', KEYS[1])"


def main():
    annulus, replies, ended = sys.argv[1], [], threading.Event()
    with workspace() as home:
        dev = Dev(annulus, "--replicas", 1, "--idle", "sleep", "--runtime", home)
        dev.wait_until_ready()

        def be_greedy():
            with Connection(dev.port, timeout=60) as connection:
                while not ended.is_set():
                    replies.append(connection.call("EVAL", SLOW, 1, "calls"))

        threads = [threading.Thread(target=be_greedy, daemon=True) for _ in range(100)]
        for thread in threads:
            thread.start()
        with Connection(dev.port) as polite:
            eventually("top names the cause", lambda: re.search(
                r"Costly commands queue at proxy1, mostly EVAL from 127\.0\.0\.1",
                " ".join(run(annulus, "top", "--once", "--dir", home).split())))
            assert re.search(r'overload_cause_seconds_total{node="proxy1",cause="EVAL from 127',
                             metrics_page(home / f"dev-{dev.port}.sock"))
            before = len(replies)
            for count in range(1, 21):
                assert polite.call("INCR", "polite") == b":%d\r\n" % count
            assert len(replies) - before < 20 * len(threads) / 2, "INCR has queued behind scripts"
            ended.set()
            for thread in threads:
                thread.join()
            refused = [reply for reply in replies if not reply.startswith(b":")]
            assert all(b"not executed" in reply for reply in refused), set(refused)
            assert polite.call("INCRBY", "calls", 0) == b":%d\r\n" % (len(replies) - len(refused))
    return 0


if __name__ == "__main__":
    sys.exit(main())
