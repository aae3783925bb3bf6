#!/usr/bin/env python3
"""A cluster with two groups of replicas is backed up under load, and restored at other addresses
with other members. The restored cluster has exactly the state of one instance, with everything that
was acknowledged before the backup began. The commands of docs/operating/backup.md are typed as they
stand.

usage: backup.py ANNULUS udp|memif memory|disk
"""

import ctypes
import itertools
import json
import os
import pty
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from contextlib import contextmanager
from pathlib import Path

import redis

from harness import ROOT
from harness.config import Config, Literal
from harness.nodes import Nodes, perform
from harness.page import LocalPage
from harness.redis_clients import UNSURE
from harness.waiting import eventually

PAGE = LocalPage(ROOT, "docs/operating/backup.md")
DETAILS = LocalPage(ROOT, "docs/internals/backups.md")
OLD_ID = "4711"
FIXED = {f"fixed{i}": f"value{i}".encode().ljust(4_000, b".") for i in range(1_500)}
SPREAD = [f"spread{i}" for i in range(16)]  # are written together, in all partitions
CHAIN = [f"chain{i}" for i in range(16)]  # are written one after another
HALVES = [[0, 1], [2, 3]]


class Site(Nodes):
    """One cluster. Each server has an acceptor and the replicas of `layout`, and the first one
    has the proxy."""

    def __init__(self, run, name, cluster_id, durability, layout):
        super().__init__(run.annulus, run.directory / name)
        self.directory.mkdir()
        self.disk, self.memif = durability == "disk", run.transport == "memif"
        self.backup = run.backup
        self.servers = [f"server{number + 1}" for number in range(len(layout))]
        config = Config(self.directory, log_mb=32, process={"idle": "sleep"},
                        id=Literal(cluster_id), transport="dpdk" if self.memif else "udp",
                        durability=durability, partitions=4, secret_file="cluster.key",
                        encrypt=True)
        config.services = [{"name": "kv"}, {"name": "btree", "partitions_begin": [256, 512, 768]}]
        replicas = itertools.count(1)
        for number, groups in enumerate(layout, 1):
            nodes = {f"acceptor{number}": None}
            nodes |= {f"replica{next(replicas)}": group for group in groups}
            nodes |= {"proxy1": None} if number == 1 else {}
            device = (f"net_memif0,role=client,id=0,socket={self.directory}/{number}.sock,"
                      f"socket-abstract=no,mac=02:00:00:00:00:0{number}")
            config.add_server(f"server{number}", nodes, device if self.memif else None)
            host = f"10.{len(run.sites)}.0.{number}" if self.memif else "127.0.0.1"
            for node, partitions in nodes.items():
                config.add_node(node, host, partitions=partitions)
        self.file.write_text(config.text())
        self.redis = redis.Redis(port=config.redis_ports["proxy1"], socket_timeout=60)
        self.type("annulus keygen cluster.key")
        run.sites.append(self)

    def log(self, name):
        return self.directory.with_name(f"{self.directory.name}-{name}.log")

    def stop(self):
        """Replicas that have been read would otherwise wait for a while."""
        self.kill(*self.running)

    def words(self, command):
        words = command.replace("/var/backups/annulus", str(self.backup)).split()
        return [self.annulus, *words[1:]]

    def type(self, command, status=0, **options):
        told = subprocess.run(self.words(command), cwd=self.directory, text=True, timeout=200,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
                              **options)
        assert told.returncode == status, told
        return told.stdout

    def begin(self, name, command):
        self.launch(name, self.words(command), cwd=self.directory)

    def start_all(self, command="annulus node --config cluster.toml --name server1"):
        if self.memif and "hub" not in self.running:
            self.begin("hub", f"annulus hub --dir {self.directory} --ports {len(self.servers)} "
                       "--idle sleep")
            self.said("hub", "ready\n")
        for server in self.servers:
            self.begin(server, command.replace("server1", server))
        for server in self.servers:
            self.said(server, "\nready\n", seconds=120)
        self.redis.connection_pool.disconnect()

    def restore_command(self):
        return f"{RESTORE} --name server1" if self.disk else DETAILS.commands("In memory")[0]

    def restore(self):
        if not self.disk:
            return self.start_all(self.restore_command())
        for server in self.servers:
            self.type(self.restore_command().replace("server1", server))
        expect_private(self.directory / "acceptor1")
        expect_private(self.directory / "replica1")
        return self.start_all()

    def ask(self, *words):
        """A command that may be repeated."""
        def attempt():
            try:
                return [self.redis.execute_command(*words)]
            except (redis.ResponseError, redis.BusyLoadingError) as error:
                assert UNSURE.search(str(error)), error
        return eventually(f"{words[0]} is answered", attempt)[0]

    def groups(self):
        return json.loads(self.status("--json"))["partitions"]


BACKUP, = PAGE.commands("Taking a backup")
VERIFY, = PAGE.commands("Verifying")
BOOTSTRAP = "annulus node --config cluster.toml --name server1 --bootstrap"
RESTORE = "annulus restore --config cluster.toml --from /var/backups/annulus"


class Run:
    """The clusters of this test, their backup, and the writers."""

    def __init__(self, annulus, transport, durability):
        self.annulus, self.transport, self.durability = annulus, transport, durability
        self.directory = Path(tempfile.mkdtemp(prefix="annulus-"))
        self.backup, self.sites = self.directory / "backup", []
        self.old = Site(self, "old", OLD_ID, durability, [[], HALVES, HALVES])
        self.new = self.small = None
        self.acknowledged = {"spread": 0, "chain": 0}
        self.bounds = {}  # of the writers' steps in the backup

    def stop(self):
        for site in self.sites:
            site.stop()

    def write(self, site, writer):
        step = self.acknowledged[writer] + 1
        if writer == "spread":
            site.ask("MSET", *(word for key in SPREAD for word in (key, step)))
        else:
            site.ask("SET", CHAIN[step % len(CHAIN)], str(step).ljust(8_000))
        self.acknowledged[writer] = step

    @contextmanager
    def load(self, site):
        """A backup that is taken meanwhile has to lie within `bounds`."""
        done, failures = threading.Event(), []

        def keep_writing(writer):
            try:
                while not done.is_set():
                    self.write(site, writer)
            except Exception as failure:
                failures.append(failure)
        threads = [threading.Thread(target=keep_writing, args=[each]) for each in self.acknowledged]
        least = {writer: step + 40 for writer, step in self.acknowledged.items()}
        for thread in threads:
            thread.start()
        try:
            eventually("the load runs", lambda: failures or all(
                self.acknowledged[writer] >= step for writer, step in least.items()))
            before = dict(self.acknowledged)
            yield
        finally:
            done.set()
            for thread in threads:
                thread.join()
        assert not failures, failures
        self.bounds = {writer: (step, self.acknowledged[writer]) for writer, step in before.items()}

    def expect_no_more_writes(self):
        self.bounds = {writer: (step, step) for writer, step in self.acknowledged.items()}

    def expect_state_of_backup(self, site):
        """Each writer's keys are as after one of its steps. The writers go on from there."""
        spread = {int(value) for value in site.ask("MGET", *SPREAD)}
        assert len(spread) == 1, f"a command was applied in part: {spread}"
        chain = sorted(int(site.ask("GET", key)) for key in CHAIN)
        assert chain == list(range(chain[0], chain[0] + len(CHAIN))), f"a gap: {chain}"
        self.acknowledged = {"spread": spread.pop(), "chain": chain[-1]}
        for writer, (least, most) in self.bounds.items():
            assert least <= self.acknowledged[writer] <= most, (self.acknowledged, self.bounds)
        assert site.ask("DBSIZE") == len(FIXED) + len(SPREAD) + len(CHAIN)
        for first in range(0, len(FIXED), 50):
            keys = list(FIXED)[first:first + 50]
            assert site.ask("MGET", *keys) == [FIXED[key] for key in keys]
        assert site.ask("TTL", "fixed0") > 0
        assert site.ask("BT.COUNT", 0, 1_000) == 100

    def new_id(self):
        return re.search(r"id = (0x\w+)", self.old.type(VERIFY))[1]

    def files(self):
        return {path.name: path.stat().st_size for path in self.backup.iterdir()}

    def begin_slow_backup(self, rate):
        """Returns the names of its sources once it has begun to copy."""
        self.old.begin("backup", f"{BACKUP} --max-rate {rate}")
        told = self.old.said("backup", "copying", seconds=120)
        return re.search(r"reading instance \d+ from (.*)", told)[1].split(", ")


def fill(site):
    for first in range(0, len(FIXED), 10):
        site.ask("MSET", *(word for key in list(FIXED)[first:first + 10]
                           for word in (key, FIXED[key])))
    site.ask("EXPIRE", "fixed0", 100_000)


def expect_private(directory):
    for path in (directory, *directory.iterdir()):
        assert path.stat().st_mode & 0o077 == 0, f"others have access to {path}"


def is_filled(run):
    """Without a running cluster, there is no backup."""
    assert "no node answers" in run.old.type(BACKUP, 1)
    assert "holds no complete backup" in run.old.type(VERIFY, 1)
    run.old.start_all(BOOTSTRAP)
    fill(run.old)
    for key in range(0, 1_000, 10):
        run.old.ask("BT.INSERT", key, "v")


def is_backed_up_under_load(run):
    """The first attempt succeeds, because both groups cut exactly at the marker."""
    with run.load(run.old):
        told = run.old.type(BACKUP)
    assert "could not write a checkpoint" not in told and "\r" not in told, told
    assert "is intact" in run.old.type(VERIFY)
    expect_private(run.backup)
    shutil.copytree(run.backup, run.directory / "first")


def second_backup_copies_little(run):
    """On a terminal it shows a bar. The files of the first backup stay in use, unless a replica
    happens to write new images in between. Each group does that at most once without a load."""
    for _ in range(3):
        run.old.type(BACKUP)
        before = run.files()
        run.old.ask("SET", "fixed1", FIXED["fixed1"])
        screen, terminal = pty.openpty()
        subprocess.run(run.old.words(BACKUP), cwd=run.old.directory, stdout=terminal, check=True,
                       timeout=200)
        os.close(terminal)
        with open(screen, "rb", buffering=0) as shown:
            assert re.search(rb"\r[a-z ]+ \[#+\] 100 %", shown.read(65_536))
        added = sum(size for name, size in run.files().items() if name not in before)
        if added < sum(before.values()) / 10:
            return
    raise AssertionError((before, run.files()))


def mistakes_keep_the_backup(run):
    """A wrong file or directory is named, and nothing changes."""
    before, right = run.files(), run.old.file.read_text()
    for wrong, named in {right.replace("512, 768", "768, 1024"): "partitions_begin",
                         right.replace(f"id = {OLD_ID}", "id = 5"): "another cluster"}.items():
        (run.old.directory / "wrong.toml").write_text(wrong)
        assert named in run.old.type(BACKUP.replace("cluster.toml", "wrong.toml"), 1)
    assert "and no backup" in run.old.type("annulus backup --config cluster.toml --to .", 1)
    (run.old.directory / "wrong.toml").write_text(right.replace("cluster.key", "missing.key"))
    told = run.old.type(BACKUP.replace("cluster.toml", "wrong.toml"), 1)
    assert "missing.key" in told and "trying again" not in told, told
    assert "--to DIR" in run.old.type("annulus backup --config cluster.toml", 1)
    assert run.files() == before


def small_mtu_is_named(run):
    """In a network namespace of its own, the command hears the nodes over their sockets only."""
    isolated = ["unshare", "-rn", "sh", "-c", 'ip link set lo up mtu 1500 && exec "$@"', "sh"]
    if subprocess.run([*isolated, "true"], check=False).returncode != 0:
        print("The MTU is not tested, because this user cannot make a network namespace.")
        return
    site = run.old
    (site.directory / "wrong.toml").write_text(
        site.file.read_text().replace("[cluster]\n", "[cluster]\nmtu = 9000\n"))
    told = subprocess.run([*isolated, *site.words(BACKUP.replace("cluster.toml", "wrong.toml"))],
                          cwd=site.directory, text=True, capture_output=True, timeout=200,
                          check=False)
    assert told.returncode == 1 and "smaller MTU" in told.stderr, told
    assert "smaller MTU" not in told.stdout, "it does not try again"


def secret_is_needed(run):
    """Without the cluster's secret, or with another one, nothing can be read."""
    site, before = run.old, run.files()
    site.type("annulus keygen other.key")
    right = site.file.read_text()
    for wrong in (right.replace("cluster.key", "other.key"),
                  re.sub(r"(secret_file|encrypt) = .*", "", right)):
        (site.directory / "wrong.toml").write_text(wrong)
        told = site.type(BACKUP.replace("cluster.toml", "wrong.toml") + " --seconds 1", 1)
        assert "secret" in told and run.files() == before, told


def interruptions_keep_the_backup(run):
    """Neither a full disk nor kill -9 touches the earlier one. Two at once are refused.
    A copy that is made of hard links stays usable meanwhile."""
    subprocess.run(["cp", "-al", run.backup, run.directory / "linked"], check=True)
    fill(run.old)
    before, manifest = run.files(), (run.backup / "manifest").read_text()
    told = run.old.type(BACKUP, 1, preexec_fn=lambda: resource.setrlimit(
        resource.RLIMIT_FSIZE, (500_000, 500_000)))
    assert "free some space" in told and run.files() == before, told
    run.begin_slow_backup(1)
    eventually("a new file", lambda: run.files().keys() != before.keys())
    run.old.running["backup"].send_signal(signal.SIGSTOP)
    assert "another backup" in run.old.type(BACKUP, 1)
    assert "is being written" in run.old.type(VERIFY, 1)
    run.old.type(f"annulus backup verify {run.directory}/linked")
    run.old.kill("backup")
    assert (run.backup / "manifest").read_text() == manifest
    run.old.type(VERIFY)


def source_is_killed(run):
    """The backup goes on with the other replicas, while clients write.
    Without a disk it stops instead, because it may itself have ended the replica."""
    with run.load(run.old):
        run.old.kill("server2" if "replica1" in run.begin_slow_backup(3) else "server3")
        assert run.old.running.pop("backup").wait(timeout=200) == (0 if run.old.disk else 1)
        if not run.old.disk:
            told = run.old.said("backup", "does not answer", "out of memory")
            assert "--without-quorum" not in told, told
            run.old.type(BACKUP)
    if run.old.disk:
        run.old.said("backup", "does not answer", "holds a backup of instance")
    listed = re.findall(r"^file = (\S+)", (run.backup / "manifest").read_text(), re.M)
    assert run.files().keys() == {"begun", "manifest", *listed}, "leftovers are removed"


def failover_keeps_the_quorum(run):
    """--without-quorum has no effect while the other acceptors elect a coordinator."""
    site = run.small = Site(run, "small", OLD_ID, "memory", [[[0, 1, 2, 3]]] * 3)
    site.backup = run.directory / "small-backup"
    site.start_all(BOOTSTRAP)
    site.settle()
    site.kill("server" + re.search(r"acceptor(\d) coordinates", site.status())[1])
    assert "without a quorum" not in site.type(f"{BACKUP} --without-quorum")


def without_founding(manifest):
    """Returns the manifest that a cluster below feature level 7 would have."""
    body = re.sub(r"^(founding|checksum) = .*\n", "", manifest, flags=re.M)
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
    xxh3.argtypes, xxh3.restype = [ctypes.c_char_p, ctypes.c_size_t], ctypes.c_uint64
    return f"{body}checksum = {xxh3(body.encode(), len(body)):016x}\n"


def cluster_created_anew_keeps_the_backup(run):
    """It has the same id, and has passed the instance of the backup."""
    site = run.small
    manifest = (site.backup / "manifest").read_text()
    site.stop()
    site.start_all(BOOTSTRAP)
    for step in range(int(re.search(r"instance = (\d+)", manifest)[1])):
        site.ask("SET", "key", step)
    assert "another founding" in site.type(BACKUP, 1)
    assert (site.backup / "manifest").read_text() == manifest
    manifest = without_founding(manifest)
    (site.backup / "manifest").write_text(manifest)
    assert "other sessions" in site.type(BACKUP, 1)
    assert (site.backup / "manifest").read_text() == manifest
    site.stop()


def new_cluster_is_configured(run):
    """It has five servers, and one group of the old cluster is split in two."""
    run.old.stop()
    layout = [[[0], [2, 3]], [[1]], [[0]], [[1]], [[2, 3]]]
    run.new = Site(run, "new", run.new_id(), run.durability, layout)


def damage_is_refused(run):
    """A changed, shortened or missing file is refused, whichever it is, and nothing is restored."""
    restore = run.new.restore_command()
    for name in run.files().keys() - {"begun"}:
        path = run.backup / name
        intact = path.read_bytes()
        middle = len(intact) // 2
        for damaged in (intact[:middle] + bytes([intact[middle] ^ 1]) + intact[middle + 1:],
                        intact[:-1], None):
            path.unlink() if damaged is None else path.write_bytes(damaged)
            assert name in run.new.type(VERIFY, 1)
            assert name in run.new.type(restore, 1)
        path.write_bytes(intact)
    assert not list(run.new.directory.glob("*/*"))


def mistakes_in_a_restore_are_named(run):
    """An id of the old cluster or of another backup, other settings, and an empty start."""
    site, right = run.new, run.new.file.read_text()
    restore = site.restore_command()
    joined = re.sub(r"partitions = \[[1-3, ]*]", "partitions = [1, 2, 3]", right)
    for wrong, named in {re.sub(r"id = 0x\w+", f"id = {OLD_ID}", right): "set id = 0x",
                         right.replace("512, 768", "768, 1024"): "partitions_begin = [ 256 512",
                         right + "[limits]\nsessions = 1024\n": "sessions = 131072",
                         joined: "one group of the backup (0-1, 2-3)"}.items():
        site.file.write_text(wrong)
        assert named in site.type(restore, 1), named
    site.file.write_text(right)
    other = restore.replace("/var/backups/annulus", str(run.directory / "first"))
    assert "belongs to another backup" in site.type(other, 1)
    assert "--bootstrap creates an empty cluster" in site.type(
        "annulus node --config cluster.toml --name server1 --bootstrap", 1)
    if not site.disk:
        assert "--restore" in site.type(RESTORE, 1)
        return
    told = site.type(restore, 1, preexec_fn=lambda: resource.setrlimit(
        resource.RLIMIT_FSIZE, (500_000, 500_000)))
    assert "acceptor.log" in told and not list(site.directory.glob("*/*")), told


def is_restored_elsewhere(run):
    """It has the state of one instance, with all that was acknowledged before the backup."""
    run.new.restore()
    run.expect_state_of_backup(run.new)
    eventually("the groups have split", lambda: run.new.groups().keys() == {"0", "1", "2-3"})
    if run.new.disk:
        assert "a restore replaces nothing" in run.new.type(f"{RESTORE} --name server1", 1)


def one_server_is_not_restored_again(run):
    """Its acceptor would take part without the votes that it has cast."""
    site = run.new
    site.kill("server3")
    command = site.restore_command().replace("server1", "server3")
    if not site.disk:
        site.begin("server3", command)
        site.said("server3", "--restore is ignored", "\nready\n", seconds=120)
        site.settle()
        return
    (site.directory / "empty.toml").write_text(site.file.read_text().replace(
        f'directory = "{site.directory}/', f'directory = "{site.directory}/empty/'))
    assert "--auto and empty" in site.type(command.replace("cluster.toml", "empty.toml"), 1)
    assert not (site.directory / "empty").exists()
    site.start("server3")


def old_nodes_are_refused(run):
    """With their old file at the new addresses, and with their old data under the new file."""
    site = run.new
    site.kill("server3")
    (site.directory / "old.toml").write_text(
        re.sub(r"id = 0x\w+", f"id = {OLD_ID}", site.file.read_text()).replace(
            f"{site.directory}/acceptor3", f"{site.directory}/stranger").replace(
            f"{site.directory}/replica4", f"{site.directory}/stranger4"))
    site.begin("server3", "annulus node --config old.toml --name server3 --bootstrap")
    site.said("server1", "belongs to cluster", "they ignore each other's messages")
    site.kill("server3")
    if site.disk:
        (site.directory / "old.toml").write_text(site.file.read_text().replace(
            f"{site.directory}/acceptor3", f"{run.old.directory}/acceptor3"))
        assert "the log was written by" in site.type(
            "annulus node --config old.toml --name acceptor3", 1)


def goes_on_and_restarts(run):
    """New writes follow the restored state, and survive restarts."""
    site = run.new
    with run.load(site):
        site.start("server3")
        site.said("server3", "\nready\n", seconds=120)
    run.expect_no_more_writes()
    if site.disk:
        site.kill(*site.servers)
        site.start_all()
    else:
        site.kill("server4")
    run.expect_state_of_backup(site)


def is_restored_with_the_other_durability(run):
    """The backup follows a merge of groups, which the third cluster splits again.
    In memory it is taken after the majority is lost."""
    site, backup = run.new, BACKUP
    assert "another cluster" in site.type(BACKUP, 1)
    shutil.rmtree(run.backup)
    if not site.disk:
        site.start("server4")
    site.type("annulus cluster wait --config cluster.toml")
    site.type("annulus cluster move 1 --to replica1,replica4 --config cluster.toml")
    if not site.disk:
        site.kill("server2", "server4", "server5")
        assert "--without-quorum" in site.type(f"{BACKUP} --seconds 1", 1)
        backup, = PAGE.commands("Without a quorum")
    assert ("without a quorum" in site.type(backup)) == (not site.disk)
    assert ("without a quorum" in site.type(VERIFY)) == (not site.disk)
    site.stop()
    third = Site(run, "third", run.new_id(), "memory" if site.disk else "disk",
                 [[[0], [1], [2, 3]]])
    third.restore()
    run.expect_state_of_backup(third)
    eventually("the groups have split", lambda: third.groups().keys() == {"0", "1", "2-3"})
    with run.load(third):
        pass


def main():
    run = Run(str(Path(sys.argv[1]).resolve()), *sys.argv[2:4])
    on_disk = [second_backup_copies_little] if run.durability == "disk" else []
    if run.transport == "memif":
        return perform(run, is_filled, is_backed_up_under_load, secret_is_needed,
                       interruptions_keep_the_backup, source_is_killed, new_cluster_is_configured,
                       is_restored_elsewhere)
    in_memory = [] if on_disk else [failover_keeps_the_quorum,
                                    cluster_created_anew_keeps_the_backup]
    return perform(run, *in_memory, is_filled, is_backed_up_under_load, *on_disk,
                   mistakes_keep_the_backup, small_mtu_is_named,
                   secret_is_needed, interruptions_keep_the_backup, source_is_killed,
                   new_cluster_is_configured, damage_is_refused, mistakes_in_a_restore_are_named,
                   is_restored_elsewhere, one_server_is_not_restored_again, old_nodes_are_refused,
                   goes_on_and_restarts, is_restored_with_the_other_durability)


if __name__ == "__main__":
    sys.exit(main())
