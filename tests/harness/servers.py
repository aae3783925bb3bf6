"""Servers and raw connections for the tests of the Redis front end: nothing here interprets a reply
beyond finding where it ends."""

import fcntl
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from harness.ports import free_port
from harness.process import READY_SECONDS, Process
from harness.waiting import eventually

SKIPPED = 77

class Server:
    """A program that serves on a port of its own, until the block ends."""

    def __init__(self, command):
        self.port = free_port()
        self.directory = tempfile.TemporaryDirectory(prefix="annulus-")
        self.command = [part.replace("{port}", str(self.port))
                        .replace("{directory}", self.directory.name) for part in command]

    def __enter__(self):
        self.process = Process(self.command, stderr=None)
        eventually(f"{self.command} serves", self.serves, READY_SECONDS)
        return self

    def __exit__(self, failure, *_):
        with self.directory:
            code = self.process.stop()
        assert failure or code == 0, f"{self.command} ended with {code}"

    def serves(self):
        """Whether it answers a command that needs all of it."""
        assert not self.process.has_ended(), f"{self.command} ended: {self.process.output()}"
        with suppress(OSError), Connection(self.port, timeout=10) as connection:
            return connection.call("DBSIZE").startswith(b":")


def redis_server(program="redis-server"):
    """Debian's server, set up as the proxy describes itself; ends the test as skipped without."""
    if shutil.which(program) is None:
        print("redis-server is missing: apt-get install redis-server")
        sys.exit(SKIPPED)
    return Server([program, "--bind", "127.0.0.1", "--port", "{port}", "--save", "",
                   "--appendonly", "no", "--daemonize", "no", "--dir", "/tmp"])


def is_recent_valkey(program):
    if shutil.which(program) is None:
        return False
    printed = subprocess.run([program, "--version"], capture_output=True, text=True).stdout
    return " v=9.1." in printed


def valkey_program():
    """Returns the path of Valkey 9.1, which has the commands that Debian's Redis lacks. It is
    $ANNULUS_VALKEY, or the one in PATH, or else micromamba installs it once. Ends the test as
    skipped if it cannot be had."""
    if "ANNULUS_VALKEY" in os.environ:
        return os.environ["ANNULUS_VALKEY"]
    if is_recent_valkey("valkey-server"):
        return shutil.which("valkey-server")
    home = Path(__file__).resolve().parents[2] / "build-valkey"
    home.mkdir(exist_ok=True)
    program = str(home / "9.1/bin/valkey-server")
    with open(home / "lock", "w") as lock, suppress(subprocess.TimeoutExpired):
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not is_recent_valkey(program) and shutil.which("micromamba"):
            shutil.rmtree(home / "9.1", ignore_errors=True)
            subprocess.run(["micromamba", "create", "-q", "-y", "-p", home / "9.1", "-c",
                            "conda-forge", "valkey-server=9.1.0"], timeout=120)
    if not is_recent_valkey(program):
        print("Valkey 9.1 is missing: install micromamba, or set ANNULUS_VALKEY to a valkey-server")
        sys.exit(SKIPPED)
    return program


def valkey_server():
    return redis_server(valkey_program())


def proxy_server(arguments):
    """The server under test: the command line to start it, with {port} in it, and
    {directory} if it needs one."""
    if not arguments:
        sys.exit("usage: TEST COMMAND... with {port} where the port belongs")
    return Server(arguments)


def encode(*words):
    """One command as an array of bulk strings."""
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)


def reply_end(data, at):
    """Where the reply that starts at `at` ends, or None if it is not whole yet."""
    line = data.find(b"\r\n", at)
    if line < 0:
        return None
    kind, rest, after = data[at:at + 1], data[at + 1:line], line + 2
    if kind in b"$=":
        if int(rest) < 0:
            return after
        end = after + int(rest) + 2
        return end if end <= len(data) else None
    if kind in b"*~%>":
        for _ in range(max(int(rest), 0) * (2 if kind == b"%" else 1)):
            after = reply_end(data, after)
            if after is None:
                return None
        return after
    return after


class Connection:
    """A socket with a buffer of unread bytes."""

    def __init__(self, port, timeout=20, host="127.0.0.1"):
        self.socket = socket.create_connection((host, port), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unread = b""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def send(self, data):
        self.socket.sendall(data)

    def reply(self):
        """The bytes of the next reply; what is left, if the server closed before its end."""
        pieces = self.unread
        wanted = 1
        while True:
            if len(pieces) >= wanted:
                end = reply_end(pieces, 0)
                if end is not None:
                    self.unread = pieces[end:]
                    return pieces[:end]
                wanted = len(pieces) + 1
            more = self.received()
            if not more:
                self.unread = b""
                return pieces
            pieces += more

    def received(self):
        """What the socket has; nothing at the end of the stream, however it ended."""
        try:
            return self.socket.recv(1 << 16)
        except ConnectionResetError:
            return b""

    def call(self, *words):
        self.send(encode(*words))
        return self.reply()

    def until_closed(self):
        """Everything until the server closes."""
        data, self.unread = self.unread, b""
        while more := self.received():
            data += more
        return data
