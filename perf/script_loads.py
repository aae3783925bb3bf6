"""Plans the loads of perf/worker_shares.py: for each connection, commands and their replies."""

import base64
import hashlib
import json
import random
import subprocess
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from callgrind_polls import MeasurementError
from local_servers import PATIENCE_S, dev_cluster
from redis_link import encode
from stepped_cluster import Exchange

HERE = Path(__file__).resolve().parent
CONNECTIONS = 64  # Each has its own keys or its own queue, so that its replies are known.
KEYS_PER_CONNECTION = 160
# The window outlasts a run in Valgrind.
LIMITER = (b"local n = redis.call('INCR', KEYS[1]) "
           b"if n == 1 then redis.call('PEXPIRE', KEYS[1], 3600000) end return n")
NODE_MAJOR_MIN = 26
PACKAGES_BEFORE = "2027-01-08"  # This fixes the versions of BullMQ's dependencies.


@dataclass
class Load:
    setup: list[Exchange]
    plans: list[list[Exchange]]  # one for each connection


def random_keys(connection: int, count: int) -> Iterator[bytes]:
    for number in random.Random(connection).choices(range(KEYS_PER_CONNECTION), k=count):
        yield b"key:%012d" % (number * CONNECTIONS + connection)


def limiter_load(count: int) -> Load:
    digest = hashlib.sha1(LIMITER).hexdigest().encode()
    calls: Counter[bytes] = Counter()

    def call(key: bytes) -> Exchange:
        calls[key] += 1
        return encode(b"EVALSHA", digest, b"1", key), b":%d\r\n" % calls[key]

    return Load([(encode(b"SCRIPT", b"LOAD", LIMITER), b"$40\r\n%s\r\n" % digest)],
                [[call(key) for key in random_keys(i, count)] for i in range(CONNECTIONS)])


def events_load(count: int) -> Load:
    return Load([(encode(b"CONFIG", b"SET", b"notify-keyspace-events", b"Egx"), b"+OK\r\n")],
                [[(encode(b"SET", key, b"v" * 100), b"+OK\r\n") for key in random_keys(i, count)]
                 for i in range(CONNECTIONS)])


def output_of(*command: object) -> str:
    run = subprocess.run([str(word) for word in command], capture_output=True, text=True,
                         timeout=PATIENCE_S)
    if run.returncode != 0:
        raise MeasurementError(f"{command[0]} {command[1]} has failed:\n{run.stderr[-4_000:]}")
    return run.stdout


def install_bullmq(packages: Path) -> bool:
    """Installs the version that the tests of applications use, unless the directory has one.
    Returns False if npm cannot reach its registry."""
    version = output_of("node", "--version").strip()
    if int(version.removeprefix("v").split(".")[0]) < NODE_MAJOR_MIN:
        raise MeasurementError(f"node is {version}: install Node.js {NODE_MAJOR_MIN}")
    if (packages / "node_modules/bullmq").exists():
        return True
    if subprocess.run(["npm", "ping", "--fetch-timeout=10000", "--fetch-retries=1"],
                      capture_output=True).returncode != 0:
        return False
    tested = json.loads((HERE.parent / "tests/apps/library_packages.json").read_text())
    packages.mkdir(parents=True, exist_ok=True)
    output_of("npm", "install", "--prefix", packages, "--ignore-scripts", "--prefer-offline",
              "--no-audit", "--no-fund", "--no-update-notifier", f"--before={PACKAGES_BEFORE}",
              *(f"{name}@{tested['dependencies'][name]}" for name in ("bullmq", "ioredis")))
    return True


def bullmq_load(count: int, annulus: Path, packages: Path) -> Load:
    """Records what BullMQ sends for one queue, and repeats that under other names."""
    names = [b"{queue%02d}" % i for i in range(CONNECTIONS)]  # Equal lengths keep the RESP valid.
    with dev_cluster(annulus) as port:
        lines = output_of("node", HERE / "bullmq_recorder.js", packages, port, names[0].decode(),
                          count // 2 - 1).splitlines()
    recorded = [[base64.b64decode(word) for word in line.split()] for line in lines]
    if len(recorded) != count or any(b"\r\neval" not in command[:20] for command, _ in recorded):
        raise MeasurementError(f"the BullMQ in {packages} does not call two scripts for each job")
    return Load([], [[(command.replace(names[0], name), reply.replace(names[0], name))
                      for command, reply in recorded] for name in names])
