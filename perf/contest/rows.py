"""The measurements. Each takes a system, and returns its figures by name."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from contest.annulus import REPLAY_MB, Annulus
from contest.client import COMMAND_BYTES, Client, Run
from contest.host import HostWatch, disk_bytes_written
from contest.system import System

Figures = dict[str, float]


@dataclass(frozen=True)
class Length:
    """A run lasts until both are reached."""

    seconds: float
    checkpoints: int

    @property
    def commands(self) -> float:
        """Every contender gets as many commands as the checkpoints of Annulus need at most."""
        distances = self.checkpoints + 0.25 if self.checkpoints else 0
        return distances * REPLAY_MB * 2**20 / COMMAND_BYTES

    def seconds_at(self, rate: int) -> float:
        return max(self.seconds, self.commands / rate)


@contextmanager
def watched() -> Iterator[Figures]:
    figures: Figures = {}
    host = HostWatch()
    try:
        yield figures
    finally:
        figures |= host.finish()


@contextmanager
def watched_with_checkpoints(system: System) -> Iterator[Figures]:
    before = system.checkpoints()
    with watched() as figures:
        yield figures
    after = system.checkpoints()
    if before is not None and after is not None:
        figures["checkpoints"] = after - before


def latencies(run: Run) -> Figures:
    return {"per_second": run.commands / run.seconds, "failed": run.failed,
            "p50_ms": run.p50_us / 1e3, "p99_ms": run.p99_us / 1e3, "p999_ms": run.p999_us / 1e3,
            "max_ms": run.max_us / 1e3}


def totals(system: System) -> Figures:
    servers = system.processes.running.keys() - {Client.NAME}
    written = disk_bytes_written(system.directory)
    return {"server_cpu_us": 1e6 * system.processes.cpu_seconds(servers),
            "client_cpu_us": 1e6 * system.processes.cpu_seconds([Client.NAME]),
            **({} if written is None else {"disk_bytes": written})}


def measure_peak(system: System, length: Length) -> Figures:
    commands = seconds = failed = 0.0
    with watched_with_checkpoints(system) as figures:
        before, more_s = totals(system), length.seconds
        while seconds == 0 or commands < length.commands:
            run = system.client.run(0, system.work.outstanding, more_s)
            commands, seconds = commands + run.commands, seconds + run.seconds
            failed += run.failed
            if run.commands == 0:
                raise system.processes.failure("no command was answered")
            more_s = max((length.commands - commands) * seconds / commands, 0.5)
        figures |= {name: (total - before[name]) / commands
                    for name, total in totals(system).items()}
    return figures | {"per_second": commands / seconds, "failed": failed}


def measure_lone(system: System, length: Length) -> Figures:
    with watched() as figures:
        figures |= latencies(system.client.run(0, 1, length.seconds))
    return figures


def measure_rate(system: System, length: Length, rate: int) -> Figures:
    with watched_with_checkpoints(system) as figures:
        run = system.client.run(rate, system.work.outstanding, length.seconds_at(rate))
    return figures | latencies(run)


def measure_fresh_start(system: Annulus, length: Length, rate: int, is_control: bool) -> Figures:
    """Starts the system itself, so that the run includes the first checkpoint of its processes."""
    state_mb = system.work.state_mb
    run_mb = rate * length.seconds_at(rate) * COMMAND_BYTES / 2**20
    system.initialize()
    if is_control and state_mb <= REPLAY_MB:
        system.forbid_cuts(state_mb + run_mb)
    system.start()
    system.client.step("fill")
    if state_mb > REPLAY_MB:
        # The control's logs would otherwise need five times the state.
        system.stop_servers()
        if is_control:
            system.forbid_cuts(run_mb)
        system.launch_servers()
        system.await_write()
        system.wait_until_loaded()
    return measure_rate(system, length, rate)


def measure_failover(system: System) -> Figures:
    with watched() as figures:
        figures["pause_ms"] = 1e3 * system.failover_pause_s()
    return figures


def measure_restart(system: System) -> Figures:
    system.prepare_restart()
    system.kill_servers()
    with watched() as figures:
        began = time.monotonic()
        system.launch_servers()
        system.await_write()
        figures["first_answer_ms"] = 1e3 * (time.monotonic() - began)
        system.wait_until_loaded()
        figures["loaded_ms"] = 1e3 * (time.monotonic() - began)
    return figures
