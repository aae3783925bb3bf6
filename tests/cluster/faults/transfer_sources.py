#!/usr/bin/env python3
"""One of three replicas is killed, and comes back behind what the acceptors retain, with real
processes over udp. It fetches the state while clients write, also if its source stands still, dies
or is told to stop. At last every write is read back from it alone.

usage: transfer_sources.py ANNULUS
"""

import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from harness.config import WITHOUT_PROXY, table
from harness.nodes import ConfiguredNodes, perform
from harness.redis_clients import expect
from harness.servers import Connection, encode
from harness.telemetry import ask, counter, states_agree
from harness.waiting import eventually

KEYS = 1_500  # of 32 kB
WRITERS = 3
RETAIN = 1_024  # instances that the acceptors keep
CHUNK_BYTES = 1_500  # at most, with the default MTU
HOUR = 3_600
PEERS = ("replica2", "replica3")
OK = b"+OK\r\n"


def value(number):
    return f"{number:08}" * 4_000


def bulk(text):
    return f"${len(str(text))}\r\n{text}\r\n".encode()


class Cluster(ConfiguredNodes):
    """With a third replica and a proxy."""

    def __init__(self, annulus):
        super().__init__(annulus, (*WITHOUT_PROXY, "replica3", "proxy1"))
        self.configure_all(table("[limits]", retain=RETAIN))
        self.rounds = [0] * WRITERS  # that each has completed

    def connect(self):
        return Connection(self.port, timeout=60)

    def count(self, name, stage, what, required=False):
        """Asks nobody else, for others may stand still."""
        def look():
            with suppress(FileNotFoundError, ConnectionError):
                return ask(self.directory, name, "/json")
        return counter(eventually(f"telemetry of {name}", look), stage, what, required)

    def chunks_sent(self, name):
        return self.count(name, "state_source", "chunks_sent")

    def received(self, what):
        return self.count("replica1", "state_receiver", what)

    def whole(self):
        return self.received("installed") > 0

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
    """`meanwhile` is called with the name of the source once that has begun to send. It returns
    False if it came too late, as it may on a busy machine: then all is done again."""
    def attempt():
        leave_behind(cluster)
        before = {name: cluster.chunks_sent(name) for name in PEERS}

        def sources():
            return [name for name in PEERS if cluster.chunks_sent(name) > before[name]]
        with writing(cluster):
            cluster.start("replica1")
            in_time = meanwhile(eventually("a peer sends its state", sources)[0])
            eventually("the state is installed", cluster.whole)
        expect(cluster.count("replica1", "state_receiver", "refused", required=True), 0)
        return in_time
    assert any(attempt() for _ in range(10)), "never in the middle of a transfer"


def fill(cluster):
    """Three replicas hold 48 MB."""
    cluster.bootstrap()
    cluster.wait_until_ready(*cluster.running)
    with cluster.connect() as client:
        for number in range(KEYS):
            expect(client.call("SET", f"key{number}", value(number)), OK)
    cluster.agree(*PEERS)


def under_load(cluster):
    """Writes are answered during the transfer, and reach the replica that fetches."""
    def written_meanwhile(_):
        before = sum(cluster.rounds)
        eventually("a round of writes", lambda: sum(cluster.rounds) > before + WRITERS)
        return not cluster.whole()
    come_back(cluster, written_meanwhile)
    cluster.agree(*PEERS)


def stalled_source(cluster):
    """A source that stands still does not hold the transfer up."""
    def stand_still(source):
        with cluster.stopped(source):
            eventually("the state is installed", cluster.whole)
        return cluster.received("changed_midway") > 0
    come_back(cluster, stand_still)
    cluster.agree(*PEERS)


def dying_source(cluster):
    """When the source dies, the other peer gives the state."""
    def die(source):
        with cluster.stopped(source):
            if cluster.received("chunks") > KEYS * len(value(0)) // CHUNK_BYTES // 2:
                return False
            cluster.running[source].kill()
        cluster.kill(source)
        return True
    come_back(cluster, die)
    assert cluster.received("peers_changed") > 0
    cluster.agree(*(name for name in PEERS if name in cluster.running))


def stopping_source(cluster):
    """The last peer, told to stop, first gives the rest."""
    source = next(cluster.running[name] for name in PEERS if name in cluster.running)
    leave_behind(cluster)
    cluster.start("replica1")
    eventually("a part is here", lambda: cluster.received("chunks") > 0)
    source.terminate()
    eventually("the state is installed", cluster.whole)
    expect(source.wait(timeout=70), 0)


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
    sys.exit(perform(Cluster(sys.argv[1]), fill, under_load, stalled_source, dying_source,
                     stopping_source, alone))
