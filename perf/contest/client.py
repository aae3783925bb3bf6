"""Gives steps to a client program, which is client.cc or KvClient.java.

A client prints `done` when it has started, and again after each step. It ends at a wrong reply.

    fill                            writes every key
    verify                          reads every key, and checks that it has the last write
    run RATE OUTSTANDING SECONDS    updates random keys, and prints the fields of Run after `done`

A rate of 0 is a closed loop. A run sends at least one command, and waits for all replies.
"""

import os
import re
import select
from dataclasses import dataclass

from contest.processes import Processes

KEY_BYTES = 8
VALUE_BYTES = 280
COMMAND_BYTES = KEY_BYTES + VALUE_BYTES


@dataclass(frozen=True)
class Run:
    commands: float  # that were answered correctly
    failed: float  # that timed out or were refused
    seconds: float
    p50_us: float
    p99_us: float
    p999_us: float
    max_us: float


class Client:
    NAME = "client"

    def __init__(self, processes: Processes, *command: object, password: str = "") -> None:
        self.processes = processes
        output = processes.start(self.NAME, *command, pipes_output=True,
                                 environment={"ANNULUS_PASSWORD": password}).stdout
        assert output is not None
        self.replies = output.fileno()
        self.finish()

    def begin(self, *words: object) -> None:
        self.processes.tell(self.NAME, " ".join(map(str, words)))

    def finish(self) -> list[float]:
        printed = b""  # DPDK prints lines too.
        while not (done := re.search(rb"^done(.*)\n", printed, re.M)):
            self.processes.expect_running("the client's step")
            if select.select([self.replies], [], [], 1)[0]:
                printed += os.read(self.replies, 4_096)
        return [float(word) for word in done[1].split()]

    def step(self, *words: object) -> list[float]:
        self.begin(*words)
        return self.finish()

    def run(self, rate: int, outstanding: int, seconds: float) -> Run:
        return Run(*self.step("run", rate, outstanding, f"{seconds:f}"))
