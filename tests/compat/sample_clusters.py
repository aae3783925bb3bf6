"""The clusters that open the three kinds of samples, each in a directory of its own."""

import json
import re
import struct
from contextlib import suppress

from harness.config import ACCEPTORS, REPLICAS, WITH_PROXY, Config, Literal
from harness.dev import Dev
from harness.nodes import Nodes, wait_for_files
from harness.process import run
from harness.redis_clients import RedisClients
from harness.servers import Connection
from harness.telemetry import snapshots, states_agree
from harness.waiting import eventually
from releases import FIRST_RELEASE, levels_of
from state_hashes import backup_hashes, directory_hashes

# The ids that `annulus dev` gives its nodes.
DEV_IDS = {"acceptor1": 1, "acceptor2": 2, "acceptor3": 3, "replica1": 101, "replica2": 102,
           "proxy1": 201, "proxy2": 202, "proxy3": 203}
# Of a Superblock in recovery/log/log_format.h: the revision, the promised ballot, and the epoch of
# the configuration behind it.
SUPERBLOCK = "<56xQQ80xI"
SUPERBLOCKS_AT = (0, 8 * 4_096)


def restore(program, config, file, backup):
    """Writes the configuration file, with a new id, and the directories of all its nodes."""
    new_id = re.search(r"id = (0x\w+)", run(program, "backup", "verify", backup))[1]
    config.cluster["id"] = Literal(new_id)
    file.write_text(config.text())
    run(program, "restore", "--config", file, "--from", backup)


def newest_superblock(log):
    with open(log, "rb") as file:
        start = file.read(SUPERBLOCKS_AT[-1] + struct.calcsize(SUPERBLOCK))
    return max(struct.unpack_from(SUPERBLOCK, start, at) for at in SUPERBLOCKS_AT)


class SampleCluster(Nodes):
    """A subclass has the `names` of its processes, and a Redis `port`. `backup` is its copy of the
    backup that the sample has at `backup_in_sample`, if there is one."""

    backup = None

    def __init__(self, annulus, directory, unpacked, place="."):
        super().__init__(annulus, directory)
        run("cp", "--archive", "--sparse=always", "--no-target-directory", unpacked,
            directory / place)

    def boot(self):
        for name in self.names:
            self.start(name, cwd=self.directory)

    def crash(self):
        self.kill(*self.running)
        for path in self.directory.rglob("*"):
            if path.name in ("acceptor.log", "replica.state"):
                wait_for_files(path.parent.parent, [path.parent.name])

    def is_ready(self):
        ended = [name for name, process in self.running.items() if process.has_ended()]
        assert not ended, f"{ended} have ended"
        return all(process.is_ready() for process in self.running.values())

    def serves(self):
        self.is_ready()
        with suppress(OSError), Connection(self.port) as connection:
            return connection.call("DBSIZE").startswith(b":")

    def level(self):
        """Returns the feature level of the replica that is furthest."""
        return max(group["values"].get("feature_level", 0)
                   for snapshot in snapshots(self.annulus, self.directory).values()
                   for group in snapshot["groups"] if group["stage"] == "worker")

    def log_ends(self):
        return {json.loads(self.run("inspect", "log", log.parent, "--json"))["accepted_below"]
                for log in self.directory.rglob("acceptor.log")}

    def superblocks(self):
        return [newest_superblock(log) for log in sorted(self.directory.rglob("acceptor.log"))]

    def promises(self):
        return [promised for _, promised, _ in self.superblocks()]

    def epochs(self):
        """A raise of the level begins a new epoch."""
        return [epoch for *_, epoch in self.superblocks()]

    def hashes_without_proxies(self, groups):
        """`groups` has the names of each group's replicas. The hashes come from a backup, because
        the one hash that a replica tells also covers its sessions and its history of levels."""
        replicas = [name for group in groups for name in group]
        for name in (*ACCEPTORS, *replicas):
            self.start(name, cwd=self.directory)
        self.wait_until_ready(*replicas)
        level = levels_of(self.annulus)[0]
        eventually(f"the level is {level}", lambda: self.level() >= level)
        self.run("backup", "--config", self.file, "--to", self.directory / "replayed",
                 "--max-rate", 0)
        for group in groups:
            eventually(f"{group} agree", lambda: states_agree(self.annulus, self.directory, group))
        return backup_hashes(self.directory / "replayed")

    def clients(self):
        return RedisClients(self.port)


class DevCluster(SampleCluster):
    def __init__(self, annulus, directory, unpacked, commit, partitions):
        super().__init__(annulus, directory, unpacked)
        self.partitions = partitions
        self.log_mb, self.memory_mb = (256, 512) if commit == FIRST_RELEASE else (16, 64)

    def boot(self):
        dev = self.running["dev"] = Dev(
            self.annulus, "--durability", "disk", "--partitions", self.partitions, "--log-mb",
            self.log_mb, "--memory-mb", self.memory_mb, "--runtime", self.directory,
            directory=self.directory)
        self.port = dev.port

    def hashes(self, hashing_program):
        return directory_hashes(self, hashing_program)


class RestoredCluster(SampleCluster):
    names = WITH_PROXY
    backup_in_sample = "."

    def __init__(self, annulus, directory, unpacked, has_hash_tags=False):
        super().__init__(annulus, directory, unpacked, "backup")
        self.backup = directory / "backup"
        config = Config(directory, durability="disk", log_mb=16, hash_tags=has_hash_tags or None,
                        process={"idle": "sleep"})
        for name in self.names:
            config.add_node(name, id=DEV_IDS[name])
        restore(annulus, config, self.file, self.backup)
        self.port = config.redis_ports["proxy1"]

    def hashes(self, _):
        return self.hashes_without_proxies([REPLICAS])


class SplitCluster(SampleCluster):
    names = [f"server{number}" for number in range(1, 7)]
    port = 24_900
    backup_in_sample = "archive"

    def __init__(self, annulus, directory, unpacked):
        super().__init__(annulus, directory, unpacked)
        self.backup = directory / self.backup_in_sample

    def hashes(self, _):
        return self.hashes_without_proxies(
            [[f"replica{number}" for number in group] for group in ((1, 2, 3), (4, 5, 6))])
