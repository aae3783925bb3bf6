"""Clusters that `annulus dev` makes, or the same command of a program with its own service."""

from pathlib import Path

from harness.nodes import Nodes
from harness.ports import free_port
from harness.process import Process, kill
from harness.redis_clients import RedisClients


class Dev(Process):
    """One run of `PROGRAM dev`. Its Redis port is `port`, or a free one. `redis` is False for a
    program that has no such port."""

    def __init__(self, program, *words, directory=None, port=None, redis=True, **options):
        self.directory = directory
        command = [program, "dev", *words, *(["--dir", directory] if directory else [])]
        if redis:
            self.port = port or free_port()
            self.clients = RedisClients(self.port)
            command += ["--port", self.port]
        super().__init__(command, **options)

    def cli(self, *words):
        return self.clients.cli(*words)

    def pids(self):
        """Returns the processes that it has started, by name. It may have started none."""
        if not self.directory or not (listed := Path(self.directory, "pids")).exists():
            return {}
        return {name: int(pid) for name, pid in map(str.split, listed.read_text().splitlines())}

    def kill_all(self):
        """Kills it and its processes at once, as a power failure does."""
        kill(*self.pids().values(), self)


class DevNodes(Nodes):
    """A ready cluster of `PROGRAM dev --per-node`, whose nodes are killed and started by name. The
    arguments are those of Dev."""

    def __init__(self, program, directory, *words, redis=True, **options):
        super().__init__(program, directory)
        # A program without a Redis port always starts processes, and has no flag for that.
        self.dev = Dev(program, *["--processes"] * redis, "--per-node", *words,
                       directory=directory, redis=redis, **options).wait_until_ready()
        self.children = self.dev.pids()
        if redis:
            self.port, self.clients = self.dev.port, self.dev.clients

    def pid(self, name):
        return self.children.get(name) or self.running[name].pid

    def kill(self, *names):
        kill(*(self.children.pop(name, None) or self.running.pop(name) for name in names))
