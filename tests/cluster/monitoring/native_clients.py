#!/usr/bin/env python3
"""Every server sees a native client, and no command is counted twice.

usage: native_clients.py ANNULUS
"""

import json
import re
import sys

from harness.full_servers import FullServers, is_created
from harness.nodes import perform
from harness.process import Process
from harness.telemetry import ask, metrics_page
from harness.waiting import eventually

REPLICAS = ("replica1", "replica2", "replica3")


def metric(cluster, replica, name):
    page = metrics_page(cluster.directory / f"{replica}.sock")
    return float(re.search(rf"^annulus_{name} (\S+)$", page, re.M)[1])


def refused_frames(cluster):
    pages = "".join(metrics_page(cluster.directory / f"{each}.sock") for each in REPLICAS)
    counts = re.findall(r'reason="drop_(?:bad_message|not_for_us)"} (\d+)', pages)
    assert counts, pages
    return counts


def typical(cluster):
    """Returns the typical batches as each server has them."""
    told = json.loads(cluster.run("trace", "--json", "--dir", cluster.directory))
    return [report["typical"] for report in told]


def proxies_are_traced_but_not_native(cluster):
    """Their writes and reads have traces on all servers."""
    def look():
        cluster.write(1, "SET", "k", "v")
        cluster.write(1, "GET", "k")
        found = typical(cluster)
        # A replica that reads a proposal together with its decision has not waited for the log.
        if not all(each and each[0]["parts_ns"]["log"] for each in found):
            return None
        return all([batch["unordered"] for batch in each] == [False, True] and
                   all(batch["client"].startswith("proxy") and batch["parts_ns"]["execution"]
                       for batch in each) for each in found) and found
    found = eventually("both kinds of batches are traced", look)
    assert len(found) == 3, found
    for replica in REPLICAS:
        assert metric(cluster, replica, "native_clients{.*}") == 0
        assert metric(cluster, replica, "native_commands_total{.*}") == 0


def native_client_is_seen(cluster):
    """`top` counts it once, and each server's page and metrics have it."""
    refused = refused_frames(cluster)
    with Process([cluster.annulus, "bench", "load", "--config", cluster.file, "--rate", 500,
                  "--max-rate", 500, "--seconds", 150, "--keys", 100]):
        wanted = (r"Commands  (4[5-9]|5[0-4])\d/s from 1 client, .*\nLatency   p50 .*\n"
                  r"Native    \1\d/s from 1 client, p50 .*, 0 timeouts/s\n"
                  r"Services  kv [\d.]+ .s a command\n")
        print(eventually("top shows the load", lambda: re.search(
            wanted, cluster.run("top", "--once", "--dir", cluster.directory)))[0])
        for replica in REPLICAS:
            native = ask(cluster.directory, replica, "/status.json")["native"]
            assert native["clients"] == 1 and native["p99_ns"] >= native["p50_ns"] > 0, native
            assert metric(cluster, replica, 'latency_seconds_count{.*"native_client"}') > 0
            assert metric(cluster, replica, 'service_seconds_total{.*"kv"}') > 0
            answered = metric(cluster, replica, "native_commands_total{.*}")
            assert 0 < answered <= metric(cluster, replica, "commands_total{.*}")
        eventually("its batches are the typical ones", lambda: all(
            each[0]["client"].startswith("127.") for each in typical(cluster)))
        print(cluster.run("trace", "--dir", cluster.directory))
    assert refused_frames(cluster) == refused


if __name__ == "__main__":
    servers = FullServers(sys.argv[1])
    servers.config.services.append({"name": "kv"})
    servers.configure_all()
    sys.exit(perform(servers, is_created, proxies_are_traced_but_not_native, native_client_is_seen))
