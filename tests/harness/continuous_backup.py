"""Records and replays the cluster whose configuration file and sockets are in a directory."""

import re
import shutil
from collections import namedtuple
from datetime import datetime, timezone

from harness.process import Process, kill, run
from harness.telemetry import state
from harness.waiting import eventually

Finding = namedtuple("Finding", "position instance what")


def findings(listing):
    return [Finding(position, int(instance), what) for position, instance, what
            in re.findall(r"^\S+Z  ((\d+)\.\d+)  (.*)$", listing, re.M)]


class ContinuousBackup:
    def __init__(self, program, directory):
        self.program, self.directory, self.recorder = program, directory, None
        self.path, self.extracted = directory / "continuous", directory / "extracted"

    def resume(self, *words):
        self.recorder = Process([self.program, "backup", "--continuous", "--to", self.path, *words,
                                 "--config", self.directory / "cluster.toml"],
                                self.directory / "recorder.log")

    def start(self, *words):
        """Returns once it has taken a full backup."""
        earlier = self.fulls()
        self.resume(*words)
        eventually("a full backup is taken", lambda: self.fulls() != earlier)

    def kill(self):
        kill(self.recorder)

    def catch_up(self):
        """Waits until the log reaches the present."""
        present = datetime.now(timezone.utc).strftime("%FT%T.%fZ")
        eventually("the backup has caught up", lambda: present < max(re.findall(
            r"\d{4}-\S+\.\d+Z", run(self.program, "backup", "verify", self.path))))

    def fulls(self):
        return sorted(path.parent for path in self.path.glob("full/[0-9]*/manifest"))

    def find(self, *words, code=0):
        return findings(run(self.program, "backup", "find", self.path, *words, code=code))

    def extract(self, *words, code=0):
        shutil.rmtree(self.extracted, ignore_errors=True)
        return run(self.program, "backup", "extract", self.path, "--to", self.extracted, *words,
                   code=code)

    def sample(self, replica):
        """Returns a running replica's present instance and state hash."""
        told = {}
        eventually(f"{replica} tells its state",
                   lambda: told.update(state(self.directory, replica, 0)) or "kept" in told)
        return told["executed"], told["kept"]

    def expect_state(self, sample):
        instance, state_hash = sample
        told = self.extract("--before", f"{instance + 1}.0")
        assert f": {state_hash:016x}\n" in told, f"not {state_hash:016x}, but: {told}"
        return told
