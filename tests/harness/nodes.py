"""What tests start: `PROGRAM dev`, or nodes that each have a process and a configuration file; and
how a test's scenarios are run on them.
"""

import json
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from harness.ports import free_port
from harness.telemetry import show_logs
from harness.waiting import eventually

CLUSTER = 0x1234


def start_dev(program, directory, *options):
    """A cluster by `PROGRAM dev`, once it serves."""
    dev = subprocess.Popen([program, "dev", "--dir", str(directory), *options],
                           stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    said = []
    for line in dev.stdout:
        said.append(line)
        if line == "ready\n":
            return dev
    dev.wait()
    raise AssertionError(f"{program} dev ended: {''.join(said)}")


def acceptors_settled(status):
    """Whether all members hold what they must, by `cluster status --json`. Only then may one be
    lost: an acceptor is ready, and a change of members done, before that."""
    members = status["members"]
    return bool(members) and len(members["acceptors"]) == sum(
        own["standing"] == "member" and own["settled"] and own["epoch"] == members["epoch"]
        for own in status["by_node"].values())


def perform(cluster, *scenarios):
    """One after another. After a failure, what the nodes said; and whatever happens, an end to them
    and to what they left."""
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
    """Three acceptors and two replicas in memory, each with a configuration file of its own."""

    def __init__(self, annulus, ports=None):
        self.annulus = annulus
        ports = ports or [free_port() for _ in range(5)]
        self.directory = Path(tempfile.mkdtemp(prefix="annulus-"))
        names = ["acceptor1", "acceptor2", "acceptor3", "replica1", "replica2"]
        self.ports = dict(zip(names, ports))
        self.running = {}
        for name in names:
            self.configure(name)

    def configure(self, name, cluster=CLUSTER, limits=""):
        text = (f'[cluster]\nid = {cluster}\ntransport = "udp"\ndissemination = "fanout"\n'
                f'[limits]\n{limits}\n[process]\nruntime = "{self.directory}"\n')
        for number, (node, port) in enumerate(self.ports.items(), 1):
            text += (f'[[{node.rstrip("0123456789")}s]]\nname = "{node}"\nid = {number}\n'
                     f'address = "127.0.0.1:{port}"\n')
        self.path(name).write_text(text)

    def path(self, name):
        return self.directory / f"{name}.toml"

    def log(self, name):
        return self.directory / f"{name}.log"

    def start(self, name, *options):
        with open(self.log(name), "w") as log:
            self.running[name] = subprocess.Popen(
                [self.annulus, "node", "--config", str(self.path(name)), "--name", name, *options],
                stdout=log, stderr=log)

    def bootstrap(self, *names):
        for name in names or self.ports:
            self.start(name, *(["--bootstrap"] if name.startswith("acceptor") else []))

    def kill(self, *names):
        for name in names:
            self.running[name].kill()
        for name in names:
            self.running.pop(name).wait(timeout=20)

    def said(self, name, *texts, seconds=30):
        until = time.monotonic() + seconds
        while True:
            told = self.log(name).read_text()
            if all(text in told for text in texts):
                return told
            assert time.monotonic() < until, f"{name} did not say {texts}, but: {told}"
            time.sleep(0.02)

    def status(self, *options):
        told = subprocess.run([self.annulus, "cluster", "status", "--config",
                               str(self.path("acceptor1")), *options],
                              capture_output=True, text=True, timeout=60)
        assert told.returncode == 0, told
        return told.stdout

    def settle(self):
        eventually("all acceptors are settled",
                   lambda: acceptors_settled(json.loads(self.status("--json"))))

    def status_says(self, *texts, seconds=30):
        until = time.monotonic() + seconds
        while not all(text in self.status() for text in texts):
            assert time.monotonic() < until, f"not {texts}, but: {self.status()}"
            time.sleep(0.1)

    def stop(self):
        for process in self.running.values():
            process.terminate()
        for process in self.running.values():
            process.wait(timeout=30)
        self.running = {}
