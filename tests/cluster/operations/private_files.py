#!/usr/bin/env python3
"""No file or directory with users' data is open to other users, even with an empty umask, and those
that an earlier release has left open are closed.

usage: private_files.py ANNULUS
"""

import os
import sys

from harness.dev import Dev
from harness.nodes import Nodes, perform
from harness.ports import free_port
from harness.process import run
from harness.redis_clients import expect
from harness.servers import Connection
from harness.waiting import eventually

KEY = b"reset:ada@example.org"


def write(port, *login):
    with Connection(port) as client:
        for command in (*login, ("SET", KEY, "1"), ("RENAME", KEY, "used")):
            expect(client.call(*command), b"+OK\r\n")


def expect_closed(*paths):
    assert paths
    expect([str(path) for path in paths if path.stat().st_mode & 0o007], [])


def files_with_key(directory):
    return [path for path in directory.rglob("*") if path.is_file() and KEY in path.read_bytes()]


class Server(Nodes):
    def create(self):
        self.port = free_port()
        self.run("init", "127.0.0.1", "--dir", self.directory, "--data-dir", "data", "--log-mb", 16,
                 "--memory-mb", 64, "--port", free_port(), "--redis-port", self.port,
                 "--sentinel-port", free_port(), "--metrics-port", free_port())
        self.file.write_text(self.file.read_text().replace(
            "[process]", f'[process]\nidle = "sleep"\nruntime = "{self.directory}"'))
        self.password_file = self.directory / "redis-password"
        self.data = self.directory / "data"
        self.serve()

    def serve(self):
        self.start("server1", "--auto")
        self.wait_until_ready("server1")

    def expect_closed_data(self):
        expect_closed(self.data / "acceptor1", self.data / "replica1", *files_with_key(self.data),
                      *(path for path in self.data.rglob("*") if path.stat().st_size > 65_536))


def new_data_is_closed(server):
    """A server's log, checkpoint and record of combined keys are closed."""
    server.create()
    write(server.port, ("AUTH", server.password_file.read_text().strip()))
    eventually("the replica stores the key's name",
               lambda: files_with_key(server.data / "replica1"))
    server.expect_closed_data()


def older_data_is_closed(server):
    """The next start closes what has been left open."""
    server.stop()
    for path in server.data.rglob("*"):
        path.chmod(0o755 if path.is_dir() else 0o644)
    server.serve()
    server.expect_closed_data()


def copies_are_closed(server):
    """A backup in an existing directory and an export over an open draft are closed."""
    backup, export = server.directory / "backup", server.directory / "all.rdb"
    backup.mkdir(0o755)
    server.run("backup", "--config", server.file, "--to", backup)
    expect_closed(backup, *backup.iterdir())
    export.with_suffix(".rdb.partial").touch(0o644)
    run(server.annulus, "export", export, "--port", server.port, "--password-file",
        server.password_file)
    expect_closed(export)


def dev_is_closed(server):
    """The logs of `dev` are closed in a directory that exists already."""
    directory = server.directory / "dev"
    directory.mkdir(0o755)
    dev = Dev(server.annulus, "--processes", "--durability", "disk", directory=directory)
    try:
        write(dev.wait_until_ready().port)
    finally:
        dev.stop()
    expect_closed(*directory.glob("server*.log"), *files_with_key(directory),
                  *(path for path in directory.iterdir() if path.is_dir()))


if __name__ == "__main__":
    os.umask(0)
    sys.exit(perform(Server(sys.argv[1]), new_data_is_closed, older_data_is_closed,
                     copies_are_closed, dev_is_closed))
