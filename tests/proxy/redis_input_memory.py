#!/usr/bin/env python3
"""A proxy reuses the input buffer of a long command, and later returns its memory.

Usage: redis_input_memory.py ANNULUS
"""

import mmap
import sys
from contextlib import ExitStack
from pathlib import Path

from harness.servers import Connection, Server
from harness.waiting import eventually

VALUE = b"x" * (1 << 20)
PAGES = len(VALUE) // mmap.PAGESIZE
MINOR_FAULTS, RESIDENT_PAGES = 7, 21  # fields of /proc/PID/stat, after the program's name


def send_long_command(connection):
    """The proxy refuses it, so that no other part of the server needs memory for it."""
    assert connection.call("GET", "key", VALUE).startswith(b"-ERR wrong number")


def main():
    with Server([sys.argv[1], "dev", "--port", "{port}"]) as server, ExitStack() as stack:
        def stat(field):
            text = Path(f"/proc/{server.process.pid}/stat").read_text()
            return int(text.rpartition(")")[2].split()[field])

        connections = [stack.enter_context(Connection(server.port)) for _ in range(30)]
        faults = stat(MINOR_FAULTS)
        for _ in range(100):
            send_long_command(connections[0])
        faults = stat(MINOR_FAULTS) - faults
        assert faults < 50 * PAGES, f"100 commands of {PAGES} pages took {faults} page faults"

        resident = stat(RESIDENT_PAGES)
        for connection in connections:
            send_long_command(connection)

        def has_returned_memory():
            assert all(each.call("PING") == b"+PONG\r\n" for each in connections)
            return stat(RESIDENT_PAGES) < resident + 20 * PAGES
        eventually("the memory is returned while short commands go on", has_returned_memory, 30)


if __name__ == "__main__":
    main()
