#!/usr/bin/env python3
"""Many connections write several times what the logs hold, and get no error. The cluster is then
killed while their writes are under way, and has every acknowledged one after its restart.

usage: killed_under_load.py ANNULUS
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from harness.dev import Dev
from harness.ports import free_port
from harness.process import workspace
from harness.redis_nodes import Client
from harness.servers import encode
from harness.waiting import eventually

LOG_MB = 32
LAPS = 4
WRITERS = 16
KEYS = 50  # Each writer has its own, and sets all of them in one pipeline.
VALUE_BYTES = 4_000
ROUNDS = (LAPS * LOG_MB << 20) // (WRITERS * KEYS * VALUE_BYTES)


def value_of(key, version):
    return f"{key}={version}.".ljust(VALUE_BYTES, "v")


class Writer:
    def __init__(self, number, port):
        self.client = Client(port, timeout=120)
        self.acknowledged = {f"{number}:{i}": 0 for i in range(KEYS)}
        self.version = 0

    def write_until_disconnected(self):
        with suppress(ConnectionError):
            while True:
                self.version += 1
                self.client.send(b"".join(encode("SET", key, value_of(key, self.version))
                                          for key in self.acknowledged))
                for key in self.acknowledged:
                    reply = self.client.reply()
                    if not reply.endswith(b"\r\n"):
                        return
                    assert reply == b"+OK\r\n", reply
                    self.acknowledged[key] = self.version

    def check(self, client):
        """A write without a reply may have been executed or not."""
        values = client.pipeline([("GET", key) for key in self.acknowledged])
        for (key, version), value in zip(self.acknowledged.items(), values):
            assert value in (value_of(key, version), value_of(key, self.version)), \
                f"write {version} of {key} is lost: the key holds {value!s:.40}"


def main(annulus, directory):
    port = free_port()

    def start():
        return Dev(annulus, "--durability", "disk", "--log-mb", LOG_MB, directory=directory,
                   port=port).wait_until_ready()

    with ThreadPoolExecutor(WRITERS) as threads, start() as cluster:
        writers = [Writer(number, port) for number in range(WRITERS)]
        runs = [threads.submit(writer.write_until_disconnected) for writer in writers]
        eventually(f"the writers have filled the logs {LAPS} times",
                   lambda: any(run.done() for run in runs)
                   or all(writer.version > ROUNDS for writer in writers), seconds=300)
        cluster.kill_all()
    for run in runs:
        run.result()
    assert all(writer.version > ROUNDS for writer in writers), "a connection was closed early"
    with start():
        client = Client(port, timeout=120)
        for writer in writers:
            writer.check(client)


if __name__ == "__main__":
    with workspace() as folder:
        main(sys.argv[1], folder)
