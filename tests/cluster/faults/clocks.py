#!/usr/bin/env python3
"""A wrong clock expires no key early, is reported, and can be put right. The clocks of processes
are changed with libfaketime.

usage: clocks.py ANNULUS
"""

import glob
import os
import sys
import time

from harness.nodes import perform
from harness.redis_nodes import RedisNodes
from harness.waiting import eventually

HOUR = 3600
LIBRARIES = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")


def set_clock(nodes, seconds):
    """Returns the environment of processes whose calendar clock is so far ahead, from now on."""
    draft = nodes.directory / "clock.new"
    draft.write_text(f"{seconds:+d}\n")
    path = draft.replace(nodes.directory / "clock")
    return dict(os.environ, LD_PRELOAD=LIBRARIES[0], FAKETIME_TIMESTAMP_FILE=str(path),
                FAKETIME_CACHE_DURATION="1", FAKETIME_DONT_FAKE_MONOTONIC="1")


def skew(client):
    return int(client.info("annulus")["clock_skew_seconds"])


def expect_right_time(client, lag=0):
    """The lease that the first scenario set is running, and an absolute time means what it says."""
    assert 2 * HOUR - 600 < client("TTL", "lease") <= 2 * HOUR
    at = int(time.time()) + 100
    assert client("SET", "token", "v", "EXAT", at) == "OK"
    assert 80 < client("TTL", "token") <= 100 + lag and client("EXPIRETIME", "token") == at


def restart_proxy(nodes, environment=None):
    nodes.restart("proxy1", env=environment)
    return nodes.client()


def proxy_ahead(nodes):
    """A proxy that is a year ahead is not followed, and fails the health check."""
    nodes.bootstrap()
    assert nodes.client()("SET", "lease", "v", "EX", 2 * HOUR) == "OK"
    client = restart_proxy(nodes, set_clock(nodes, 365 * 24 * HOUR))
    expect_right_time(client)
    nodes.said("proxy1", "differs from the cluster's clock")
    assert skew(client) > 364 * 24 * HOUR and not nodes.healthy()


def proxy_behind_and_corrected(nodes):
    """A proxy that was an hour behind does not move the cluster's clock when it is corrected."""
    client = restart_proxy(nodes, set_clock(nodes, -HOUR))
    expect_right_time(client, lag=10)  # It does not count the time that its restart took.
    eventually("the skew is reported", lambda: skew(client) != 0)
    set_clock(nodes, 0)
    eventually("the skew ends", lambda: skew(client) == 0)
    expect_right_time(client)
    eventually("a healthy cluster", nodes.healthy)


def all_ahead_and_corrected(nodes):
    """After all machines were ahead, an operator sets the time, and keys keep their TTL."""
    nodes.stop()
    nodes.restart(*nodes.ports, env=set_clock(nodes, 24 * HOUR))
    assert nodes.client()("SET", "lease", "v", "EX", 2 * HOUR) == "OK"
    nodes.stop()
    nodes.restart(*nodes.ports)
    client = nodes.client()
    assert "cluster-time" in client("SET", "token", "v", "EXAT", int(time.time()) + 100)
    assert client("CONFIG", "SET", "cluster-time", "now") == "OK"
    expect_right_time(client)
    nodes.stop()
    nodes.restart(*nodes.ports)
    client = nodes.client()
    expect_right_time(client)
    assert client("FLUSHALL") == "OK" and client("SET", "lease", "v", "EX", 2 * HOUR) == "OK"
    expect_right_time(client)
    eventually("a healthy cluster", nodes.healthy)


def corrected_by_itself(nodes):
    """While no key has an expiry time, a cluster that was ahead needs no operator."""
    nodes.stop()
    nodes.restart(*nodes.ports, env=set_clock(nodes, 24 * HOUR))
    assert nodes.client()("FLUSHALL") == "OK"
    nodes.stop()
    nodes.restart(*nodes.ports)
    client = nodes.client()
    nodes.said("proxy1", "so the proxy corrects it")
    assert client("SET", "lease", "v", "EX", 2 * HOUR) == "OK"
    expect_right_time(client)


def main():
    if not LIBRARIES:
        print("libfaketime is missing: apt-get install faketime")
        return 77
    return perform(RedisNodes(sys.argv[1]), proxy_ahead, proxy_behind_and_corrected,
                   all_ahead_and_corrected, corrected_by_itself)


if __name__ == "__main__":
    sys.exit(main())
