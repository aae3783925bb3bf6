#!/usr/bin/env python3
"""The coordinator dies, with real processes: another acceptor is elected by itself, every
acknowledged write is there, each was executed once, and the clients hardly notice.

With memory acceptors one is killed, which is all that three can bear. With durable ones the
coordinator is killed again and again, and comes back each time from its log. All nodes may have
stood still shortly before, as when their machine is paused: that makes no difference.

usage: failover.py ANNULUS udp|memif [ROUNDS [PAUSE]]     ROUNDS: durable acceptors, so many kills
                                                          PAUSE: seconds before each
"""

import os
import signal
import socket
import statistics
import sys
import threading
import time
from pathlib import Path

from harness.dev import DevNodes
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.telemetry import coordinator, counter, replicas_agree, snapshots

WRITERS = 4


class Writer(threading.Thread):
    """Increments one key as fast as it is answered, and remembers when."""

    def __init__(self, port, name):
        super().__init__(daemon=True)
        self.port, self.name = port, name
        self.completed, self.ended, self.error = [], False, None

    def run(self):
        command = f"*2\r\n$4\r\nINCR\r\n${len(self.name)}\r\n{self.name}\r\n".encode()
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=30) as connection:
                while not self.ended:
                    connection.sendall(command)
                    reply = b""
                    while not reply.endswith(b"\r\n"):
                        received = connection.recv(100)
                        assert received, "the connection was closed"
                        reply += received
                    wanted = f":{len(self.completed) + 1}\r\n".encode()
                    assert reply == wanted, f"{reply!r} for {wanted!r}"
                    self.completed.append(time.monotonic())
        except Exception as error:
            self.error = error


def longest_gap(writers, begin, end):
    """The longest time without any completion that began after `begin`."""
    times = sorted(t for writer in writers for t in writer.completed if begin <= t <= end)
    return max(b - a for a, b in zip([begin, *times], [*times, end]))


def writers_are_well(writers):
    for writer in writers:
        assert writer.error is None, f"a client that writes has failed: {writer.error}"


def pause_all(cluster, seconds):
    pids = [cluster.pid(name) for name in (*cluster.children, *cluster.running)]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    time.sleep(seconds)
    for pid in pids:
        os.kill(pid, signal.SIGCONT)
    time.sleep(0.3)


def answered_again(writers, begin):
    """The first answer may be to what was ordered before."""
    return all(len(writer.completed) > 1 and writer.completed[-2] > begin for writer in writers)


def kill_one(cluster, writers, pause):
    """Kills the coordinator; the time until the clients were answered again."""
    name = coordinator(cluster.annulus, cluster.directory)
    time.sleep(0.5)
    begin = time.monotonic()
    # Other work on the machine makes a healthy cluster wait as well, and a takeover many times.
    longest = max(1, 20 * longest_gap(writers, begin - 0.5, begin), pause / 2)
    cluster.kill(name)
    while not answered_again(writers, begin) and time.monotonic() - begin < longest:
        time.sleep(0.05)
    time.sleep(0.5)
    gap = longest_gap(writers, begin, time.monotonic())
    writers_are_well(writers)
    assert gap < longest, f"no write was acknowledged for {gap:.3f} s after {name} was killed"
    return name, gap


def waited_for_a_core(pid):
    """Seconds in which a process that starts could have run, and others did. It needs a core for
    0.1 s, and may get that late where many want one."""
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9


def restart(cluster, name, writers):
    """Until it has what was decided meanwhile: only then may another one die."""
    cluster.start(name)
    again = cluster.running[name]
    begin = time.monotonic()
    answers = None  # since when
    while True:
        time.sleep(0.05)
        writers_are_well(writers)  # nothing is accepted where nothing is written
        assert again.poll() is None, f"{name} ended with {again.returncode} when started again"
        found = snapshots(cluster.annulus, cluster.directory)
        now = time.monotonic()
        if name in found:
            answers = answers or now
            if counter(found[name], "acceptor", "phase2a_accepted") > 0:
                return
            assert now - answers < 10, f"{name} runs again, and has accepted nothing for 10 s"
        else:
            started = now - begin - waited_for_a_core(again.pid)
            assert started < 10, f"{name} has not started within 10 s"


def run(cluster, rounds, pause):
    writers = [Writer(cluster.port, f"count{i}") for i in range(WRITERS)]
    for writer in writers:
        writer.start()
    time.sleep(2)
    gaps = []
    for _ in range(rounds or 1):
        if pause:
            pause_all(cluster, pause)
        name, gap = kill_one(cluster, writers, pause)
        gaps.append(gap)
        if rounds:
            restart(cluster, name, writers)
            time.sleep(0.5)
    for writer in writers:
        writer.ended = True
    for writer in writers:
        writer.join(timeout=30)
        assert writer.error is None, writer.error
        expect(cluster.clients.cli("GET", writer.name), str(len(writer.completed)))
    replicas_agree(cluster.annulus, cluster.directory)
    total = sum(len(writer.completed) for writer in writers)
    print(f"{total} increments, each once; coordinator killed {len(gaps)} times, then no answer "
          f"for {statistics.median(gaps) * 1e3:.0f} ms (median), {max(gaps) * 1e3:.0f} ms (most)")


def main():
    annulus, transport = sys.argv[1], sys.argv[2]
    rounds = int(sys.argv[3]) if len(sys.argv) > 3 else 0
    pause = float(sys.argv[4]) if len(sys.argv) > 4 else 0
    require_clients()
    with workspace() as directory:
        run(DevNodes(annulus, directory, "--transport", transport, "--durability",
                     "disk" if rounds else "memory"), rounds, pause)
    return 0


if __name__ == "__main__":
    sys.exit(main())
