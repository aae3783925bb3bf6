"""Runs servers on loopback for the scripts that measure them, and formats the results of rounds."""

import random
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median

from redis_link import Link

HOST = "127.0.0.1"
PATIENCE_S = 120


def free_ports(count: int) -> int:
    """Returns the first of `count` consecutive ports, below those that the tests use."""
    while True:
        first = random.randrange(7_000, 9_900)
        with suppress(OSError), ExitStack() as held:
            for port in range(first, first + count):
                held.enter_context(socket.create_server((HOST, port)))
            return first


@contextmanager
def running(directory: Path, *command: object) -> Iterator[None]:
    """Shows the end of the program's output if the measurement fails."""
    with tempfile.TemporaryFile("w+") as output:
        process = subprocess.Popen([str(word) for word in command], cwd=directory, stdout=output,
                                   stderr=subprocess.STDOUT)
        try:
            yield
        except BaseException:
            output.seek(0)
            print(f"{command[0]} {command[1]} said:\n{output.read()[-2_000:]}", file=sys.stderr)
            raise
        finally:
            process.terminate()
            process.wait()


def wait_for(port: int, command: str, reply: list[str]) -> Link:
    """Returns a connection on which the command has had that reply."""
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        with suppress(OSError):
            link = Link(HOST, port, PATIENCE_S)
            if link.call(command) == reply:
                return link
        time.sleep(0.1)
    sys.exit(f"the server at port {port} has not answered {command} with {reply} in {PATIENCE_S} s")


@contextmanager
def dev_cluster(annulus: Path, *options: object) -> Iterator[int]:
    """Yields the Redis port of a cluster in one process, with one replica."""
    port = free_ports(1)
    with (tempfile.TemporaryDirectory(prefix="annulus-") as directory,
          running(Path(directory), annulus, "dev", "--replicas", 1, "--port", port, "--runtime",
                  directory, *options)):
        wait_for(port, "DBSIZE", ["0"])
        yield port


def spread(values: list[float], digits: int = 0) -> str:
    return (f"{median(values):,.{digits}f} "
            f"({min(values):,.{digits}f} to {max(values):,.{digits}f})")
