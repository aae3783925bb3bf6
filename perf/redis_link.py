"""A small client of the Redis protocol, for the scripts that measure through a Redis port."""

import socket


def encode(*words: bytes) -> bytes:
    """Redis parses this form, which libraries send, much faster than a line of text."""
    strings = (b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    return b"*%d\r\n" % len(words) + b"".join(strings)


class Link:
    """A connection that raises OSError for an error reply too."""

    def __init__(self, host: str, port: int, timeout_s: float) -> None:
        self.file = socket.create_connection((host, port), timeout_s).makefile("rwb")

    def call(self, command: str) -> list[str]:
        """Returns the strings and numbers of the reply, without its nesting and its nulls."""
        self.file.write(command.encode() + b"\r\n")
        self.file.flush()
        words, missing = [], 1
        while missing:
            line = self.file.readline().decode()
            if line[:1] in ("", "-"):
                raise OSError(line or "the connection was closed")
            missing += (max(int(line[1:]), 0) if line[0] == "*" else 0) - 1
            if line[0] == "$" and int(line[1:]) >= 0:
                words.append(self.file.read(int(line[1:]) + 2).decode().strip())
            elif line[0] not in "*$":
                words.append(line[1:].strip())
        return words

    def set_all(self, commands: bytes, count: int) -> None:
        """Sends a pipeline of `count` SETs, and checks their replies."""
        self.file.write(commands)
        self.file.flush()
        expected = b"+OK\r\n" * count
        if self.file.read(len(expected)) != expected:
            raise OSError("a SET has failed")
