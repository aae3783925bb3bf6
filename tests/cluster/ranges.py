#!/usr/bin/env python3
"""One of three replicas is killed, and comes back behind what the acceptors retain, with real
processes over udp. It fetches ranges from both peers while clients write: also if one of these
stands still, or dies. At last every write is read back from it alone.

usage: ranges.py ANNULUS
"""

import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from nodes import Nodes, perform
from redis_clients import expect
from telemetry import ask, counter, states_agree
from waiting import eventually

sys.path.append(str(Path(__file__).resolve().parent.parent / "proxy"))
from servers import Connection, encode, free_port  # noqa: E402

KEYS = 1_500  # of 32 kB
WRITERS = 3
RETAIN = 1_024  # instances that the acceptors keep
CLASSES = 256  # of keys
HOUR = 3_600
PEERS = ("replica2", "replica3")
OK = b"+OK\r\n"


def value(number):
    return f"{number:08}" * 4_000


def bulk(text):
    return f"${len(str(text))}\r\n{text}\r\n".encode()


class Cluster(Nodes):
    """With a third replica and a proxy."""

    def __init__(self, annulus):
        self.port = free_port()
        self.rounds = [0] * WRITERS  # that each has completed
        super().__init__(annulus)
        self.ports["replica3"] = free_port()
        proxy = (f'[[proxies]]\nname = "proxy1"\nid = 7\naddress = "127.0.0.1:{free_port()}"\n'
                 f'listen = "127.0.0.1:{self.port}"\n')
        for name in [*self.ports, "proxy1"]:
            self.configure(name, limits=f"retain = {RETAIN}")
            self.path(name).write_text(self.path(name).read_text() + proxy)

    def connect(self):
        return Connection(self.port, timeout=60)

    def count(self, name, stage, what):
        """Asks nobody else, for others may stand still."""
        def look():
            with suppress(FileNotFoundError, ConnectionError):
                return ask(self.directory, name, "/json")
        return counter(eventually(f"telemetry of {name}", look), stage, what)

    def copies(self, name):
        return self.count(name, "range_source", "copies")

    def missing(self):
        return self.count("replica1", "worker", "classes_missing")

    def whole(self):
        expect(self.count("replica1", "worker", "ranges_given_up"), 0)
        return self.count("replica1", "worker", "fetched_by_range") > 0

    def agree(self, *peers):
        eventually("the replicas tell their states",
                   lambda: states_agree(self.annulus, self.directory, ("replica1", *peers)))

    @contextmanager
    def stopped(self, name):
        process = self.running[name]
        process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            process.send_signal(signal.SIGCONT)


def write_round(client, writer, number):
    """Keys of its own, so that a write that is lost or repeated is not covered by a later one."""
    a, b, brief = (f"{kind}:{writer}:{number}" for kind in ("a", "b", "brief"))
    expect(client.call("INCR", f"count{writer}"), b":%d\r\n" % (number + 1))
    expect(client.call("MSET", a, number, b, -number, brief, 0), OK)
    expect(client.call("EXPIRE", a, HOUR), b":1\r\n")
    expect(client.call("PEXPIRE", brief, 1), b":1\r\n")
    client.send(encode("MULTI") + encode("INCR", a) + encode("DECR", b) + encode("EXEC"))
    expect([client.reply() for _ in range(4)][-1],
           b"*2\r\n:%d\r\n:%d\r\n" % (number + 1, -number - 1))
    expect(client.call("GET", a), bulk(number + 1))


@contextmanager
def writing(cluster):
    ended = threading.Event()

    def write(writer):
        with cluster.connect() as client:
            while not ended.wait(0.02):
                write_round(client, writer, cluster.rounds[writer])
                cluster.rounds[writer] += 1
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, writer) for writer in range(WRITERS)]
        try:
            yield
        finally:
            ended.set()
            for writer in writers:
                writer.result()


def leave_behind(cluster):
    """Kills replica1, and has more ordered than the acceptors retain."""
    cluster.kill("replica1")
    with cluster.connect() as client:
        for number in range(RETAIN + RETAIN // 2):
            expect(client.call("SET", "meanwhile", number), OK)


def come_back(cluster, meanwhile):
    """`meanwhile` is called once both peers have given ranges. It returns False if it came too
    late, as it may on a busy machine: then all is done again."""
    def attempt():
        leave_behind(cluster)
        before = {name: cluster.copies(name) for name in PEERS}

        def both_gave():
            return all(cluster.copies(name) > before[name] for name in PEERS)
        with writing(cluster):
            cluster.start("replica1")
            eventually("ranges from both peers", lambda: both_gave() or cluster.whole())
            in_time = both_gave() and meanwhile()
            eventually("all ranges", cluster.whole)
        fetched_once(cluster)
        return in_time
    assert any(attempt() for _ in range(10)), "never in the middle of a fetch from both peers"


def fetched_once(cluster):
    asked, fetched, failed, size = (cluster.count("replica1", "range_fetcher", what)
                                    for what in ("asked", "fetched", "failed", "bytes"))
    left = cluster.count("replica1", "worker", "left_to_peers")
    print(f"{fetched} ranges, {size >> 20} MiB; {failed} failed; {left} writes left to peers")
    expect(asked, fetched + failed)
    expect(cluster.missing(), 0)
    expect(cluster.count("replica1", "worker", "ranges_lost"), 0)
    # One that gets no core for long is left behind again, and rightly begins anew.
    begun = cluster.count("replica1", "state_receiver", "installed")
    assert begun <= 2, f"{begun} directories"
    assert 1 <= size / (KEYS * len(value(0))) < 1.5 * begun, f"{size} bytes"


def fill(cluster):
    """Three replicas hold 48 MB."""
    cluster.bootstrap(*cluster.ports, "proxy1")
    for name in cluster.running:
        cluster.said(name, "ready", seconds=60)
    with cluster.connect() as client:
        for number in range(KEYS):
            expect(client.call("SET", f"key{number}", value(number)), OK)
    cluster.agree(*PEERS)


def both_peers(cluster):
    """Ranges come from both peers, and writes go on for those that are missing."""
    def written_meanwhile():
        eventually("all ranges", cluster.whole)
        return cluster.count("replica1", "worker", "left_to_peers") > 0
    come_back(cluster, written_meanwhile)
    cluster.agree(*PEERS)


def slow_peer(cluster):
    """A peer that stands still most of the time does not hold the fetch up."""
    def failed():
        return cluster.count("replica1", "range_fetcher", "failed")

    def stand_still():
        """Until it is missed."""
        before = failed()
        with cluster.stopped("replica2"):
            eventually("a range is asked for anew", lambda: failed() > before or cluster.whole())
        return cluster.whole()

    def stutter():
        before = failed()
        eventually("all ranges", stand_still)
        return failed() > before
    come_back(cluster, stutter)
    cluster.agree(*PEERS)


def dying_peer(cluster):
    """What a peer has given before it dies stays, and the other one gives the rest."""
    def die():
        eventually("a range is here", lambda: cluster.missing() < CLASSES)
        with cluster.stopped("replica2"):
            if cluster.missing() < CLASSES // 4:
                return False
            cluster.kill("replica2")
        return True
    come_back(cluster, die)
    assert cluster.count("replica1", "range_fetcher", "failed") > 0
    cluster.agree("replica3")


def stopping_peer(cluster):
    """The last peer, told to stop, first gives the rest."""
    leave_behind(cluster)
    cluster.start("replica1")
    eventually("a range is here", lambda: cluster.count("replica1", "range_fetcher", "fetched") > 0)
    cluster.running["replica3"].terminate()
    eventually("all ranges", cluster.whole)
    expect(cluster.running["replica3"].wait(timeout=70), 0)


def alone(cluster):
    """The replica that came back has every write."""
    with cluster.connect() as client:
        for number in range(KEYS):
            expect(client.call("GET", f"key{number}"), bulk(value(number)))
        for writer, rounds in enumerate(cluster.rounds):
            for number in range(rounds):
                a, b, brief = (f"{kind}:{writer}:{number}" for kind in ("a", "b", "brief"))
                expect(client.call("MGET", a, b, brief),
                       b"*3\r\n" + bulk(number + 1) + bulk(-number - 1) + b"$-1\r\n")
                assert 0 < int(client.call("TTL", a)[1:]) <= HOUR
            write_round(client, writer, rounds)


if __name__ == "__main__":
    sys.exit(perform(Cluster(sys.argv[1]), fill, both_peers, slow_peer, dying_peer,
                     stopping_peer, alone))
