#!/usr/bin/env python3
"""The example exchange of release 0.8 has left a named session, a consumer and pending timers. This
build opens that directory, raises the feature level, and goes on with all three.

usage: exchange_sample.py [--make] EXCHANGE_SERVER EXCHANGE_GATEWAY

With --make, the programs must be those of release 0.8, and they write the sample in released/.
"""

import glob
import os
import re
import sys

from harness.dev import Dev
from harness.nodes import Nodes, perform
from harness.process import Process, run
from harness.redis_clients import expect, require_clients
from harness.servers import SKIPPED
from harness.telemetry import metrics_page
from harness.waiting import eventually
from releases import RELEASED, levels_of

COMMIT, SAMPLE_LEVEL = "17a178e0", 7
EXCHANGE_SAMPLE = RELEASED / f"exchange-{COMMIT}.tar.xz"
FAKETIME = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
YEAR_SECONDS = 365 * 24 * 3_600
YEAR_MS = 1_000 * YEAR_SECONDS
# The gateway has sent these lines, and has stored their event. The empty line has a number too.
ORDERS = ["sell ACME 100 99", "buy ACME 4 100", "", f"sell ACME 5 200 {30 * YEAR_MS}",
          f"sell ACME 6 201 {30 * YEAR_MS}", f"sell ACME 7 202 {1_000 * YEAR_MS}"]
STORED_EVENTS = ["fill 1 2 4 99"]
# These orders came while the gateway was down, so only its consumer keeps their events for it.
LATE_ORDERS = ["buy ACME 2 99", "buy ACME 3 99"]
KEPT_EVENTS = ["fill 1 6 2 99", "fill 1 7 3 99"]


class Venue(Nodes):
    """`dev --processes` runs the cluster, because it does not raise the level by itself."""

    def __init__(self, server, gateway):
        super().__init__(server)
        self.gateway_program = os.path.abspath(gateway)
        self.orders, self.events = self.directory / "orders", self.directory / "events"

    def boot(self, environment=None):
        self.dev = self.running["dev"] = Dev(
            self.annulus, "--processes", "--transport", "udp", "--durability", "disk", "--log-mb",
            16, "--memory-mb", 64, directory=self.directory, env=environment)
        self.dev.wait_until_ready()

    def start_gateway(self):
        self.running["gateway"] = Process(
            [self.gateway_program, self.file, "desk1", self.orders, self.events, "ACME"])
        return self.running["gateway"]

    def shut_down(self):
        """Another build executes no command of an own service again, so the stop must be clean."""
        if "gateway" in self.running:
            self.kill("gateway")
        expect(self.running.pop("dev").stop(), 0)

    def call(self, command):
        return self.dev.cli("SERVICE.CALL", "exchange", *command.split())

    def level(self):
        return self.report()["members"]["feature_level"]

    def expect_lag(self, events):
        line = rf'^annulus_consumer_lag_events{{.*consumer="desk1"}} {events}$'
        eventually(f"the consumer lags by {events} events", lambda: re.search(
            line, metrics_page(self.directory / "replica1.sock"), re.M))

    def expect_events(self, wanted):
        def stored():
            return [line.split(" ", 2)[-1] for line in self.events.read_text().splitlines()]
        eventually(f"the gateway stores {wanted[-1]}", lambda: len(stored()) >= len(wanted))
        self.expect_lag(0)
        expect(stored(), wanted)


def sample_is_made(venue):
    """The release writes the sample."""
    assert levels_of(venue.annulus)[-1] == SAMPLE_LEVEL, f"--make needs the programs of {COMMIT}"
    venue.boot()
    venue.orders.write_text("".join(f"{line}\n" for line in ORDERS))
    venue.start_gateway().said(f"order {len(ORDERS)}: ")
    venue.expect_events(STORED_EVENTS)
    venue.kill("gateway")
    for order in LATE_ORDERS:
        venue.call(order)
    venue.expect_lag(len(KEPT_EVENTS))
    venue.shut_down()
    nodes = [path.name for path in sorted(venue.directory.iterdir())
             if path.is_dir() and path.name.startswith(("acceptor", "replica"))]
    run("tar", "-cJf", EXCHANGE_SAMPLE, "-C", venue.directory, "cluster.toml", "orders", "events",
        *nodes)


def level_is_raised(venue):
    """The orders and the consumer are there before the raise, and after it."""
    run("tar", "-xf", EXCHANGE_SAMPLE, "-C", venue.directory)
    venue.boot()
    expect(venue.level(), SAMPLE_LEVEL)
    expect(venue.call("quote ACME"), "0 99 4")
    venue.expect_lag(len(KEPT_EVENTS))
    venue.run("cluster", "upgrade", "--config", venue.file)
    expect(venue.level(), levels_of(venue.annulus)[-1])
    expect(venue.call("quote ACME"), "0 99 4")
    venue.expect_lag(len(KEPT_EVENTS))


def gateway_continues(venue):
    """It repeats no order, and gets each of the events that were kept for it once."""
    with venue.orders.open("a") as orders:
        orders.write("buy ACME 1 99\ncancel ACME 4\n")
    venue.start_gateway().said(f"continuing after order {len(ORDERS)}\n",
                               f"order {len(ORDERS) + 2}: ")
    venue.expect_events([*STORED_EVENTS, *KEPT_EVENTS, "fill 1 8 1 99"])
    expect(venue.call("quote ACME"), "0 99 3")


def timers_fire(venue):
    """Forty years later, one timer fires. Another was cancelled, and the third is not due."""
    venue.shut_down()
    # The standard allocator goes first, because jemalloc deadlocks with libfaketime.
    venue.boot(os.environ | {"LD_PRELOAD": f"{FAKETIME[0]} libstdc++.so.6 libc.so.6",
                             "FAKETIME": f"+{40 * YEAR_SECONDS}",
                             "FAKETIME_DONT_FAKE_MONOTONIC": "1"})
    venue.start_gateway().said(f"continuing after order {len(ORDERS) + 2}\n")
    venue.expect_events([*STORED_EVENTS, *KEPT_EVENTS, "fill 1 8 1 99", "expired 3 5"])
    expect(venue.call("cancel ACME 5"), "7")


def main():
    require_clients()
    if sys.argv[1] == "--make":
        return perform(Venue(*sys.argv[2:]), sample_is_made)
    if not FAKETIME:
        print("libfaketime is missing: apt-get install faketime")
        return SKIPPED
    return perform(Venue(*sys.argv[1:]), level_is_raised, gateway_continues, timers_fire)


if __name__ == "__main__":
    sys.exit(main())
