#!/usr/bin/env python3
"""On the cluster of `annulus init`, the coordinator follows the master or the named server, hands
over before it stops, and serves the reads of its server by a lease if the file says that the clocks
never stop. No write fails meanwhile.

usage: handover.py ANNULUS
"""

import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.redis_clients import expect
from harness.servers import Connection
from harness.telemetry import counter, snapshots
from harness.waiting import eventually

NUMBERS = (1, 2, 3)


class Servers(Nodes):
    def create(self):
        self.port, self.sentinel_port = free_port(), free_port()
        self.run("init", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--dir", self.directory,
                 "--data-dir", "data", "--log-mb", 32, "--memory-mb", 64, "--port", free_port(),
                 "--redis-port", self.port, "--sentinel-port", self.sentinel_port,
                 "--metrics-port", free_port())
        self.edit("[process]\n", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"\n'
                  'reads = "lease"\nclocks_never_stop = true\n')
        for number in NUMBERS:
            self.start(f"server{number}", "--auto")
        self.wait_until_healthy()

    def edit(self, old, new):
        assert old in self.file.read_text()
        self.file.write_text(self.file.read_text().replace(old, new))

    def connect(self, number):
        client = Connection(self.port, host=f"127.0.0.{number}")
        expect(client.call("AUTH", (self.directory / "redis-password").read_text().strip()),
               b"+OK\r\n")
        return client

    def ask_sentinel(self, *words):
        with Connection(self.sentinel_port) as sentinel:
            sentinel.call("AUTH", (self.directory / "redis-password").read_text().strip())
            return sentinel.call("SENTINEL", *words, "annulus").decode()

    def master(self):
        found = re.search(r"127\.0\.0\.(\d)", self.ask_sentinel("GET-MASTER-ADDR-BY-NAME"))
        return found and int(found[1])

    def coordinator(self):
        found = re.search(r"acceptor(\d) coordinates", self.status())
        return found and int(found[1])

    def count(self, node, stage, name):
        return counter(snapshots(self.annulus, self.directory, node)[node], stage, name, True)

    def terminate(self, number):
        self.running[f"server{number}"].terminate()
        expect(self.wait_for_exit(f"server{number}"), 0)

    def start_again(self, number):
        self.start(f"server{number}", "--auto")
        self.wait_until_ready(f"server{number}")
        self.wait_until_healthy()


@contextmanager
def writing_through(servers, number):
    """Every increment must be executed once, and be seen by the read that follows it."""
    def write():
        with servers.connect(number) as client:
            client.call("DEL", "n")
            count = 0
            while not has_ended.is_set() or count == 0:
                count += 1
                expect(client.call("INCR", "n"), b":%d\r\n" % count)
                expect(client.call("GET", "n").split()[1], b"%d" % count)

    has_ended = Event()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            has_ended.set()
        writer.result()


def follows_the_master(servers):
    """The master's server coordinates, also after the master has moved."""
    servers.create()
    with writing_through(servers, 1):
        for _ in NUMBERS:
            former = eventually("there is a master", servers.master)
            expect(servers.ask_sentinel("FAILOVER"), "+OK\r\n")
            eventually("the new master's server coordinates",
                       lambda former=former: former != servers.master() == servers.coordinator())


def leased_reads(servers, number):
    """Reads 500 times through that server, and returns how many reads used a lease."""
    before = servers.count(f"replica{number}", "read_index", "leased")
    with servers.connect(number) as client:
        for _ in range(500):
            client.call("GET", "n")
    return servers.count(f"replica{number}", "read_index", "leased") - before


def reads_use_the_lease(servers):
    """Only the coordinator's server reads by a lease. On a busy machine the role may move."""
    def coordinator():
        return eventually("there is a coordinator", servers.coordinator)

    eventually("most reads use the lease", lambda: leased_reads(servers, coordinator()) > 400)
    eventually("another server uses none",
               lambda: leased_reads(servers, coordinator() % 3 + 1) == 0)


def hands_over_before_it_stops(servers):
    """After SIGTERM another acceptor has taken over by plan."""
    def taken_by(numbers):
        return sum(servers.count(f"acceptor{number}", "handover", "taken") for number in numbers)

    def is_planned():
        eventually("the master's server coordinates",
                   lambda: servers.master() == servers.coordinator())
        leaving = servers.coordinator()
        others = [number for number in NUMBERS if number != leaving]
        before = taken_by(others)
        with writing_through(servers, others[1]):
            servers.terminate(leaving)
        after = taken_by(others)
        servers.start_again(leaving)
        return after > before

    # On a busy machine the others may miss the coordinator just before it hands over.
    assert any(is_planned() for _ in range(3))


def named_server_outranks_the_master(servers):
    """`preferred_coordinator` takes effect when that server restarts, and a wrong name is told."""
    named = servers.master() % 3 + 1
    servers.edit("[cluster]\n", '[cluster]\npreferred_coordinator = "sever1"\n')
    assert "'sever1' is neither" in servers.run("config", "check", servers.file)
    servers.edit("sever1", f"server{named}")
    servers.terminate(named)
    servers.start_again(named)
    eventually("the named server coordinates", lambda: servers.coordinator() == named)
    assert f'preferred_coordinator = "server{named}"' in servers.run("config", "show", servers.file)


def restart_uses_no_lease(servers):
    named = int(re.search(r'preferred_coordinator = "server(\d)"', servers.file.read_text())[1])
    servers.terminate(named)
    servers.start_again(named)
    eventually("the named server coordinates", lambda: servers.coordinator() == named)
    expect(leased_reads(servers, named), 0)
    return servers.log(f"server{named}").read_text()


def index_uses_no_lease(servers):
    """With `reads = "index"`, even the coordinator's server relies on no clock."""
    servers.edit('reads = "lease"', 'reads = "index"')
    assert "clocks_never_stop" not in restart_uses_no_lease(servers)


def lease_needs_the_second_key(servers):
    """`reads = "lease"` alone, as earlier releases wrote it, reads by index and says so once."""
    servers.edit('reads = "index"\nclocks_never_stop = true', 'reads = "lease"')
    expect(restart_uses_no_lease(servers).count("clocks_never_stop"), 1)


if __name__ == "__main__":
    sys.exit(perform(Servers(sys.argv[1]), follows_the_master, reads_use_the_lease,
                     hands_over_before_it_stops, named_server_outranks_the_master,
                     index_uses_no_lease, lease_needs_the_second_key))
