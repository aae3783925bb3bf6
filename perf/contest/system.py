"""What the rows need from a system of three servers, and what the two kinds of client share."""

import os
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from contest.client import COMMAND_BYTES, VALUE_BYTES, Client, Run
from contest.processes import Processes, RaceError
from local_servers import HOST
from redis_link import Link

SERVERS = ("server1", "server2", "server3")
LOAD_BEFORE_KILL_S = 0.5


@dataclass(frozen=True)
class Work:
    keys: int
    outstanding: int

    @property
    def state_mb(self) -> float:
        return self.keys * COMMAND_BYTES / 2**20


class System(ABC):
    """It lives in one directory, and for one turn."""

    client: Client

    def __init__(self, work: Work, directory: Path) -> None:
        self.work, self.directory = work, directory
        self.processes = Processes(directory)

    @abstractmethod
    def start(self) -> None:
        """Starts the servers with an empty store, and the client."""

    @abstractmethod
    def version(self) -> str:
        """Returns what the program calls itself."""

    @abstractmethod
    def launch_servers(self) -> None:
        """Starts their processes, and does not wait."""

    @abstractmethod
    def leader(self) -> str:
        """Returns the server that orders the writes."""

    @abstractmethod
    def prepare_restart(self) -> None:
        """Returns when the disk has a snapshot of the state, so that no log is replayed."""

    @abstractmethod
    def wait_until_loaded(self) -> None:
        """Returns when all servers have their state."""

    def close(self) -> None:
        self.processes.kill(self.processes.running)

    def checkpoints(self) -> int | None:
        """Returns how many a server has written, if the system writes them."""
        return None

    def warm_up(self, seconds: float) -> None:
        self.client.run(0, self.work.outstanding, seconds)

    def kill_servers(self) -> None:
        """Leaves the files as after a loss of power, with nothing in the page cache."""
        self.processes.kill(SERVERS)
        for path in filter(Path.is_file, self.directory.rglob("*")):
            with open(path, "rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def await_write(self) -> None:
        """Returns when the cluster has acknowledged one write."""
        self.processes.wait_until("a write", lambda: self.client.run(0, 1, 0).commands, 0)

    def failover_pause_s(self) -> float:
        """Kills the leader's server while a client sends one write after another."""
        leader = self.leader()
        self.client.begin("run", 0, 1, 4 * LOAD_BEFORE_KILL_S)
        time.sleep(LOAD_BEFORE_KILL_S)
        self.processes.kill([leader])
        run = Run(*self.client.finish())
        if run.failed:
            raise RaceError("a command has timed out in the failover, so its pause is unknown")
        self.client.step("verify")
        return run.max_us / 1e6


class SentinelWriter:
    """A Redis client that asks the Sentinels for the master whenever a write fails."""

    TIMEOUT_S = 0.5

    def __init__(self, processes: Processes, sentinels: list[tuple[str, int]], master_name: str,
                 password: str = "") -> None:
        self.processes, self.sentinels = processes, sentinels
        self.master_name, self.password = master_name, password
        self.link: Link | None = None
        self.written = 0

    def master(self) -> tuple[str, int]:
        self.sentinels.append(self.sentinels.pop(0))
        host, port = Link(*self.sentinels[0], self.TIMEOUT_S).call(
            f"SENTINEL get-master-addr-by-name {self.master_name}")
        return host, int(port)

    def try_write(self) -> bool:
        link, self.link = self.link, None
        link = link or logged_in(*self.master(), self.password, self.TIMEOUT_S)
        self.written += 1
        write_probe(link, self.written)
        self.link = link
        return True

    def failover_pause_s(self, kill: Callable[[], None]) -> float:
        """Returns the longest time between two acknowledged writes around the kill."""
        def write_for(seconds: float) -> list[float]:
            times: list[float] = []
            while not times or times[-1] < times[0] + seconds:
                self.processes.wait_until("a write", self.try_write, 0.005)
                times.append(time.monotonic())
            return times

        times = write_for(LOAD_BEFORE_KILL_S)[-1:]
        kill()
        times += write_for(3 * LOAD_BEFORE_KILL_S)
        if self.link is None or int(self.link.call("GET probe")[0]) != self.written:
            raise RaceError("the new master does not have the last write")
        return max(later - earlier for earlier, later in zip(times, times[1:]))


def logged_in(host: str, port: int, password: str, timeout_s: float) -> Link:
    link = Link(host, port, timeout_s)
    if password:
        link.call(f"AUTH {password}")
    return link


def write_probe(link: Link, number: int) -> None:
    if link.call(f"SET probe {number:0{VALUE_BYTES}}") != ["OK"]:
        raise RaceError("a SET has got a wrong reply")


def await_redis_write(processes: Processes, port: int, password: str = "") -> None:
    def write() -> bool:
        write_probe(logged_in(HOST, port, password, 10), 0)
        return True

    processes.wait_until("a write", write, 0.005)


def start_race_client(system: System, program: Path, *options: object,
                      password: str = "") -> Client:
    return Client(system.processes, program, "--keys", system.work.keys, "--value-bytes",
                  VALUE_BYTES, "--outstanding", system.work.outstanding, *options,
                  password=password)
