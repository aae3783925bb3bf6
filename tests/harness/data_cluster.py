"""A FileCluster on disk that remembers what it has acknowledged, for tests that stop it, change its
files and expect the data back."""

import json
import re
import socket
import subprocess

from harness.config import table
from harness.file_cluster import FileCluster
from harness.redis_clients import expect
from harness.waiting import eventually

LARGE = 8_000


class DataCluster(FileCluster):
    def __init__(self, annulus, partitions=1, more_acceptors=()):
        super().__init__(annulus, named=True, partitions=partitions)
        self.data, self.rounds = {}, 0
        self.append(table("[[services]]", name="kv"))
        for name in more_acceptors:
            self.add_table(name)

    def pipeline(self, commands):
        """Returns the replies. The commands are repeated while any of them gets an error."""
        def attempt():
            with socket.create_connection(("127.0.0.1", self.port), timeout=60) as connection:
                connection.sendall("".join(f"{each}\r\n" for each in commands).encode())
                replies, lines = [], connection.makefile("rb")
                for _ in commands:
                    line = lines.readline()
                    replies.append(lines.readline() if re.match(rb"\$\d", line) else line)
                failed = any(reply.startswith(b"-") for reply in replies)
                return not failed and [reply.decode().rstrip() for reply in replies]
        return eventually("the proxy answers", attempt)

    def write(self, rounds=1, size=10):
        """Each round overwrites 25 keys and adds one."""
        for _ in range(rounds):
            self.rounds += 1
            keys = [*(f"key{i}" for i in range(25)), f"round{self.rounds}"]
            new = {key: f"{key}:{self.rounds}".ljust(size, ".") for key in keys}
            replies = self.pipeline([f"SET {key} {value}" for key, value in new.items()])
            expect(set(replies), {"+OK"})
            self.data |= new

    def write_until(self, what, condition):
        eventually(what, lambda: self.write(10, LARGE) or condition(), seconds=180)

    def has_all(self):
        """It has exactly the remembered data, and takes more."""
        self.said("proxy1", "\nready\n", seconds=120)
        found = self.pipeline([f"GET {key}" for key in self.data])
        wrong = {key: got[:20] for key, got in zip(self.data, found) if got != self.data[key]}
        assert not wrong, wrong
        expect(self.pipeline(["DBSIZE"]), [f":{len(self.data)}"])
        self.write()

    def inspect(self, kind, name):
        """Returns the report, which has only "path" and "error" if the file cannot be read."""
        done = subprocess.run([self.annulus, "inspect", kind, self.directory / name, "--json"],
                              capture_output=True, text=True, timeout=120, check=False)
        return json.loads(done.stdout)

    def checkpoint_instance(self, name):
        """Returns 0 until the replica has written one."""
        copies = self.inspect("checkpoint", name).get("checkpoints")
        return copies[0].get("instance", 0) if copies else 0

    def kill_all(self):
        """Returns the names of those that ran."""
        names = list(self.running)
        self.kill(*names)
        return names


def is_created(cluster):
    """A new cluster takes writes."""
    cluster.bootstrap()
    cluster.wait_until_healthy()
    cluster.write()
