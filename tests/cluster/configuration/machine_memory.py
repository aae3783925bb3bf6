#!/usr/bin/env python3
"""Three servers with the settings of `init` each stay within the memory of their machine while the
store is filled, is exported under writes, and restarts. The machine is a file memory.max, which
the test mounts in a namespace of its own. Nothing enforces it, so the test reads the peaks.

usage: machine_memory.py ANNULUS MACHINE_MB [tiny|sessions|lasting|hashes|fields|large]
"""

import itertools
import os
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness.process import Process, kill, run, workspace
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.servers import SKIPPED, encode
from harness.waiting import eventually

SYSTEM_MB = 64
CONNECTIONS = 4
SECONDS = 900
NAMES = ["server1", "server2", "server3"]
RENEW = ("EXPIRE", "KEY", 9_000)
# The keys of one pipeline, a command that creates a key, and a write that a full store accepts.
SHAPES = {
    "tiny": (4_096, ("SET", "KEY", "v", "EX", 9_000), ("SET", "KEY", "w", "EX", 9_000)),
    "sessions": (2_048, ("SET", "KEY", "v" * 100, "EX", 9_000), RENEW),
    "lasting": (4_096, ("SET", "KEY", "v"), RENEW),  # The TTLs take all of the headroom.
    "hashes": (2_048, ("HSET", "KEY", "a", 1, "b", 2), RENEW),
    "fields": (2_048, ("HSETEX", "KEY", "EX", 9_000, "FIELDS", 1, "a", 1),
               ("HEXPIRE", "KEY", 9_000, "FIELDS", 1, "a")),
    "large": (16, ("SET", "KEY", "v" * 52_000), ("SET", "KEY", "w" * 52_000)),
}


class Pipeline:
    """One command for each key of a numbered block. Its bytes are made once, for speed."""

    def __init__(self, keys, command):
        self.keys = keys
        self.template = b"".join(
            encode(*(f"####{key:03x}" if word == "KEY" else word for word in command))
            for key in range(keys))

    def send(self, client, block):
        """Returns False if the store is full. A server that is busy gets the commands again."""
        for _ in range(1_000):
            client.send(self.template.replace(b"####", b"%04x" % block))
            replies = b""
            while replies.count(b"\n") - replies.count(b"*1\r") < self.keys:
                more = client.received()
                assert more, "the server closed the connection"
                replies += more
            if b"-OOM" in replies or not re.search(rb"^-", replies, re.MULTILINE):
                return b"-OOM" not in replies
        raise AssertionError(replies[-200:])


class Cluster:
    def __init__(self, annulus, folder, machine_mb):
        self.annulus, self.folder, self.machine_mb = annulus, folder, machine_mb
        self.file, self.servers = folder / "cluster.toml", {}
        (folder / "cgroup").mkdir()
        (folder / "cgroup/memory.max").write_text(f"{machine_mb << 20}\n")
        run("mount", "--bind", folder / "cgroup", "/sys/fs/cgroup")
        # With loopback addresses, `init` would divide one machine among the servers.
        print(run(annulus, "init", "10.0.0.1", "10.0.0.2", "10.0.0.3", "--dir", folder,
                  "--data-dir", "data").split("\n\n")[1])
        self.file.write_text(
            self.file.read_text().replace("10.0.0.", "127.0.0.")
            .replace("[process]\n", f'[process]\nruntime = "{folder}"\n'))
        told = run(annulus, "config", "check", self.file, "--name", NAMES[0])
        assert "memory_mb" not in told, told
        self.password = (folder / "redis-password").read_text().strip()

    def start(self, *names):
        for name in names:
            self.servers[name] = Process(
                [self.annulus, "node", "--config", self.file, "--name", name, "--auto"],
                self.folder / f"{name}.log")
        for name in names:
            self.servers[name].wait_until_ready(SECONDS)

    def settle(self):
        """Waits until every replica has loaded its state and has caught up."""
        run(self.annulus, "cluster", "wait", "--config", self.file, "--timeout", SECONDS,
            timeout=SECONDS + 60)

    def client(self):
        client = Client(6379, timeout=SECONDS)
        expect(client("AUTH", self.password), "OK")
        return client

    def count_keys(self):
        with self.client() as client:
            eventually("the keys are counted", lambda: isinstance(client("DBSIZE"), int), SECONDS)
            return client("DBSIZE")

    def check_peaks(self, when, tool_mb=0):
        peaks = [int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{each.pid}/status").read_text())[1])
                 >> 10 for each in self.servers.values()]
        print(f"{when}: the servers have peaks of {peaks} MiB", flush=True)
        assert max(peaks) + tool_mb + SYSTEM_MB <= self.machine_mb, (peaks, tool_mb)

    def export(self):
        """Returns the number of keys, and the peak of the tool, which may run on a server."""
        tool = Process([self.annulus, "export", self.folder / "out.rdb"],
                       env={**os.environ, "ANNULUS_PASSWORD": self.password})
        _, status, usage = os.wait4(tool.pid, 0)
        assert status == 0, tool.output()
        return int(re.search(r"Exported (\d+) keys", tool.output())[1]), usage.ru_maxrss >> 10


def fill(cluster, pipeline):
    """Returns the blocks of which all keys were stored."""
    numbers = itertools.count()

    def fill_by_one_client(_):
        with cluster.client() as client:
            return list(itertools.takewhile(lambda block: pipeline.send(client, block), numbers))

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        return sum(pool.map(fill_by_one_client, range(CONNECTIONS)), [])


@contextmanager
def writing(cluster, pipeline, blocks, least_blocks=1):
    """Writes to all keys in turn, and so to all segments, until the block ends."""
    has_ended = threading.Event()

    def write(share):
        with cluster.client() as client:
            for count, block in enumerate(itertools.cycle(blocks[share::CONNECTIONS])):
                if has_ended.is_set() and count * CONNECTIONS >= least_blocks:
                    return
                assert pipeline.send(client, block), "a write was refused"

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        writers = pool.map(write, range(CONNECTIONS))
        try:
            yield
        finally:
            has_ended.set()
        list(writers)


def measure(cluster, shape):
    keys_per_block, create, rewrite = SHAPES[shape]
    cluster.start(*NAMES)
    blocks = fill(cluster, Pipeline(keys_per_block, create))
    keys = cluster.count_keys()
    cluster.check_peaks(f"full with {keys} keys")

    writes = Pipeline(keys_per_block, rewrite)
    with writing(cluster, writes, blocks, len(blocks) if shape == "lasting" else 1):
        exported, tool_mb = cluster.export()
    expect(exported, keys)
    cluster.check_peaks(f"exported by a tool of {tool_mb} MiB", tool_mb)

    with writing(cluster, writes, blocks):
        kill(cluster.servers[NAMES[2]])
        cluster.start(NAMES[2])
    cluster.settle()
    cluster.check_peaks("one has restarted under writes")

    kill(*cluster.servers.values())
    cluster.start(*NAMES)
    with writing(cluster, writes, blocks):
        expect(cluster.count_keys(), keys)
    cluster.settle()
    cluster.check_peaks("all have restarted")


def main():
    if "MACHINE_MEMORY_IS_ISOLATED" not in os.environ:
        isolated = ["unshare", "--mount", "--net", *(["--map-root-user"] if os.getuid() else [])]
        if subprocess.run([*isolated, "true"], check=False).returncode != 0:
            print("This user cannot make a mount namespace.")
            return SKIPPED
        os.environ["MACHINE_MEMORY_IS_ISOLATED"] = "1"
        os.execvp("unshare", [*isolated, sys.executable, *sys.argv])
    run("ip", "link", "set", "lo", "up")
    with workspace() as folder:
        measure(Cluster(sys.argv[1], folder, int(sys.argv[2])), (sys.argv[3:] or ["tiny"])[0])
    return 0


if __name__ == "__main__":
    sys.exit(main())
