"""Three nodes of Aeron Cluster with the store in aeron_kv/, which is compiled against a jar."""

import os
import re
import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path

from contest.client import VALUE_BYTES, Client
from contest.processes import RaceError, output_of
from contest.system import SERVERS, System, Work
from local_servers import HOST, free_ports

BEST_MTU = 32_768
# With fewer cores than this, the threads of three nodes and a client cannot each have one.
CORES_FOR_THREADS = 14
JVM_OPTIONS = """
    --add-opens java.base/jdk.internal.misc=ALL-UNNAMED
    --add-opens java.base/java.util.zip=ALL-UNNAMED
    -XX:+UseSerialGC -XX:+AlwaysPreTouch -XX:-UsePerfData -XX:MaxDirectMemorySize=1024g
    -XX:+UnlockDiagnosticVMOptions -XX:GuaranteedSafepointInterval=300000""".split()
TUNING = {
    "agrona.disable.bounds.checks": "true",
    "aeron.pre.touch.mapped.memory": "true",
    "aeron.term.buffer.sparse.file": "false",
    "aeron.socket.so_sndbuf": "4m",
    "aeron.socket.so_rcvbuf": "4m",
    "aeron.rcv.initial.window.length": "2m",
    "aeron.term.buffer.length": "4m",
    "aeron.ipc.term.buffer.length": "1m",
    "aeron.archive.control.mtu.length": "1408",
    "aeron.cluster.consensus.channel": "aeron:udp?term-length=64k|mtu=1408",
    "aeron.cluster.snapshot.channel": "aeron:ipc?alias=snapshot|term-length=16m|mtu=63k",
    "kv.batch.wait.us": "100",
}
# These keep a busy machine from causing an election while throughput or latency is measured.
LONG_TIMEOUTS = {
    "aeron.client.liveness.timeout": "60s",
    "aeron.publication.unblock.timeout": "90s",
    "aeron.driver.timeout": "60000",
    "aeron.archive.message.timeout": "60s",
    "aeron.cluster.leader.heartbeat.timeout": "30s",
    "aeron.cluster.session.timeout": "60s",
}
YIELDING = {f"aeron.{agent}.idle.strategy": "org.agrona.concurrent.YieldingIdleStrategy"
            for agent in ("shared", "archive", "cluster")}


@dataclass(frozen=True)
class Setup:
    class_path: str
    mtu: int  # It is the payload of a UDP packet.
    uses_multicast: bool
    warm_up_s: float


def mtu_within(ip_packet_bytes: int) -> int:
    """Aeron's MTU leaves out the headers of IP and UDP, and is a multiple of 32."""
    return (ip_packet_bytes - 28) // 32 * 32


def compile_store(jar: Path, classes: Path) -> str:
    """Returns the class path."""
    if shutil.which("javac") is None:
        raise RaceError("Aeron needs javac and java 17 or later; install default-jdk-headless")
    sources = sorted(Path(__file__).with_name("aeron_kv").glob("*.java"))
    output_of("javac", "-proc:none", "-cp", jar, "-d", classes, *sources)
    return f"{classes}:{jar}"


class Aeron(System):
    """With `has_faults`, it has Aeron's own threads and timeouts. Otherwise it is set for speed."""

    def __init__(self, work: Work, directory: Path, setup: Setup, has_faults: bool) -> None:
        super().__init__(work, directory)
        self.setup, self.port = setup, free_ports(16)
        self.shared_memory = Path(tempfile.mkdtemp(prefix="race-", dir="/dev/shm"))
        log = "aeron:udp?term-length=16m"
        if setup.uses_multicast:
            log += f"|endpoint=239.192.0.1:{self.port + 15}|interface={HOST}|ttl=0"
        self.properties: dict[str, object] = {
            **TUNING, "aeron.mtu.length": setup.mtu, "aeron.cluster.log.channel": log,
            "kv.keys": work.keys, "kv.value.bytes": VALUE_BYTES, "kv.outstanding": work.outstanding}
        if not has_faults:
            has_cores = len(os.sched_getaffinity(0)) >= CORES_FOR_THREADS
            self.properties |= LONG_TIMEOUTS | (
                YIELDING if has_cores else {"kv.shared.thread": "true"})

    def version(self) -> str:
        return self.processes.output(SERVERS[0]).partition("version ")[2].splitlines()[0]

    def java(self, heap_bytes_per_key: int) -> list[str]:
        heap_mb = 128 + (heap_bytes_per_key * self.work.keys >> 20)
        return ["java", "-cp", self.setup.class_path, *JVM_OPTIONS, f"-Xms{heap_mb}m",
                f"-Xmx{heap_mb}m", *(f"-D{key}={value}" for key, value in self.properties.items())]

    def start(self) -> None:
        self.launch_servers()
        self.client = Client(self.processes, *self.java(8), "KvClient", self.port,
                             self.shared_memory / "client")
        self.leader()

    def launch_servers(self) -> None:
        for number, name in enumerate(SERVERS):
            self.processes.start(name, *self.java(96), "KvNode", number, self.port,
                                 self.directory / name, self.shared_memory / name)

    def close(self) -> None:
        super().close()
        shutil.rmtree(self.shared_memory)

    def kill_servers(self) -> None:
        super().kill_servers()
        # A node would wait until the files of its predecessor look stale. A reboot removes them.
        for name in SERVERS:
            shutil.rmtree(self.shared_memory / name)

    def warm_up(self, seconds: float) -> None:
        """The JVM compiles for the loads that it has seen, so it gets each kind twice."""
        share = max(seconds, self.setup.warm_up_s) / 6
        for _ in range(2):
            self.client.run(0, 1, share)
            self.client.run(30_000, self.work.outstanding, share)
            self.client.run(0, self.work.outstanding, share)

    def leaders(self) -> list[str]:
        roles = {name: re.findall(r"^role (\w+)", self.processes.output(name), re.M)
                 for name in SERVERS}
        return [name for name in SERVERS if roles[name][-1:] == ["LEADER"]]

    def leader(self) -> str:
        self.processes.wait_until("a leader", self.leaders, 0.01)
        return self.leaders()[0]

    def await_write(self) -> None:
        # A client that connects earlier takes CPU time from the nodes, and retries only after 5 s.
        self.leader()
        super().await_write()

    def wait_for_line(self, line: str) -> None:
        self.processes.wait_until(f"the line '{line}'", lambda: all(
            line in self.processes.output(name) for name in SERVERS))

    def prepare_restart(self) -> None:
        self.client.step("disconnect")
        self.processes.tell(self.leader(), "snapshot")
        self.wait_for_line("snapshot stored")

    def wait_until_loaded(self) -> None:
        self.wait_for_line("snapshot loaded")
