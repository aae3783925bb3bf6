#!/usr/bin/env python3
"""Through kills, a restart of all servers, an upgrade and a split, every timer takes effect once,
and the example's C++ and Python subscribers see every event once and in order.

usage: timers_and_events.py VERSIONED_EXCHANGE EXCHANGE_CLIENT
"""

import itertools
import os
import subprocess
import sys
import threading
import time
from contextlib import contextmanager

import redis

from harness import ROOT
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.process import Process
from harness.telemetry import gauge, snapshots
from harness.waiting import eventually

SYMBOLS = ["A", "B", "C", "D"]


class Market(GroupedServers):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.subscribers = {}
        self.expiring = {symbol: set() for symbol in SYMBOLS}
        self.filled = {symbol: set() for symbol in SYMBOLS}

    def wait_until_healthy(self):
        self.command("wait")

    def subscribe(self):
        password = (self.directory / "redis-password").read_text().strip()
        url = f"redis://:{password}@127.0.0.1:{self.port}"
        for symbol in SYMBOLS:
            self.subscribers[symbol] = [
                Process([sys.argv[2], self.file, "follow", symbol]),
                Process([sys.executable, ROOT / "tools/example/exchange/follow.py", url, symbol],
                        stderr=subprocess.DEVNULL)]

    def trade(self, client, symbol):
        """Leaves a bid that can only expire, and buys one share. Returns whether both worked."""
        try:
            for command, orders in (("1 1 1500", self.expiring), ("1 100", self.filled)):
                reply = client.execute_command("SERVICE.CALL", "exchange",
                                               f"buy {symbol} {command}")
                orders[symbol].add(int(reply.split()[0]))
            return True
        except redis.RedisError:
            return False

    @contextmanager
    def trading(self):
        """Orders arrive before, during and after the block."""
        ended = threading.Event()
        clients = [self.connect(number) for number in (1, 2, 3)]

        def trade_all():
            for symbol in SYMBOLS:
                eventually("an order is taken", lambda: self.trade(clients[0], symbol))

        def keep_trading():
            for client, symbol in zip(itertools.cycle(clients), itertools.cycle(SYMBOLS)):
                if ended.wait(0.15):
                    return
                self.trade(client, symbol)
        trade_all()
        trader = threading.Thread(target=keep_trading)
        trader.start()
        try:
            yield
            self.wait_until_healthy()
        finally:
            ended.set()
            trader.join()
        trade_all()
        for symbol in SYMBOLS:
            self.verify(symbol)

    def wait_for_expiry(self, symbol):
        """Reads run no timers, so only a replica's timer driver can empty the bids."""
        client = self.connect()
        eventually(f"the bids for {symbol} expire", lambda: "0 100 1" == client.execute_command(
            "SERVICE.READ", "exchange", "quote", symbol))

    def events(self, symbol):
        return self.connect().execute_command(
            "SERVICE.EVENTS", "exchange", symbol, 0, "COUNT", 10_000)[1]

    def verify(self, symbol):
        """Orders are numbered without gaps, which also covers those whose replies were lost."""
        self.wait_for_expiry(symbol)
        events = self.events(symbol)
        words = [event.split() for _, event in events]
        fills = [int(each[2]) for each in words if each[0] == "fill"]
        expiries = [int(each[1]) for each in words if each[0] == "expired"]
        assert fills == sorted(fills) and self.filled[symbol] <= set(fills), events
        assert self.expiring[symbol] <= set(expiries), events
        assert sorted(fills + expiries) == list(range(2, max(self.filled[symbol]) + 1)), events
        wanted = "".join(f"{cursor} {event}\n" for cursor, event in events)
        for subscriber in self.subscribers[symbol]:
            assert subscriber.wait_for(events[-1], lambda text: len(text) >= len(wanted)) == wanted
        assert not any(self.counted("timer_failures").values())

    def counted(self, name):
        replicas = [server.replace("server", "replica") for server in self.running]
        found = snapshots(self.annulus, self.directory, *replicas)
        return {each: gauge(found[each], "counts.exchange", name, True) for each in replicas}

    def kill_and_start(self, *numbers):
        self.kill(*[f"server{number}" for number in numbers])
        self.start_servers(*numbers)
        self.wait_until_healthy()


def each_server_is_killed(market):
    """One of them coordinates, and one sends the ticks."""
    market.init(*hosts(1, 2, 3), "--log-mb", 64, "--memory-mb", 64)
    market.start_servers(1, 2, 3)
    market.wait_until_healthy()
    market.subscribe()
    for symbol in SYMBOLS:
        market.connect().execute_command("SERVICE.CALL", "exchange", "sell", symbol, 10**9, 100)
    with market.trading():
        for number in (1, 2, 3):
            market.kill(f"server{number}")
            before = sum(market.counted("timers").values())
            eventually("timers run", lambda: sum(market.counted("timers").values()) > before + 8)
            market.start_servers(number)
            market.wait_until_healthy()


def all_servers_are_killed(market):
    """Timers become due while the cluster is down."""
    with market.trading():
        market.kill(*market.running)
        time.sleep(1)
        market.start_servers(1, 2, 3)


def the_logic_is_upgraded(market):
    """Afterwards a release without the older version starts from the checkpoints."""
    os.environ["RELEASE"] = "2"
    with market.trading():
        for number in (1, 2, 3):
            market.kill_and_start(number)
        assert not any("refund" in event for _, event in market.events("A"))
        market.command("upgrade", "--wait-for-images", "--seconds", 120)
        os.environ["RELEASE"] = "3"
        market.kill_and_start(1, 2, 3)
    assert any("refund" in event for _, event in market.events("A"))


def the_cluster_is_split(market):
    """Both groups get some of the symbols."""
    with market.trading():
        market.grow("split", *hosts(4, 5, 6))
        before = market.counted("timers")
    assert all(count > before[server] for server, count in market.counted("timers").items())


if __name__ == "__main__":
    perform(Market(sys.argv[1]), each_server_is_killed, all_servers_are_killed,
            the_logic_is_upgraded, the_cluster_is_split)
