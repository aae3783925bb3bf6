"""The processes of one contender, and their output."""

import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

PATIENCE_S = 300
PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None)


class RaceError(Exception):
    """A measurement has failed or is void. The text says why."""


def output_of(*command: object) -> str:
    words = [str(word) for word in command]
    ended = subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE_S)
    if ended.returncode != 0:
        raise RaceError(f"'{' '.join(words)}' has failed:\n{ended.stdout}{ended.stderr}")
    return ended.stdout


def die_with_parent() -> None:
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


class Processes:
    """Each has a name, a pipe as its input, and a file for its output."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.running: dict[str, subprocess.Popen[str]] = {}

    def start(self, name: str, *command: object, environment: dict[str, str] | None = None,
              pipes_output: bool = False) -> subprocess.Popen[str]:
        with open(self.directory / f"{name}.out", "w") as output:
            self.running[name] = subprocess.Popen(
                [str(word) for word in command], cwd=self.directory, text=True, bufsize=1,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE if pipes_output else output,
                stderr=output, env=os.environ | (environment or {}), process_group=0,
                preexec_fn=die_with_parent)
        return self.running[name]

    def output(self, name: str) -> str:
        return (self.directory / f"{name}.out").read_text(errors="replace")

    def tell(self, name: str, line: str) -> None:
        pipe = self.running[name].stdin
        assert pipe is not None
        with suppress(BrokenPipeError):  # Whoever waits for the answer reports the process's end.
            pipe.write(line + "\n")

    def kill(self, names: Iterable[str], how: signal.Signals = signal.SIGKILL) -> None:
        """The signal also goes to their children, such as the one that rewrites Valkey's log."""
        killed = [self.running.pop(name) for name in list(names)]
        for process in killed:
            if process.returncode is None:
                os.killpg(process.pid, how)
        for process in killed:
            process.wait()

    def failure(self, what: str) -> RaceError:
        return RaceError(what + "".join(f"\n--- {name} said:\n{self.output(name)[-1_500:]}"
                                        for name in self.running))

    def expect_running(self, awaited: str) -> None:
        for name, process in self.running.items():
            if process.poll() is not None:
                raise self.failure(f"{name} has ended while the race waited for {awaited}")

    def wait_until(self, what: str, is_done: Callable[[], object], pause_s: float = 0.05) -> None:
        """An OSError counts as not done."""
        end = time.monotonic() + PATIENCE_S
        while True:
            with suppress(OSError):
                if is_done():
                    return
            self.expect_running(what)
            if time.monotonic() > end:
                raise self.failure(f"the race has waited {PATIENCE_S} s for {what}")
            time.sleep(pause_s)

    def cpu_seconds(self, names: Iterable[str]) -> float:
        """It covers all their threads, and their children that have ended."""
        ticks = 0
        for name in names:
            status = Path(f"/proc/{self.running[name].pid}/stat").read_text()
            ticks += sum(map(int, status.rsplit(")", 1)[1].split()[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK")
