#!/usr/bin/env python3
"""From feature level 8 on, the index of expiry times counts toward the memory limit. `cluster
upgrade` refuses to overfill the store with it, and the weight of the keys that level 7 has stored
is right after the upgrade, and after restarts from the checkpoints of either level.

usage: expiry_index_upgrade.py OLD NEW    OLD offers level 7, at least with PREVIOUS_RELEASE set
"""

import os
import sys

from harness.ports import free_port
from harness.process import Process, kill, run, workspace
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.waiting import eventually

LIMIT_BYTES, ENTRY_BYTES, INDEX_BYTES = 1 << 20, 40, 32
KEYS, DELETED = 16_000, 4_000


class Server:
    def __init__(self, folder):
        self.file, self.port, self.log = folder / "cluster.toml", free_port(), folder / "server.log"
        self.file.write_text(
            '[cluster]\nid = 7\ndurability = "disk"\ndissemination = "fanout"\n'
            f'[[services]]\nname = "kv"\nmemory_mb = {LIMIT_BYTES >> 20}\n'
            f'[process]\nruntime = "{folder}"\nidle = "sleep"\n'
            f'[[servers]]\nname = "server1"\nhost = "127.0.0.1"\nport = {free_port()}\n'
            f'redis_port = {self.port}\nsentinel_port = 0\ndirectory = "data"\nlog_mb = 32\n'
            "command_deadline_ms = 60000\nwait_while_unready = true\n")

    def start(self, program, **environment):
        command = [program, "node", "--config", self.file, "--name", "server1", "--auto"]
        self.process = Process(command, self.log, env={**os.environ, **environment})
        self.process.wait_until_ready()
        self.client = Client(self.port, timeout=60)

    def store(self, keys):
        """Returns how many of these tiny keys were stored."""
        return self.client.pipeline([("SET", key, "v", "EX", 9_000) for key in keys]).count("OK")

    def used_bytes(self):
        return int(self.client.info("memory")["used_memory"])


def main():
    old, new = sys.argv[1:]
    with workspace() as folder:
        server = Server(folder)
        upgrade = [new, "cluster", "upgrade", "--config", server.file]
        server.start(old, PREVIOUS_RELEASE="1")
        expect(server.store(range(KEYS)), KEYS)
        expect(server.process.stop(), 0)

        server.start(new)
        expect(server.used_bytes(), KEYS * ENTRY_BYTES)
        eventually("the upgrade is refused",
                   lambda: "at least 2" in run(*upgrade, "--dry-run", code=None))
        assert "stays at feature level 7" in run(*upgrade, code=1)
        expect(server.client("DEL", *range(DELETED)), DELETED)
        eventually("it is allowed", lambda: "can be" in run(*upgrade, "--dry-run", code=None))
        assert "feature level 8" in run(*upgrade)

        weight = ENTRY_BYTES + INDEX_BYTES
        expect(server.used_bytes(), (KEYS - DELETED) * weight)
        expect(server.store(range(10)), 10)
        for stop in (kill, Process.stop):
            stop(server.process)
            server.start(new)
            expect(server.used_bytes(), (KEYS - DELETED + 10) * weight)
        stored = server.store(range(KEYS, KEYS + DELETED))
        expect(KEYS - DELETED + 10 + stored, LIMIT_BYTES // weight)
    return 0


if __name__ == "__main__":
    sys.exit(main())
