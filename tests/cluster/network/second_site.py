#!/usr/bin/env python3
"""A standby behind two routers and a round trip of 50 ms, through the runbook of the manual.

usage: netns.sh --kernel 4 6 1500 second_site.py ANNULUS udp|dpdk
"""

import re
import sys
import time

from harness.nodes import perform
from harness.numbered_writes import NumberedWrites
from harness.process import run
from harness.telemetry import counter, metrics_page, snapshots
from harness.two_sites import SERVERS, STANDBY, TwoSites
from harness.waiting import eventually

VALUE = "x" * 50_000


def count(cluster, stage, name):
    process = "standby1-replica"
    found = snapshots(cluster.annulus, cluster.directory, process)
    return counter(found[process], stage, name, required=True)


def promote(cluster, code, file=None):
    return run(*cluster.on("standby1"), cluster.annulus, "cluster", "promote", "--config",
               file or cluster.file, "--to", cluster.directory / "promoted", code=code)


def joins_a_running_cluster(cluster):
    """The logs are trimmed, so it fetches the state. The other servers never read its table."""
    cluster.start_first_site()
    with cluster.connect(1) as client:
        for number in range(300):
            assert client.call("SET", f"large{number % 60}", VALUE) == b"+OK\r\n"
    eventually("the logs are trimmed", lambda: cluster.report()["floor"] > 1)
    cluster.add_standby()
    cluster.lay_line(50)
    cluster.start_standby()
    cluster.wait_until_ready("standby1")
    assert count(cluster, "state_receiver", "installed") == 1


def is_watched(cluster):
    """Its lag is in the status and in a metric, and is at least the round trip."""
    status = cluster.status()
    lag = re.search(r"standby standby1-replica is at instance \d+, (\d+) ms behind\n", status)
    assert lag and 50 <= int(lag[1]) < 1000, status
    page = metrics_page(cluster.directory / "standby1-replica.sock")
    assert 0.05 <= float(re.search(r"(?m)^annulus_standby_lag_seconds\S* (\S+)", page)[1]) < 1
    assert count(cluster, "node", "replies_sent") == 0
    shown = cluster.run("config", "show", cluster.file)
    assert shown.count("rx_queue_frames = 4096") == (cluster.transport == "dpdk"), shown
    assert "stop all of its servers first" in promote(cluster, 1)


def standby_file(cluster):
    """Returns a copy of the file with which commands find no local node but the standby."""
    own = cluster.directory / "own"
    if not own.exists():
        own.mkdir()
        (own / "standby1-replica.sock").symlink_to(cluster.directory / "standby1-replica.sock")
    file = cluster.directory / "own.toml"
    file.write_text(cluster.file.read_text().replace(f'"{cluster.directory}"', f'"{own}"'))
    return file


def is_rehearsed(cluster):
    """The standby's machine has no other node, and still reaches the first site."""
    file = standby_file(cluster)
    command = [*cluster.on("standby1"), cluster.annulus, "cluster"]
    assert "3 of 3 acceptors" in run(*command, "status", "--check", "--config", file)
    told = run(*command, "promote", "--dry-run", "--config", file, cwd=cluster.directory)
    assert 50 <= int(re.search(r"the last (\d+) ms", told)[1]) < 1000, told


def is_not_promoted_with_another_secret(cluster):
    """The acceptors refuse its packets, which shows that they run."""
    cluster.run("keygen", cluster.directory / "other.key")
    first_file, cluster.file = cluster.file, cluster.directory / "other.toml"
    cluster.file.write_text(first_file.read_text().replace("cluster.key", "other.key"))
    cluster.kill("standby1")
    cluster.start("standby1", "--auto")
    cluster.said("standby1", "does not have key")
    assert "may be part of a majority" in promote(cluster, 1, standby_file(cluster))
    cluster.file = first_file
    cluster.kill("standby1")
    cluster.start_standby()


def is_not_promoted_while_it_follows(cluster):
    """The file has outdated addresses, so only the standby knows that the first site runs."""
    outdated = cluster.directory / "outdated.toml"
    outdated.write_text(re.sub(r'"10\.77\.0\.([123])"', r'"10.77.0.1\1"', cluster.file.read_text()))
    assert "stop all of its servers first" in promote(cluster, 1, outdated)
    assert not (cluster.directory / "promoted").exists()


def is_promoted_after_a_kill(cluster):
    """The new cluster has a prefix of the acknowledged writes, which lacks less than a second."""
    writes = NumberedWrites(cluster.connect(1))
    eventually("the load runs", lambda: len(writes.acknowledged_at) > 1000)
    time.sleep(2)
    killed_at = time.time()
    cluster.kill("line", *SERVERS)
    report = promote(cluster, 0)
    print(report)
    assert cluster.running.pop("standby1").stop() == 0
    cluster.first_file, cluster.file = cluster.file, cluster.directory / "promoted/cluster.toml"
    cluster.start("standby1", "--auto")
    cluster.wait_until_ready("standby1")
    with cluster.connect(STANDBY) as client:
        writes.expect_prefix(client, killed_at, report)
        assert VALUE.encode() in client.call("GET", "large7")


def shuts_the_first_site_out(cluster):
    """The first site comes back, its frames are refused, and neither gets the other's writes."""
    promoted_file, cluster.file = cluster.file, cluster.first_file
    cluster.lay_line(50)
    for name in SERVERS:
        cluster.start(name, "--auto")
    eventually("it serves without a second site", lambda: cluster.check()[0] == 6)
    cluster.said("standby1", "a process at 10.77.0.1:", "'id' in [cluster]")
    cluster.file = promoted_file
    with cluster.connect(1) as old, cluster.connect(STANDBY) as new:
        assert old.call("SET", "old", 1) == new.call("SET", "new", 1) == b"+OK\r\n"
        time.sleep(0.5)
        assert new.call("EXISTS", "old") == old.call("EXISTS", "new") == b":0\r\n"


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(perform(TwoSites(*sys.argv[1:]), joins_a_running_cluster, is_watched,
                     is_rehearsed, is_not_promoted_with_another_secret,
                     is_not_promoted_while_it_follows, is_promoted_after_a_kill,
                     shuts_the_first_site_out))
