#!/usr/bin/env python3
"""One of three servers has a wrong clock. That changes no expiry and no stream id, also for its own
clients, and the status names it. Without a majority of right clocks, no TTL is shortened.

usage: server_clocks.py ANNULUS
"""

import sys
import time

from clocks import HOUR, LIBRARIES, set_clock
from harness.full_servers import SERVERS, FullServers, is_created
from harness.nodes import perform
from harness.redis_nodes import Client
from harness.servers import SKIPPED
from harness.waiting import eventually

# Round trips on a busy machine may blur a time by so many seconds.
SLACK = 2


class Lease:
    """A key with a TTL of an hour, and the range of true times in which it is due."""

    def __init__(self, cluster, number, name):
        self.cluster, self.name, self.due_from = cluster, name, time.time() + HOUR
        assert cluster.write(number, "SET", name, "v", "EX", HOUR) == "OK"
        self.due_until = time.time() + HOUR

    def expect_not_early(self, number):
        left = self.cluster.write(number, "PTTL", self.name) / 1000
        assert time.time() + left > self.due_from - SLACK, f"{self.name} has only {left} s left"

    def expect_on_time(self, number):
        self.expect_not_early(number)
        asked_at = time.time()
        left = self.cluster.write(number, "PTTL", self.name) / 1000
        assert asked_at + left < self.due_until + SLACK, f"{self.name} still has {left} s left"


def shows_right_time(cluster, number):
    began = time.time()
    cluster.write(number, "DEL", "events")
    stream_id = cluster.write(number, "XADD", "events", "*", "a", "b")
    times = [int(stream_id.split("-")[0]) / 1000, int(cluster.write(number, "TIME").split()[2])]
    return all(began - SLACK < each < time.time() + SLACK for each in times)


def expect_no_effect(cluster, leases):
    leases.append(Lease(cluster, 3, f"lease{len(leases)}"))
    for number in (3, 1):
        assert shows_right_time(cluster, number)
        for lease in leases:
            lease.expect_on_time(number)


def read_beside_btree_write(cluster):
    """A read that is pipelined with a write to the B-tree finds no expired key."""
    with Client(cluster.config.redis_ports["proxy2"], timeout=60) as other:
        for ttl_ms in (60, 300, 700):
            for _ in range(12):  # This proxy learns that no key has a TTL.
                cluster.write(2, "DEL", "brief")
                time.sleep(0.12)
            assert cluster.write(1, "SET", "brief", "v", "PX", ttl_ms) == "OK"
            time.sleep(ttl_ms / 1000 + 0.2)
            assert other.pipeline([("BT.DELETE", 1), ("GET", "brief")]) == [0, None]


def starts_ahead(cluster):
    """After a power cut, one server starts with its clock two hours ahead."""
    leases = [Lease(cluster, 1, "session")]
    cluster.kill(*SERVERS)
    cluster.start("server1")
    cluster.start("server2")
    eventually("two servers serve", lambda: cluster.write(1, "PING"))
    cluster.start("server3", env=set_clock(cluster, 2 * HOUR))
    expect_no_effect(cluster, leases)
    cluster.status_says("acceptor3: this machine's clock", "the clock of acceptor3 is 7200 s ahead")
    code, text = cluster.check()
    assert code != 0 and "clock of acceptor1" not in text and "acceptor2: this" not in text, text


def steps(cluster):
    """Its clock steps by a little and by much, ahead and behind."""
    leases = [Lease(cluster, 1, "lock")]
    for seconds, words in ((8, "8 s ahead"), (-8, "8 s behind"), (-24 * HOUR, "86400 s behind")):
        set_clock(cluster, seconds)
        cluster.status_says(f"the clock of acceptor3 is {words}")
        expect_no_effect(cluster, leases)
    assert cluster.write(3, "CONFIG", "SET", "cluster-time", "now") == "OK"
    expect_no_effect(cluster, leases)


def has_no_majority(cluster):
    """With one server down, time goes on from where it stopped, and its correction costs no TTL."""
    leases = [Lease(cluster, 1, "before")]
    cluster.kill(*SERVERS)
    time.sleep(2 * SLACK)
    cluster.start("server1")
    cluster.start("server3", env=set_clock(cluster, 2 * HOUR))
    leases += [Lease(cluster, number, f"during{number}") for number in (1, 3)]
    assert any("no majority of the acceptors shows the same time" in cluster.log(name).read_text()
               for name in ("server1", "server3"))
    cluster.restart("server1", "server3")
    cluster.start("server2")
    for number in (2, 1, 3):
        eventually("the time is right", lambda n=number: shows_right_time(cluster, n))
        for lease in leases:
            lease.expect_not_early(number)
    cluster.wait_until_healthy()


def main():
    if not LIBRARIES:
        print("libfaketime is missing: apt-get install faketime")
        return SKIPPED
    return perform(FullServers(sys.argv[1]), is_created, read_beside_btree_write, starts_ahead,
                   steps, has_no_majority)


if __name__ == "__main__":
    sys.exit(main())
