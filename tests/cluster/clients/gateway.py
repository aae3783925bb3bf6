#!/usr/bin/env python3
"""The example's gateway is killed again and again, also while servers die and the cluster is split.
Every order is executed once, and every event is stored once.

usage: gateway.py EXCHANGE_SERVER EXCHANGE_GATEWAY
"""

import os
import random
import re
import signal
import sys
import threading
import time
from contextlib import contextmanager

from harness import ROOT
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.page import Page
from harness.process import Process, kill, run
from harness.telemetry import metrics_page
from harness.waiting import eventually

SYMBOLS = ["A", "B", "C", "D"]


class Venue(GroupedServers):
    """The quantity of a bid is the number of its line, and each bid is filled at once. In
    `bids`, 0 stands for an order that has expired."""

    def __init__(self, annulus):
        super().__init__(annulus)
        self.orders = self.directory / "orders"
        self.events = self.directory / "events"
        self.orders.write_text("".join(f"sell {symbol} {10**12} 100\n" for symbol in SYMBOLS))
        self.lines = len(SYMBOLS)
        self.bids = {symbol: [] for symbol in SYMBOLS}
        self.gateway = None
        self.kills = 0

    def start_gateway(self):
        return Process([sys.argv[2], self.file, "gw1", self.orders, self.events, *SYMBOLS])

    def add_orders(self, count):
        """Empty lines leave gaps in the numbers."""
        text = ""
        for _ in range(count):
            if random.randrange(10) == 0:
                text += "\n"
                self.lines += 1
            symbol = random.choice(SYMBOLS)
            self.lines += 1
            self.bids[symbol].append(self.lines)
            text += f"buy {symbol} {self.lines} 100\n"
        with self.orders.open("a") as file:
            file.write(text)

    def expect_refusal(self, orders, why):
        self.orders.write_text(orders)
        gateway = self.start_gateway()
        assert gateway.wait(60) == 1 and why in gateway.output(), gateway.output()
        return gateway.output()

    def kill_gateway(self):
        assert not self.gateway.has_ended(), self.gateway.output()
        kill(self.gateway)
        self.kills += 1

    @contextmanager
    def dying_gateway(self, kills_least):
        """Each kill comes a moment after a burst of orders, which is then under way."""
        ended = threading.Event()
        wanted = self.kills + kills_least

        def torment():
            while not ended.is_set() or self.kills < wanted:
                self.gateway.said("continuing after order")
                self.add_orders(40)
                time.sleep(random.uniform(0, 0.03))
                self.kill_gateway()
                self.gateway = self.start_gateway()
                time.sleep(0.2)
        tormentor = threading.Thread(target=torment)
        tormentor.start()
        try:
            yield
        finally:
            ended.set()
            tormentor.join()
        assert self.kills >= wanted
        self.verify()

    def stored(self, symbol):
        """Returns the words of the events that have not been undone."""
        events = []
        for line in self.events.read_text().splitlines(keepends=True):
            words = line.split()
            if not line.startswith(symbol) or not line.endswith("\n"):
                continue
            if words[2] == "undone":
                assert events.pop()[1:] == words[3:] and events[-1][1] == words[1], words
            else:
                events.append(words)
        return events

    def verify(self):
        """The exchange numbers the orders of a symbol, so a repeated one would show there too."""
        self.add_orders(20)
        for symbol, bids in self.bids.items():
            eventually(f"the fills of {symbol}", lambda: len(self.stored(symbol)) >= len(bids))
            fills = [words[2:] for words in self.stored(symbol)]
            assert fills == [["fill", "1", str(order), str(quantity), "100"] if quantity else
                             ["expired", str(order), "1"]
                             for order, quantity in enumerate(bids, 2)], (fills, bids)

    def lag(self, replica):
        labels = f'node="{replica}",service="exchange",consumer="gw1"'
        found = re.search(rf"annulus_consumer_lag_events{{{labels}}} (\d+)",
                          metrics_page(self.directory / f"{replica}.sock"))
        return found and int(found[1])


def the_manual_is_followed(venue):
    """Its gateway stores the fill of its two orders."""
    venue.init(*hosts(1, 2, 3), "--log-mb", 64, "--memory-mb", 64)
    venue.start_servers(1, 2, 3)
    venue.command("wait")
    write, start = Page(ROOT, "docs/embedding/gateways.md").commands("The example gateway")
    home = venue.directory / "manual"
    home.mkdir()
    run("sh", "-c", write, cwd=home)
    command = [os.path.abspath(sys.argv[2]), venue.file, *start.split()[2:]]
    with Process(command, cwd=home) as gateway:
        gateway.said("order 2: ")
        eventually("a fill", lambda: (home / "fills").read_text().endswith(" fill 1 2 4 99\n"))


def the_gateway_is_killed(venue):
    """A server is killed meanwhile."""
    venue.gateway = venue.start_gateway()
    with venue.dying_gateway(10):
        venue.kill("server1")
        venue.start_servers(1)
        venue.command("wait")


def the_lag_is_a_metric(venue):
    """The name and the consumer outlive all servers, while no gateway runs."""
    eventually("no lag", lambda: venue.lag("replica2") == 0)
    venue.kill_gateway()
    for symbol in SYMBOLS:
        # A sale expires at once, because nobody pays so much.
        venue.connect().execute_command("SERVICE.CALL", "exchange", "sell", symbol, 1, 999, 1)
    eventually("a lag", lambda: venue.lag("replica2") == len(SYMBOLS))
    venue.kill(*venue.running)
    venue.start_servers(1, 2, 3)
    venue.command("wait")
    eventually("the same lag", lambda: venue.lag("replica1") == len(SYMBOLS))
    venue.gateway = venue.start_gateway()
    venue.gateway.said(f"continuing after order {venue.lines}\n")
    eventually("no lag", lambda: venue.lag("replica1") == 0)
    for bids in venue.bids.values():
        bids.append(0)


def the_gateway_waits_for_memory(venue):
    """Its symbol's resting orders fill the exchange. All servers are killed while it waits."""
    def resting():
        quote = venue.connect().execute_command("SERVICE.CALL", "exchange", "quote", "E")
        return int(quote.split()[2])

    def restart_with_memory(old_mb, new_mb):
        venue.kill(*venue.running)
        venue.file.write_text(re.sub(rf"(?m)^memory_mb = {old_mb}$", f"memory_mb = {new_mb}",
                                     venue.file.read_text()))
        venue.start_servers(1, 2, 3)
        venue.command("wait")

    count = 30_000
    restart_with_memory(64, 1)
    with venue.orders.open("a") as file:
        file.writelines(f"sell E 1 {100 + number}\n" for number in range(count))
    venue.lines += count
    venue.gateway.said(": no_space")
    assert resting() < count
    restart_with_memory(1, 64)
    venue.verify()
    assert resting() == count


def the_cluster_is_split(venue):
    """Both groups get some of the symbols."""
    with venue.dying_gateway(5):
        venue.grow("split", *hosts(4, 5, 6))
    eventually("both groups have the consumer", lambda: venue.lag("replica4") == 0)


def the_earlier_holder_is_shut_out(venue):
    """It exits at its next order or event, and takes neither the name nor the consumer back."""
    earlier = venue.gateway
    earlier.send_signal(signal.SIGSTOP)
    copy = venue.directory / "copied-events"
    copy.write_text(venue.events.read_text())
    venue.events = copy
    venue.gateway = venue.start_gateway()
    venue.gateway.said(f"continuing after order {venue.lines}\n")
    venue.add_orders(50)
    earlier.send_signal(signal.SIGCONT)
    assert earlier.wait(60) == 1
    assert re.search("another (client has opened|follower has taken)", earlier.output())
    venue.verify()


def the_number_goes_back_with_a_restore(venue):
    """The orders since the backup are executed again, and their first events marked as undone."""
    venue.run("backup", "--config", venue.file, "--to", venue.directory / "backup")
    last = venue.lines
    venue.verify()
    venue.kill_gateway()
    venue.stop()
    venue.switch_to_backup("backup", "restored", *hosts(1, 2, 3))
    venue.start_servers(1, 2, 3)
    venue.command("wait")
    orders = venue.orders.read_text()
    venue.expect_refusal("# tomorrow\n", "Start with that file first")
    venue.orders.write_text(orders)
    venue.gateway = venue.start_gateway()
    venue.gateway.said(f"continuing after order {last}\n")
    eventually("the marks", lambda: venue.events.read_text().count(" undone ") == 20)
    venue.verify()
    assert venue.events.read_text().count(" undone ") == 20
    venue.kill_gateway()


def another_day_begins(venue):
    """A new file is sent from its start and only once, and a doubtful one is refused."""
    yesterday = venue.orders.read_text()
    first_line = yesterday.partition("\n")[0]
    for doubtful in f"{first_line}\n", yesterday.replace("buy", "sell"):
        venue.expect_refusal(doubtful, "lines that were executed")
    sent = venue.directory / "gw1.sent"
    journal = sent.read_text()
    sent.unlink()
    venue.expect_refusal("# a short day\n", "lines that were executed")
    assert sent.read_text() == "", "a refused file was taken for the first one"
    first_mark = journal.partition("\n")[0]
    sent.write_text(f"{first_mark}\n{venue.lines + 1} 7\n")
    venue.expect_refusal(f"{yesterday}# This line has another hash.\n", "lines that were executed")
    # A later file was undone, and this one was then sent again.
    sent.write_text(f"{first_mark}\n{2**32} 7\n{2**32 + 1} 7\n{first_mark}\n")
    venue.expect_refusal("# the next day\n", "Start with that file first")
    sent.write_text(journal)
    venue.orders.write_text("# the next day\n")
    venue.lines = 1
    venue.gateway = venue.start_gateway()
    venue.gateway.said("continuing after order 0\n")
    with venue.dying_gateway(3):
        pass
    today = venue.orders.read_text()
    venue.orders.write_text("")
    assert venue.gateway.wait(60) == 1 and "has become shorter" in venue.gateway.output()
    venue.expect_refusal(yesterday, "a later file has followed")
    sent.unlink()
    sent.write_text(re.search("add the line '(.*)'", venue.expect_refusal(today, "Copy"))[1] + "\n")
    venue.gateway = venue.start_gateway()
    venue.verify()
    venue.kill_gateway()


if __name__ == "__main__":
    perform(Venue(sys.argv[1]), the_manual_is_followed, the_gateway_is_killed, the_lag_is_a_metric,
            the_gateway_waits_for_memory, the_cluster_is_split, the_earlier_holder_is_shut_out,
            the_number_goes_back_with_a_restore, another_day_begins)
