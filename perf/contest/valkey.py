"""A Valkey primary and two replicas, which all sync their append-only files before they answer."""

from pathlib import Path

from contest.processes import output_of
from contest.system import (SERVERS, SentinelWriter, System, Work, await_redis_write,
                            start_race_client)
from local_servers import HOST, PATIENCE_S, free_ports
from redis_link import Link


class Valkey(System):
    def __init__(self, work: Work, directory: Path, program: Path, client: Path) -> None:
        super().__init__(work, directory)
        self.program, self.client_program = program, client
        first = free_ports(2 * len(SERVERS))
        self.ports = range(first, first + len(SERVERS))
        self.sentinel_ports = range(self.ports.stop, self.ports.stop + len(SERVERS))

    def version(self) -> str:
        return output_of(self.program, "--version").partition(" sha=")[0].replace("server v=", "")

    def start(self) -> None:
        self.launch_servers()
        self.wait_until_loaded()
        self.client = start_race_client(self, self.client_program, "--redis-port", self.ports[0])

    def launch_servers(self) -> None:
        for name, port in zip(SERVERS, self.ports):
            (self.directory / name).mkdir(exist_ok=True)
            primary = () if port == self.ports[0] else ("--replicaof", HOST, self.ports[0])
            # With the default limit, a replica that falls behind is dropped, and costs nothing.
            self.processes.start(
                name, self.program, "--bind", HOST, "--port", port, "--dir", name, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", 0,
                "--client-output-buffer-limit", "replica", 0, 0, 0, *primary)

    def has_info(self, port: int, *lines: str) -> bool:
        info = Link(HOST, port, PATIENCE_S).call("INFO")[0]
        return all(line in info for line in lines)

    def wait_until_loaded(self) -> None:
        self.processes.wait_until("the replicas", lambda: all(
            self.has_info(port, "master_link_status:up") for port in self.ports[1:]))

    def leader(self) -> str:
        return SERVERS[0]

    def prepare_restart(self) -> None:
        def is_idle() -> bool:
            return all(self.has_info(port, "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0")
                       for port in self.ports)

        self.processes.wait_until("the running rewrites", is_idle)
        for port in self.ports:
            Link(HOST, port, PATIENCE_S).call("BGREWRITEAOF")
        self.processes.wait_until("the snapshots", is_idle)

    def await_write(self) -> None:
        await_redis_write(self.processes, self.ports[0])

    def failover_pause_s(self) -> float:
        for port in self.sentinel_ports:
            config = self.directory / f"sentinel{port}.conf"
            config.write_text(f"bind {HOST}\nport {port}\ndir {self.directory}\n"
                              f"sentinel monitor race {HOST} {self.ports[0]} 2\n")
            self.processes.start(f"sentinel{port}", self.program, config, "--sentinel")
        self.processes.wait_until("the Sentinels", lambda: all(
            self.has_info(port, "slaves=2,sentinels=3") for port in self.sentinel_ports))
        writer = SentinelWriter(self.processes, [(HOST, port) for port in self.sentinel_ports],
                                "race")
        return writer.failover_pause_s(lambda: self.processes.kill([self.leader()]))
