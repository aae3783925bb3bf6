"""Starts the nodes and servers of a cluster by name, and runs a test's scenarios on them."""

import fcntl
import json
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from harness.config import WITHOUT_PROXY, Config
from harness.process import (READY_SECONDS, Process, has_ready_line, kill, run, show_logs, stop,
                             wait_for_output)
from harness.waiting import eventually


def acceptors_settled(status):
    """Whether all members hold what they must, by `cluster status --json`. Only then may one be
    lost: an acceptor is ready, and a change of members done, before that."""
    members = status["members"]
    return bool(members) and len(members["acceptors"]) == sum(
        own["standing"] == "member" and own["settled"] and own["epoch"] == members["epoch"]
        for own in status["by_node"].values())


def wait_for_files(directory, names):
    """The files of a node that has ended stay locked until the disk has done its last transfer."""
    for path in (path for name in names for path in Path(directory, name).glob("*")):
        with open(path, "rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)


def perform(cluster, *scenarios):
    """Runs the scenarios in turn, and shows the logs after a failure. In any case it stops the
    cluster and removes its directory."""
    try:
        for scenario in scenarios:
            scenario(cluster)
            print(f"{scenario.__name__}: {scenario.__doc__.splitlines()[0]}", flush=True)
        return 0
    except BaseException:
        show_logs(cluster.directory)
        raise
    finally:
        cluster.stop()
        shutil.rmtree(cluster.directory)


class Nodes:
    """The processes of a cluster whose configuration the test puts into `file`. A name is what
    `annulus node --name` takes: a node, a server, or several nodes with commas."""

    def __init__(self, annulus, directory=None):
        self.annulus = os.path.abspath(annulus)
        self.directory = Path(directory or tempfile.mkdtemp(prefix="annulus-"))
        self.file = self.directory / "cluster.toml"
        self.running = {}

    def path(self, name):
        """Returns the configuration file that this process reads."""
        return self.file

    def log(self, name):
        return self.directory / f"{name}.log"

    def on(self, name):
        """Returns the words that run a program on the machine of a process, or of "admin"."""
        return []

    def launch(self, name, command, **options):
        """Starts any command as a process of the cluster. `options` are those of Popen."""
        self.running[name] = Process(command, self.log(name), **options)

    def start(self, name, *words, subcommand="node", **options):
        self.launch(name, [*self.on(name), self.annulus, subcommand, "--config", self.path(name),
                           "--name", name, *words], **options)

    def restart(self, *names, **options):
        """Kills those that run, and starts all."""
        self.kill(*[name for name in names if name in self.running])
        for name in names:
            self.start(name, **options)

    def kill(self, *names):
        kill(*[self.running.pop(name) for name in names])

    def stop(self):
        processes, self.running = self.running.values(), {}
        stop(*processes, seconds=30)

    def wait_for_exit(self, name):
        """Returns the exit status of a process that ends by itself."""
        code = self.running[name].wait(timeout=60)
        del self.running[name]
        return code

    def said(self, name, *texts, seconds=30):
        """Returns the log of the process's latest start, once it has all these texts."""
        return wait_for_output(name, self.log(name).read_text, texts,
                               lambda log: all(text in log for text in texts), seconds)

    def wait_until_ready(self, *names, seconds=READY_SECONDS):
        for name in names:
            wait_for_output(name, self.log(name).read_text, "'ready'", has_ready_line, seconds)

    def run(self, *words, code=0):
        """Returns all that `annulus WORDS` prints; `code` None allows any exit status."""
        return run(self.annulus, *words, code=code)

    def cluster_command(self, *words):
        """Runs `annulus cluster WORDS` on this cluster, and returns the CompletedProcess."""
        return subprocess.run([*self.on("admin"), self.annulus, "cluster", *words, "--config",
                               self.path("acceptor1")], capture_output=True, text=True,
                              timeout=120, check=False)

    def status(self, *options):
        done = self.cluster_command("status", *options)
        assert done.returncode == 0, done
        return done.stdout

    def report(self):
        return json.loads(self.status("--json"))

    def check(self):
        """Returns the exit status and the output of `cluster status --check`."""
        done = self.cluster_command("status", "--check")
        return done.returncode, done.stdout + done.stderr

    def healthy(self):
        return self.check()[0] == 0

    def wait_until_healthy(self):
        def look():
            ended = [name for name, process in self.running.items() if process.has_ended()]
            assert not ended, f"{ended} have ended"
            return self.healthy()
        eventually("the cluster is healthy", look)

    def settle(self):
        eventually("all acceptors are settled", lambda: acceptors_settled(self.report()))

    def status_says(self, *texts, seconds=30):
        until = time.monotonic() + seconds
        while not all(text in self.status() for text in texts):
            assert time.monotonic() < until, f"not {texts}, but: {self.status()}"
            time.sleep(0.1)


class ConfiguredNodes(Nodes):
    """Nodes with a Config, which gets `names` and `settings`. Each has its own copy of the file."""

    def __init__(self, annulus, names=WITHOUT_PROXY, **settings):
        super().__init__(annulus)
        self.config = Config(self.directory, names, **settings)
        self.ports = self.config.ports
        self.port = self.config.redis_ports.get("proxy1")
        self.configure_all()

    def path(self, name):
        return self.directory / f"{name}.toml"

    def configure(self, name, more="", **changes):
        """Writes the file of one node. The arguments are those of Config.text()."""
        self.path(name).write_text(self.config.text(more, **changes))

    def configure_all(self, more=""):
        for name in self.ports:
            self.configure(name, more)

    def bootstrap(self, *names):
        """Starts these nodes, or all, as founders of a new cluster."""
        for name in names or self.ports:
            self.start(name, *(["--bootstrap"] if name.startswith("acceptor") else []))
