#!/usr/bin/env python3
"""A continuous backup of a divided cluster with a secret records every acknowledged write with its
time. It is killed and frozen, runs out of space, and loses the coordinator, and no client notices.

usage: continuous_backup.py ANNULUS udp|memif
"""

import re
import resource
import shutil
import signal
import struct
import sys
import time

from harness import ROOT
from harness.config import ACCEPTORS, Config
from harness.nodes import Nodes, perform
from harness.page import LocalPage
from harness.redis_clients import expect
from harness.servers import Connection
from harness.telemetry import metrics_page
from harness.waiting import eventually

RECORD = LocalPage(ROOT, "docs/operating/backup.md").commands("Backing up continuously")[-1]
HEAD = struct.Struct("<9xBQQ36xI")  # kind, instance, time and length
LOG_MB = 8
LARGE = 40_000


class Cluster(Nodes):
    """Each acceptor is a server, and a fourth one has two groups and the proxy."""

    def __init__(self, annulus, transport):
        super().__init__(annulus)
        self.is_memif = transport == "memif"
        self.backup = self.directory / "backup"
        self.writes = {}  # the times at which each was sent and answered
        config = Config(self.directory, log_mb=LOG_MB, process={"idle": "sleep"}, partitions=2,
                        transport="dpdk" if self.is_memif else "udp", durability="disk",
                        secret_file="cluster.key", mtu=9_000)
        config.services = [{"name": "kv"}]
        servers = [*({name: None} for name in ACCEPTORS),
                   {"replica1": [0], "replica2": [1], "proxy1": None}]
        for number, nodes in enumerate(servers, 1):
            device = (f"net_memif0,role=client,id=0,socket={self.directory}/{number}.sock,"
                      f"socket-abstract=no,mac=02:00:00:00:00:0{number}")
            config.add_server(f"server{number}", nodes, device if self.is_memif else None)
            for node, partitions in nodes.items():
                config.add_node(node, f"10.0.0.{number}" if self.is_memif else "127.0.0.1",
                                partitions=partitions)
        self.file.write_text(config.text())
        self.port = config.redis_ports["proxy1"]
        self.run("keygen", self.directory / "cluster.key")

    def stop(self):
        self.kill(*self.running)

    def start_servers(self, *words):
        if self.is_memif:
            self.launch("hub", [self.annulus, "hub", "--dir", self.directory, "--ports", 4,
                                "--idle", "sleep"])
            self.said("hub", "ready\n")
        names = [f"server{number}" for number in range(1, 5)]
        for name in names:
            self.start(name, *words)
        self.wait_until_ready(*names)

    def record(self, keep="7d", every="1d"):
        command = RECORD.replace("7d", keep).replace("1d", every)
        words = command.replace("/var/backups/annulus-continuous", "backup").split()[1:]
        self.launch("recorder", [self.annulus, *words], cwd=self.directory)

    def write(self, count, size=20):
        """No write is repeated, so any error fails the test."""
        with Connection(self.port, timeout=60) as client:
            for number in range(count):
                sent = time.time()
                mark = b"<%.6f>" % sent
                expect(client.call("SET", f"key{number % 10}", mark.ljust(size)), b"+OK\r\n")
                self.writes[mark] = sent, time.time()

    def recorded(self):
        """Returns the time of each write in the log."""
        found = {}
        for path in sorted(self.backup.glob("log/*")):
            try:
                content, at = path.read_bytes(), 0
            except FileNotFoundError:
                continue
            while at + HEAD.size <= len(content):
                kind, _, time_us, length = HEAD.unpack_from(content, at)
                begin, at = at + HEAD.size, at + HEAD.size + (length if kind == 1 else 0)
                for mark in re.findall(rb"<\d+\.\d{6}>", content[begin:at]):
                    found.setdefault(mark, time_us / 1e6)
        return found

    def expect_all_writes(self, has_gaps=False):
        self.write(5)
        eventually("the log has every write", lambda: self.recorded().keys() >= self.writes.keys())
        expect("has a gap" in self.verify(), has_gaps)

    def verify(self):
        return self.run("backup", "verify", self.backup)

    def metric(self, name, node="acceptor3"):
        page = metrics_page(self.directory / f"{node}.sock")
        return float(re.search(rf"^annulus_{name}{{.*}} (.*)", page, re.M)[1])

    def fulls(self):
        return sorted(self.backup.glob("full/[0-9]*"))


def begins(cluster):
    """It takes a full backup, stays current in an idle cluster, and leaves room for other tools."""
    if cluster.is_memif:  # It must not look for the hub's addresses on the real network.
        cluster.record()
        cluster.running["recorder"].said("and none is running")
        cluster.kill("recorder")
    cluster.start_servers("--bootstrap")
    expect(cluster.metric("backup_age_seconds"), 0)
    cluster.record()
    cluster.running["recorder"].said("is complete")
    cluster.expect_all_writes()
    idle_from = time.time() + 0.5
    eventually("it is current",
               lambda: time.time() - cluster.metric("backup_age_seconds") > idle_from)
    single = ["backup", "--config", cluster.file, "--to"]
    cluster.run(*single, cluster.directory / "single")
    for directory, words, text in (("backup", ["--continuous"], "another continuous backup"),
                                   ("single", ["--continuous"], "no continuous backup"),
                                   ("backup", [], "and no backup"),
                                   ("new", ["--keep", "1d"], "--continuous"),
                                   ("new", ["--continuous", "--keep", "7"], "is no period")):
        told = cluster.run(*single, cluster.directory / directory, *words, code=None)
        assert text in told, told
    if not cluster.is_memif:  # There, a second one waits for the tunnel.
        told = cluster.run(*single, cluster.directory / "second", "--continuous", code=1)
        assert "is recording this cluster" in told, told
    assert "backup has an age of" in cluster.run("cluster", "status", "--config", cluster.file)


def is_killed(cluster):
    """The acceptors keep what the replicas no longer need, and know when it was decided."""
    cluster.kill("recorder")
    decided = cluster.metric("decided_instance")
    cluster.write((LOG_MB << 20) // LARGE // 4, LARGE)
    eventually("the replicas release the log", lambda: all(
        cluster.metric("log_floor_instance", name) > decided + 10 for name in ACCEPTORS))
    eventually("the backup ages", lambda: cluster.metric("backup_age_seconds") > 2)
    restarted = time.time()
    missed = dict(cluster.writes)
    cluster.record()
    cluster.expect_all_writes()
    recorded = cluster.recorded()
    assert all(sent <= recorded[mark] for mark, (sent, _) in missed.items())
    assert min(recorded[mark] - missed[mark][1] for mark in list(missed)[-40:]) < 1
    assert recorded[list(missed)[-40]] < restarted


def limit_files(cluster, size):
    resource.prlimit(cluster.running["recorder"].pid, resource.RLIMIT_FSIZE, (size, -1))


def runs_out_of_space(cluster):
    """It says so, and continues without a gap once there is space."""
    limit_files(cluster, LARGE // 2)
    cluster.write(10, LARGE)
    cluster.running["recorder"].said("not being recorded", "free space")
    limit_files(cluster, -1)
    cluster.running["recorder"].said("being recorded again")
    cluster.expect_all_writes()


def loses_acceptors(cluster):
    """It loses each acceptor in turn, and so its source, its tunnel and the coordinator."""
    for name in ("server3", "server2", "server1"):
        cluster.kill(name)
        with Connection(cluster.port, timeout=60) as client:
            eventually("a coordinator serves", lambda: client.call("SET", "probe", 1) == b"+OK\r\n")
        cluster.expect_all_writes()
        cluster.start(name)
        cluster.wait_until_ready(name)


def last_instance(cluster):
    return int(re.findall(r"to (\d+)\)", cluster.verify())[-1])


def falls_behind(cluster):
    """Frozen or without space for longer than the logs last, it disturbs no client."""
    recorder = cluster.running["recorder"]
    finished = {path: path.read_bytes() for pattern in ("log/*.log", "full/*/*")
                for path in cluster.backup.glob(pattern)}
    for gaps, disable in enumerate((lambda: recorder.send_signal(signal.SIGSTOP),
                                    lambda: limit_files(cluster, LARGE // 2)), 1):
        disable()
        cluster.write((LOG_MB << 20) // LARGE + 20, LARGE)
        cluster.writes.clear()
        limit_files(cluster, -1)
        recorder.send_signal(signal.SIGCONT)
        decided = cluster.metric("decided_instance")
        eventually("the present can be restored", lambda: last_instance(cluster) >= decided, 300)
        recorder.said("has a gap from")
        cluster.expect_all_writes(has_gaps=True)
        # A log that begins again while there is still no space soon has another gap.
        assert cluster.metric("backup_gaps") >= gaps
    assert all(path.read_bytes() == content for path, content in finished.items())
    expect(cluster.running.pop("recorder").stop(), 0)
    assert not list(cluster.backup.glob("log/*.open"))


def expires(cluster):
    """Full backups follow the schedule, and old ones go with their log, even a damaged one."""
    old = [*cluster.fulls(), *sorted(cluster.backup.glob("log/*"))[:-1]]
    last = max(cluster.backup.glob("log/*"))
    last.write_bytes(last.read_bytes()[:-1])
    assert f"{last}: is cut short" in cluster.run("backup", "verify", cluster.backup, code=1)
    cluster.record(keep="1s", every="1s")
    cluster.running["recorder"].said(f"{last.name} is damaged")
    eventually("old files go", lambda: not any(path.exists() for path in (*old, last)))
    limit_files(cluster, LARGE // 2)
    eventually("failed full backups are reported", lambda: cluster.metric("backup_failures"))
    limit_files(cluster, -1)
    eventually("the report ends", lambda: not cluster.metric("backup_failures"))
    expect(cluster.running.pop("recorder").stop(), 0)
    cluster.verify()


def meets_another_history(cluster):
    """It does not continue the log with the commands of a new cluster that has the same id."""
    last = last_instance(cluster)
    cluster.stop()
    for name in (*ACCEPTORS, "replica1", "replica2"):
        shutil.rmtree(cluster.directory / name)
    cluster.start_servers("--bootstrap")
    cluster.record()
    eventually("it reports", lambda: all(cluster.metric("backup_age_seconds", name)
                                         for name in ACCEPTORS))
    cluster.write(last + 5)
    expect(cluster.wait_for_exit("recorder"), 1)
    cluster.said("recorder", "holds other commands than the cluster")


if __name__ == "__main__":
    sys.exit(perform(Cluster(*sys.argv[1:]), begins, is_killed, runs_out_of_space, loses_acceptors,
                     falls_behind, expires, meets_another_history))
