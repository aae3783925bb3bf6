"""Redis clients that write all the time, and remember what the cluster has acknowledged."""

import os
import socket
import subprocess
import threading
import time


def redis_cli(port, *words, data=b""):
    return subprocess.run(["redis-cli", "-p", str(port), *words], input=data, check=True,
                          stdout=subprocess.PIPE, timeout=600).stdout.removesuffix(b"\n")


class Writer:
    """Appends 1, 2, 3 and so on to one value through one proxy, each number once. The value shows
    afterwards whether a write was lost, repeated or reordered."""

    def __init__(self, port):
        self.port, self.key = port, f"writes-{port}"
        self.sent, self.acknowledged = 0, []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.stopping.is_set():
            try:
                with socket.create_connection(("127.0.0.1", self.port), timeout=600) as connection:
                    self.write(connection)
            except OSError:
                pass  # Its server has been killed.
            time.sleep(1)

    def write(self, connection):
        with connection.makefile("rb") as replies:
            connection.sendall(f"AUTH {os.environ['REDISCLI_AUTH']}\r\n".encode())
            if replies.readline() != b"+OK\r\n":
                return
            while not self.stopping.wait(0.25):
                self.sent += 1
                connection.sendall(f"APPEND {self.key} {self.sent},\r\n".encode())
                reply = replies.readline()
                if not reply:
                    return
                if reply.startswith(b":"):
                    self.acknowledged.append(self.sent)

    def stop(self):
        self.stopping.set()
        self.thread.join()

    def check(self, port):
        """Reads through the proxy at `port`. A write without an acknowledgement may be missing, or
        may have been executed late."""
        acknowledged = list(self.acknowledged)
        value = redis_cli(port, "GET", self.key).decode()
        assert value.endswith(","), value
        stored = [int(number) for number in value.split(",")[:-1]]
        assert len(stored) == len(set(stored)), f"{self.key}: a write is repeated in {stored}"
        wanted = set(acknowledged)
        assert [number for number in stored if number in wanted] == acknowledged, \
            f"{self.key}: {acknowledged} were acknowledged, and {stored} are stored"
