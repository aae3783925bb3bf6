"""Runs a cluster in callgrind, and counts each stage's instructions for a SET or a GET.

The servers and the hub are processes of an unchanged `annulus`. The library built from
stepped_cores.cc lets their cores run only when this module says so, and with a simulated time.
Batches, acknowledgements and timers therefore do not depend on how slowly callgrind runs.
"""

import json
import os
import random
import shutil
import socket
import struct
import subprocess
import tempfile
import time
from collections import Counter, deque
from collections.abc import Iterable
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from itertools import cycle, islice
from pathlib import Path

from callgrind_polls import (CALLGRIND, ENVIRONMENT, MeasurementError, Profile, read_polls,
                             sum_without_empty_polls)

ACCEPTORS = 3
CONNECTIONS = 48  # They divide evenly among three proxies of up to 16 threads, or among eight.
VALUE_BYTES = 280
ROUND_NS = 50_000  # The simulated time of one step of every core.
TURNS_MAX = 64  # of a core in one step
PATIENCE_S = 600
MEMORY_DIRECTORY = Path("/dev/shm")

Exchange = tuple[bytes, bytes]  # A command and its expected reply.


@dataclass(frozen=True)
class ClusterCase:
    threads: int  # The CPUs that [cores] names for the workers and for the proxy of each server.
    commands: int = 240_000
    keys: int = 100_000
    log_mb: int = 256
    pipeline: int = 50
    replicas: int = 3  # Each has a server and a proxy. The first three servers have the acceptors.
    reads: bool = False  # Whether the counted commands are GETs by index, instead of SETs.

    def servers(self) -> range:
        return range(1, max(ACCEPTORS, self.replicas) + 1)

    def shortened(self) -> "ClusterCase":
        return replace(self, commands=2 * CONNECTIONS * self.pipeline, keys=min(self.keys, 2_000),
                       log_mb=32)


@dataclass
class ClusterRun:
    servers: dict[str, dict[str, Profile]]  # The instructions, by server and stage.
    questions: int  # How often the replicas asked the acceptors for an index meanwhile.


def write_config(home: Path, case: ClusterCase, ports: list[int]) -> Path:
    """Writes a cluster like the reference cluster, in keys that old releases know."""
    cpus = f"0-{case.threads - 1}"
    # A server with many cores has the optional stages too.
    further = ', storage = "0", transport = "0", receiver = "0"' if case.threads > 1 else ""
    threads = f", proxy_threads = {case.threads}" if case.threads > 1 else ""
    reads = ', reads = "index"' if case.reads else ""
    text = f"""
        cluster.id = 1
        cluster.transport = "dpdk"
        cluster.durability = "disk"
        cluster.group = "239.192.0.1:4100"
        cluster.mtu = 1500
        cluster.secret_file = "{home}/cluster.key"
        cores = {{worker = "{cpus}", proxy = "{cpus}"{further}}}
        process = {{runtime = "{home}"{threads}{reads}}}
        [[services]]
        name = "kv"
        memory_mb = 128  # The default reserves more address space than valgrind has.
        """
    for i in case.servers():
        nodes = []
        if i <= ACCEPTORS:
            nodes += [f"acceptor{i}"]
            text += f"""
                [[acceptors]]
                name = "acceptor{i}"
                id = {i}
                address = "10.77.0.{i}:4000"
                directory = "{home}/acceptor{i}"
                log_mb = {case.log_mb}
                """
        if i <= case.replicas:
            nodes += [f"replica{i}", f"proxy{i}"]
            text += f"""
                [[replicas]]
                name = "replica{i}"
                id = {ACCEPTORS + i}
                address = "10.77.0.{i}:4001"
                directory = "{home}/replica{i}"
                [[proxies]]
                name = "proxy{i}"
                id = {ACCEPTORS + case.replicas + i}
                address = "10.77.0.{i}:4002"
                listen = "127.0.0.1:{ports[i - 1]}"
                maxclients = 100  # Each thread reserves address space for all of them.
                """
        memif = f"role=client,id=0,socket={home}/hub/{i}.sock,socket-abstract=no"
        text += f"""
            [[servers]]
            name = "server{i}"
            nodes = {json.dumps(nodes)}
            device = "net_memif0,{memif},mac=02:00:00:00:00:0{i}"
            """
    (home / "cluster.toml").write_text(text)
    return home / "cluster.toml"


class SteppedProcess:
    """One process in Valgrind, and the connections to its cores."""

    def __init__(self, home: Path, name: str, command: list[str], library: Path, cpus: int) -> None:
        self.name = name
        self.log = home / f"{name}.log"
        self.listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.listener.bind(str(home / f"{name}.steps"))
        self.listener.listen()
        self.listener.setblocking(False)
        self.cores: list[tuple[bytes, socket.socket]] = []  # with the names of their stages
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command, stdout=log, stderr=log,
                env={**os.environ, **ENVIRONMENT, "LD_PRELOAD": str(library),
                     "STEPPED_CORES_SOCKET": self.listener.getsockname(),
                     "STEPPED_CORES_CPUS": str(cpus)})

    def failure(self, what: str) -> MeasurementError:
        return MeasurementError(f"{self.name} {what}:\n{self.log.read_text()[-4000:]}")

    def is_ready(self) -> bool:
        return any(line.split()[-1:] == ["ready"] for line in self.log.read_text().splitlines())

    def accept_cores(self) -> None:
        """A core connects again whenever its stages change."""
        if self.process.poll() is not None:
            raise self.failure("has ended")
        try:
            while True:
                core = self.listener.accept()[0]
                core.settimeout(PATIENCE_S)
                self.cores.append((core.recv(4096), core))
                self.cores.sort(key=lambda entry: entry[0])
        except BlockingIOError:
            pass

    def step(self, now: int, counting: bool) -> int:
        """Lets one core after the other run until it is idle, and returns the work done."""
        self.accept_cores()
        work = 0
        for entry in list(self.cores):
            core = entry[1]
            try:
                core.send(struct.pack("qII", now, TURNS_MAX, counting))
                work += struct.unpack("Q", core.recv(8))[0]
            except TimeoutError:
                raise self.failure(f"has not finished a step in {PATIENCE_S} s") from None
            except (ConnectionError, struct.error):
                self.cores.remove(entry)
                core.close()
        return work

    def finish(self) -> None:
        """Makes the process exit, so that callgrind completes its output."""
        for _, core in self.cores:
            core.close()
        self.process.wait(PATIENCE_S)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.listener.close()


class Connection:
    """A Redis client that sends a pipeline of commands when the previous one has been answered."""

    def __init__(self, server: SteppedProcess, port: int, pipeline: int) -> None:
        self.server = server
        self.pipeline = pipeline
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.planned: deque[Exchange] = deque()
        self.unsent = b""
        self.expected = b""

    def advance(self) -> bool:
        """Checks the replies that have arrived, sends more, and returns whether any arrived."""
        received = b""
        try:
            if self.expected and not (received := self.socket.recv(1 << 18)):
                raise self.server.failure("has closed a connection")
        except BlockingIOError:
            pass
        if not self.expected.startswith(received):
            raise MeasurementError(f"a proxy answered {received[:200]!r} instead of "
                                   f"{self.expected[:200]!r}")
        self.expected = self.expected[len(received):]
        if not self.expected and self.planned:
            count = min(self.pipeline, len(self.planned))
            pipeline = [self.planned.popleft() for _ in range(count)]
            self.unsent, self.expected = (b"".join(parts) for parts in zip(*pipeline))
        try:
            if self.unsent:
                self.unsent = self.unsent[self.socket.send(self.unsent):]
        except BlockingIOError:
            pass
        return bool(received)

    def close(self) -> None:
        self.socket.close()


class Workload:
    """Plans commands. Each key belongs to one connection, so its last value is known."""

    def __init__(self, keys: int) -> None:
        self.versions = [0] * keys
        self.random = random.Random(1)

    def value(self, key: int) -> bytes:
        return (b"%d:%d:" % (key, self.versions[key])).ljust(VALUE_BYTES, b"v")

    def write(self, key: int) -> Exchange:
        self.versions[key] += 1
        return (b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n"
                % (key, VALUE_BYTES, self.value(key)), b"+OK\r\n")

    def read(self, key: int) -> Exchange:
        return (b"*2\r\n$3\r\nGET\r\n$16\r\nkey:%012d\r\n" % key,
                b"$%d\r\n%s\r\n" % (VALUE_BYTES, self.value(key)))

    def keys_of(self, connection: int) -> range:
        return range(connection, len(self.versions), CONNECTIONS)

    def inserts(self, connection: int) -> list[Exchange]:
        return [self.write(key) for key in self.keys_of(connection)]

    def updates(self, connection: int, count: int) -> list[Exchange]:
        return [self.write(key) for key in self.random.choices(self.keys_of(connection), k=count)]

    def reads(self, connection: int, count: int) -> list[Exchange]:
        return [self.read(key) for key in self.random.choices(self.keys_of(connection), k=count)]

    def checks(self, connection: int) -> list[Exchange]:
        """Reads every tenth key."""
        return [self.read(key) for key in self.keys_of(connection)[::10]]


class SteppedCluster:
    """The processes of a cluster and the connections to its proxies. `stack` ends them."""

    def __init__(self, stack: ExitStack, program: Path, library: Path, cpus: int) -> None:
        self.stack = stack
        self.program = program
        self.preloaded = library
        self.cpus = cpus
        self.home = Path(stack.enter_context(
            tempfile.TemporaryDirectory(prefix="annulus-instructions-", dir=scratch_parent())))
        self.now = time.monotonic_ns()
        self.servers: list[SteppedProcess] = []
        self.uncounted: list[SteppedProcess] = []
        self.connections: list[Connection] = []

    def start(self, name: str, *arguments: object, counted: bool = True) -> None:
        valgrind = ["valgrind", "--tool=none"]
        if counted:
            valgrind = [*CALLGRIND, "--separate-threads=yes",
                        f"--callgrind-out-file={self.home / name}"]
        command = [*valgrind, str(self.program), *map(str, arguments)]
        process = SteppedProcess(self.home, name, command, self.preloaded, self.cpus)
        self.stack.enter_context(closing(process))
        (self.servers if counted else self.uncounted).append(process)

    def connect(self, ports: list[int], connections: int, pipeline: int) -> None:
        self.wait_until_ready()
        # The cluster recovers from the timeouts of its slow start.
        for _ in range(1_000):
            self.run_round(20 * ROUND_NS)
        for server, port in islice(cycle(zip(self.servers, ports)), connections):
            connection = Connection(server, port, pipeline)
            self.connections.append(self.stack.enter_context(closing(connection)))

    def wait_until_ready(self) -> None:
        """Uses the real time, because a node also polls its links outside a core as it starts."""
        deadline = time.monotonic() + PATIENCE_S
        for process in [*self.uncounted, *self.servers]:
            while not process.is_ready():
                if time.monotonic() > deadline:
                    raise process.failure(f"is not ready after {PATIENCE_S} s")
                self.run_round(time.monotonic_ns() - self.now)
                time.sleep(0.002)

    def run_round(self, duration_ns: int, counting: bool = False) -> int:
        self.now += duration_ns
        return (sum(server.step(self.now, counting) for server in self.servers)
                + sum(process.step(self.now, False) for process in self.uncounted))

    def run(self, plans: Iterable[list[Exchange]], counting: bool = False,
            round_ns: int = ROUND_NS) -> None:
        """Executes one list of commands on each connection."""
        for connection, plan in zip(self.connections, plans):
            connection.planned.extend(plan)
        last_reply = time.monotonic()
        idle_rounds = 0
        while any(connection.planned or connection.expected for connection in self.connections):
            if any([connection.advance() for connection in self.connections]):
                last_reply = time.monotonic()
            elif time.monotonic() - last_reply > PATIENCE_S:
                raise self.servers[0].failure(f"or its peers sent no reply for {PATIENCE_S} s")
            idle_rounds = 0 if self.run_round(round_ns, counting) else idle_rounds + 1
            # The disk works in real time, and must not seem slow in simulated time.
            time.sleep(min(idle_rounds, 20) * 0.0005)

    def finish(self) -> dict[str, dict[str, Profile]]:
        """Ends the servers, and returns their instructions by server and stage."""
        for server in self.servers:
            server.finish()
        counts = {}
        for server in self.servers:
            with (self.home / server.name).open() as lines:
                counts[server.name] = sum_without_empty_polls(read_polls(lines))
        return counts


def scratch_parent() -> Path | None:
    """Prefers a file system in memory, whose speed varies least."""
    has_room = MEMORY_DIRECTORY.is_dir() and shutil.disk_usage(MEMORY_DIRECTORY).free > 8 << 30
    return MEMORY_DIRECTORY if has_room else None


def start_servers(cluster: SteppedCluster, case: ClusterCase) -> None:
    home = cluster.home
    with ExitStack() as reserved:
        ports = [reserved.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
                 for _ in range(case.replicas)]
    config = write_config(home, case, ports)
    subprocess.run([cluster.program, "keygen", home / "cluster.key"], check=True,
                   capture_output=True)
    (home / "hub").mkdir()
    cluster.start("hub", "hub", "--dir", home / "hub", "--ports", len(case.servers()),
                  counted=False)
    cluster.wait_until_ready()
    for i in case.servers():
        bootstrap = ["--bootstrap"] if i <= ACCEPTORS else []
        cluster.start(f"server{i}", "node", "--config", config, "--name", f"server{i}", *bootstrap)
    cluster.connect(ports, CONNECTIONS, case.pipeline)


def read_counters(path: Path, stage: str) -> Counter[str]:
    """Asks a telemetry socket directly, because `annulus top` would not wait for Valgrind."""
    with socket.socket(socket.AF_UNIX) as telemetry:
        telemetry.settimeout(PATIENCE_S)
        telemetry.connect(str(path))
        telemetry.sendall(b"GET /json HTTP/1.0\r\n\r\n")
        snapshot = json.loads(telemetry.makefile("rb").read().partition(b"\r\n\r\n")[2])
    counters: Counter[str] = Counter()
    for group in snapshot["groups"]:
        if group["stage"] == stage:
            counters.update(group["values"])
    return counters


def count_questions(home: Path, case: ClusterCase) -> int:
    return sum(read_counters(home / f"replica{i}.sock", "read_index")["questions"]
               for i in range(1, case.replicas + 1) if case.reads)


def count_cluster(program: Path, library: Path, case: ClusterCase) -> ClusterRun:
    """Counts the instructions of `case.commands` commands."""
    with ExitStack() as stack:
        cluster = SteppedCluster(stack, program, library, case.threads)
        start_servers(cluster, case)
        workload = Workload(case.keys)
        each = range(CONNECTIONS)
        cluster.run(map(workload.inserts, each))
        plan = workload.reads if case.reads else workload.updates
        questions_before = count_questions(cluster.home, case)
        cluster.run((plan(i, (case.commands + i) // CONNECTIONS) for i in each), counting=True)
        questions = count_questions(cluster.home, case) - questions_before
        cluster.run(map(workload.checks, each))
        counts = cluster.finish()
    return ClusterRun(counts, questions)
