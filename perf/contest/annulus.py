"""The cluster of `annulus init`, as three processes on this machine."""

import json
import re
import signal
import time
from dataclasses import dataclass
from pathlib import Path

from contest.processes import RaceError, output_of
from contest.system import (SERVERS, SentinelWriter, System, Work, await_redis_write,
                            start_race_client)
from local_servers import free_ports

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
# These are the defaults of `init`.
REPLAY_MB = 64
MTUS = {"udp": 1_280, "dpdk": 1_500}
# A key takes up to this multiple of its payload in the store, and a command in the log.
STORE_FACTOR = 1.6
LOG_FACTOR = 1.25


@dataclass(frozen=True)
class Build:
    program: Path
    client: Path


class Annulus(System):
    """Its client is the native one, over `udp` or `dpdk`."""

    def __init__(self, work: Work, directory: Path, build: Build, transport: str) -> None:
        super().__init__(work, directory)
        self.build, self.transport = build, transport
        self.config = directory / "cluster.toml"
        self.port = free_ports(12)  # for Redis, Sentinel, the metrics, and then the nodes

    def version(self) -> str:
        return output_of(self.build.program, "--version").splitlines()[0]

    def device(self, number: int) -> str:
        return (f"net_memif0,role=client,id=0,socket={self.directory}/{number}.sock,"
                f"socket-abstract=no,mac=02:00:00:00:00:0{number}")

    def initialize(self) -> None:
        options: list[object] = [
            "--dir", self.directory, "--data-dir", "data", "--redis-port", self.port,
            "--sentinel-port", self.port + 1, "--metrics-port", self.port + 2,
            "--port", self.port + 3]
        if self.work.state_mb > REPLAY_MB:
            # The default divides this machine's memory among the three servers.
            options += ["--memory-mb", int(256 + STORE_FACTOR * self.work.state_mb)]
        if self.transport == "dpdk":
            for number in 1, 2, 3:
                options += [f"10.77.0.{number}", "--device", self.device(number)]
            options += ["--client-hosts", ",".join(HOSTS)]
        else:
            options += HOSTS
        output_of(self.build.program, "init", *options)
        self.add_settings("process", f'runtime = "{self.directory}"')

    def add_settings(self, table: str, lines: str) -> None:
        text = self.config.read_text()
        self.config.write_text(text.replace(f"[{table}]\n", f"[{table}]\n{lines}\n"))

    def forbid_cuts(self, ordered_mb: float) -> None:
        """Sets limits with which no checkpoint is due before that much payload has been ordered.

        A replica cuts after `replay_mb` unless its state is larger, when a log is a fifth full, and
        when the commands might fill a quarter of its free memory.
        """
        logged_mb = int(64 + LOG_FACTOR * ordered_mb)
        state_mb = int(STORE_FACTOR * self.work.state_mb)
        memory_mb = min(state_mb + 16 * logged_mb, 131_072)
        plain = re.sub(r'(name = "kv"\nmemory_mb = )\d+', rf"\g<1>{memory_mb}",
                       self.config.read_text())
        # A build may refuse a large `replay_mb`. The tables then show that the control has cut.
        for replay_mb in max(logged_mb, state_mb, 1_024), 1_024:
            self.config.write_text(plain)
            self.add_settings("server_defaults",
                              f"replay_mb = {replay_mb}\nlog_mb = {max(5 * logged_mb, 1_024)}")
            try:
                output_of(self.build.program, "config", "check", "--config", self.config)
                return
            except RaceError:
                if replay_mb == 1_024:
                    raise

    def start(self) -> None:
        if not self.config.exists():
            self.initialize()
        if self.transport == "dpdk":
            self.processes.start("hub", self.build.program, "hub", "--dir", self.directory,
                                 "--ports", len(SERVERS) + 1, "--mtu", MTUS["dpdk"])
            self.wait_until_ready("hub")
        self.launch_servers()
        self.wait_until_loaded()
        self.start_client()

    def start_client(self) -> None:
        port = ("--device", self.device(4), "--address", "10.77.0.4:4000")
        self.client = start_race_client(self, self.build.client, "--config", self.config,
                                        *(port if self.transport == "dpdk" else ()))

    def launch_servers(self) -> None:
        for name in SERVERS:
            self.processes.start(name, self.build.program, "node", "--config", self.config,
                                 "--name", name, "--auto")

    def stop_servers(self) -> None:
        self.processes.kill(SERVERS, signal.SIGTERM)

    def wait_until_ready(self, *names: str) -> None:
        self.processes.wait_until("the line 'ready'", lambda: all(
            re.search(r"(^|Z )ready$", self.processes.output(name), re.M) for name in names))

    def wait_until_loaded(self) -> None:
        self.wait_until_ready(*SERVERS)

    def counters(self, stage: str, name: str) -> dict[str, int]:
        """Returns the value of each node."""
        told = json.loads(output_of(self.build.program, "top", "--dir", self.directory, "--json"))
        values = {group["node"]: group["values"][name] for process in told
                  for group in process["groups"] if group["stage"] == stage}
        if len(values) != len(SERVERS):
            raise RaceError(f"only {len(values)} servers have the counter {stage}.{name}")
        return values

    def checkpoints(self) -> int:
        return min(self.counters("checkpoint", "done").values())

    def leader(self) -> str:
        before = self.counters("coordinator", "proposals")
        self.client.run(0, 1, 0.1)
        after = self.counters("coordinator", "proposals")
        return "server" + max(after, key=lambda node: after[node] - before[node])[-1]

    def prepare_restart(self) -> None:
        # A replica cuts when the order has been at rest for a second.
        time.sleep(3)


class AnnulusRedisPort(Annulus):
    """Its client uses the Redis port of the first server, which the Sentinels name."""

    def __init__(self, work: Work, directory: Path, build: Build) -> None:
        super().__init__(work, directory, build, "udp")

    def password(self) -> str:
        return (self.directory / "redis-password").read_text().strip()

    def sentinel_writer(self) -> SentinelWriter:
        return SentinelWriter(self.processes, [(host, self.port + 1) for host in HOSTS], "annulus",
                              self.password())

    def start_client(self) -> None:
        self.client = start_race_client(self, self.build.client, "--redis-port", self.port,
                                        password=self.password())

    def await_write(self) -> None:
        await_redis_write(self.processes, self.port, self.password())

    def failover_pause_s(self) -> float:
        # The coordinator moves to the Sentinels' master, so one kill takes both.
        writer = self.sentinel_writer()
        self.processes.wait_until("the coordinator to be on the master",
                                  lambda: SERVERS[HOSTS.index(writer.master()[0])] == self.leader())
        master = SERVERS[HOSTS.index(writer.master()[0])]
        return writer.failover_pause_s(lambda: self.processes.kill([master]))
