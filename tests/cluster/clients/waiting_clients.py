#!/usr/bin/env python3
"""Blocking pops and pub/sub over two proxies, while the coordinator and then a replica are killed.
Every element is taken exactly once, and every subscriber gets every message once and in order.

The cluster has a secret. With `partitions` it has two of them, and otherwise two workers. With
`threads` each proxy has three threads.

usage: waiting_clients.py ANNULUS [partitions|threads]
"""

import os
import statistics
import sys
import threading
import time

from harness.config import ACCEPTORS, REPLICAS, table
from harness.nodes import ConfiguredNodes, perform
from harness.redis_nodes import Client
from harness.telemetry import coordinator
from harness.waiting import eventually

QUEUES = [f"queue{number}" for number in range(6)]


class TwoProxies(ConfiguredNodes):
    def __init__(self, annulus, variant=None, mtu=1500, deadline_ms=5000):
        partitions = 2 if variant == "partitions" else 1
        process = {"idle": "sleep", "proxy_threads": 3 if variant == "threads" else None}
        super().__init__(annulus, ACCEPTORS, process=process, secret_file="secret",
                         partitions=partitions, mtu=mtu)
        for number in range(2 * partitions):
            self.config.add_node(f"replica{number + 1}",
                                 partitions=[number // 2] if partitions > 1 else None)
        for name in ("proxy1", "proxy2"):
            self.config.add_node(name, command_deadline_ms=deadline_ms)
        self.run("keygen", self.directory / "secret")
        self.configure_all()
        cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
        for name in REPLICAS if partitions == 1 else ():
            self.configure(name, table("[cores]", worker=cpus))

    def client(self, number):
        return Client(self.config.redis_ports[f"proxy{number % 2 + 1}"], timeout=120)


def words_of(reply):
    """The strings of a flat array, none of which has a line end."""
    assert reply.startswith("*"), reply
    return reply.split("\r\n")[2::2]


class Task(threading.Thread):
    """Runs a function, and raises its failure in the thread that asks."""

    def __init__(self, function, *arguments):
        super().__init__(daemon=True)
        self.work, self.error, self.results = lambda: function(self.results, *arguments), None, []
        self.start()

    def run(self):
        try:
            self.work()
        except Exception as error:
            self.error = error

    def count(self):
        if self.error is not None:
            raise self.error
        return len(self.results)

    def finish(self):
        self.join(120)
        assert not self.is_alive(), "a client has not ended"
        self.count()
        return self.results


def consume(taken, client, queue, timeout):
    while True:
        words = words_of(client("BLPOP", queue, timeout))
        if words[1:] == ["end"]:
            return
        taken += words[1:]


def listen(messages, client):
    while (payload := words_of(client.reply().decode())[-1]) != "end":
        messages.append(payload)


def produce(outcomes, client, name, stopped):
    """Notes for each number whether its element and its message were acknowledged."""
    while not stopped.is_set():
        text = f"{name}:{len(outcomes)}"
        replies = client.pipeline([("RPUSH", QUEUES[len(outcomes) % len(QUEUES)], text),
                                   ("PUBLISH", "news", text)])
        outcomes.append([isinstance(reply, int) for reply in replies])
        assert replies[1] == 4 or not outcomes[-1][1], f"{replies[1]} receivers"
        time.sleep(0.005)


def start(cluster):
    """The cluster serves through both proxies."""
    cluster.bootstrap()
    for name in cluster.ports:
        cluster.said(name, "\nready\n", seconds=90)
    cluster.settle()


def hints_cross_proxies(cluster):
    """A push or a message through one proxy wakes a client of the other at once."""
    with cluster.client(0) as sender, cluster.client(1) as waiter, cluster.client(1) as other:
        other("SUBSCRIBE", "ping")
        pops, messages = [], []
        for queue in QUEUES * 2:
            waiter.send(f"BLPOP {queue} 0\r\n".encode())
            with cluster.client(1) as observer:
                eventually("it blocks", lambda: observer.info("clients")["blocked_clients"] == "1")
            for delays, receiver, command in ((pops, waiter, ("RPUSH", queue, "x")),
                                              (messages, other, ("PUBLISH", "ping", "x"))):
                assert sender(*command) == 1
                begin = time.monotonic()
                assert words_of(receiver.reply().decode())[-1] == "x"
                delays.append(time.monotonic() - begin)
        # Without hints each of them would take most of a second.
        assert max(map(statistics.median, (pops, messages))) < 0.3, (pops, messages)


def check_counts(what, got, outcomes, column):
    """Whatever was acknowledged has arrived, and nothing has arrived twice."""
    assert len(got) == len(set(got)), f"{what}: {len(got) - len(set(got))} arrived twice"
    missing = {f"{name}:{number}" for name, its in enumerate(outcomes)
               for number, outcome in enumerate(its) if outcome[column]} - set(got)
    assert not missing, f"{what}: {len(missing)} are lost, such as {min(missing)}"


def failovers_lose_nothing(cluster):
    """Nothing is lost or repeated when the coordinator and a replica die."""
    subscribers = [cluster.client(number) for number in range(4)]
    for number, client in enumerate(subscribers):
        client(*(("SUBSCRIBE", "news") if number < 2 else ("PSUBSCRIBE", "n*")))
    listeners = [Task(listen, client) for client in subscribers]
    consumers = [Task(consume, cluster.client(number), queue, timeout)
                 for queue in QUEUES for number, timeout in enumerate((0, 0, 0.02))]
    stopped = threading.Event()
    producers = [Task(produce, cluster.client(number), number, stopped) for number in range(2)]

    def progress():
        for tasks in (consumers, listeners):
            before = sum(task.count() for task in tasks)
            eventually("the clients go on", lambda: all(each.count() for each in producers) and
                       sum(task.count() for task in tasks) > before + 100)

    progress()
    cluster.kill(coordinator(cluster.annulus, str(cluster.directory)))
    progress()
    cluster.kill("replica1")
    progress()
    stopped.set()
    outcomes = [producer.finish() for producer in producers]
    with cluster.client(0) as client:
        client("PUBLISH", "news", "end")
        client.pipeline([("RPUSH", queue, "end", "end", "end") for queue in QUEUES])
    check_counts("elements", [each for task in consumers for each in task.finish()], outcomes, 0)
    messages = [listener.finish() for listener in listeners]
    assert all(each == messages[0] for each in messages), "subscribers differ in their messages"
    check_counts("messages", messages[0], outcomes, 1)
    for name in "01":
        numbers = [int(text[2:]) for text in messages[0] if text[0] == name]
        assert numbers == sorted(numbers), "messages are out of order"
    print(f"{len(messages[0])} elements and messages")


def main():
    cluster = TwoProxies(os.path.abspath(sys.argv[1]), *sys.argv[2:])
    return perform(cluster, start, hints_cross_proxies, failovers_lose_nothing)


if __name__ == "__main__":
    sys.exit(main())
