#!/usr/bin/env python3
"""Follows docs/operating/runbooks.md on loopback, with a file from `annulus init`, and also the
first start of running.md and the restores of backup.md. The commands are those of the pages; the
steps that they give in prose, such as stopping a server, are done here. Acknowledged writes must
survive every procedure except a restore, which must bring back exactly the backup.

usage: runbooks.py ANNULUS
"""

import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from harness import ROOT
from harness.nodes import Nodes, perform
from harness.page import LocalPage, Page
from harness.ports import free_port
from harness.process import Process, stop
from harness.redis_clients import RedisClients, expect, require_clients
from harness.waiting import eventually

PAGE = LocalPage(ROOT, "docs/operating/runbooks.md")
BACKUP_PAGE = LocalPage(ROOT, "docs/operating/backup.md")
BACKUP_DETAILS = LocalPage(ROOT, "docs/internals/backups.md")
DATA = "/var/lib/annulus"
BACKUP = "/var/backups/annulus"
TLS = 'tls_cert_file = "proxy.crt"\ntls_key_file = "proxy.key"\ntls_client_ca_file = "ca.crt"\n'


def on_loopback(command):
    return re.sub(r"10\.0\.0\.\d", "127.0.0.1", command)


class ProtectedClients(RedisClients):
    """They have the password and a certificate, which are in the directory `files`."""

    def __init__(self, port, files):
        super().__init__(port)
        self.files = files

    def run(self, program, *words, **options):
        return super().run(program, "--tls", "--cacert", self.files / "ca.crt", "--cert",
                           self.files / "shop.crt", "--key", self.files / "shop.key", "-a",
                           (self.files / "redis-password").read_text().strip(), *words, **options)


class Servers(Nodes):
    """The servers use TLS, and free ports on loopback. Each founder has its own DATA."""

    def __init__(self, annulus):
        super().__init__(annulus)
        self.writes, self.redis_port, self.sentinel_port = 0, free_port(), free_port()
        # The fifth server gets the ports of the fourth, which has been removed by then.
        self.clients = {k: ProtectedClients(str(self.redis_port + min(k, 4) - 1), self.directory)
                        for k in range(1, 6)}

    def data(self, number):
        return self.directory / f"data{number}"

    def edit(self, pattern, replacement):
        text, count = re.subn(pattern, replacement, self.file.read_text(), flags=re.M)
        assert count, pattern
        self.file.write_text(text)

    def admit(self, change, start):
        """The first command waits for the server that the second one starts."""
        waiting = Process([self.annulus, *on_loopback(change).split()[1:]], cwd=self.directory)
        waiting.said(start)
        self.type(start)
        assert waiting.wait(120) == 0, waiting.output()

    def sentinel_lists(self, *numbers):
        """The second server is never restarted for a change of servers."""
        def listed():
            sentinel = ProtectedClients(str(self.sentinel_port + 1), self.directory)
            told = sentinel.cli(stdin="SENTINEL MASTER annulus\nSENTINEL REPLICAS annulus\n")
            return sorted(int(id, 16) // 3 for id in re.findall(r"runid\n(\w+)", told))
        eventually(f"a Sentinel lists the servers {numbers}", lambda: listed() == list(numbers))

    def type(self, command, *numbers, status=0):
        """Runs a command as on each of these servers. The page writes most of them for server1.
        Returns the last output of one that ends."""
        output = ""
        for number in numbers or (1,):
            typed = re.sub(r"(server|acceptor|replica)1\b", rf"\g<1>{number}", command)
            typed = on_loopback(typed).replace(BACKUP, str(self.directory / "backup"))
            words = shlex.split(typed.replace(DATA, str(self.data(number))))
            words[0] = self.annulus if words[0] == "annulus" else words[0]
            if words[1] == "node":
                name = words[words.index("--name") + 1]
                self.launch(name, words, cwd=self.directory)
            elif "--check" in words:
                eventually(f"status {status} of {typed}",
                           lambda: self.attempt(words).returncode == status)
            else:
                done = self.attempt(words)
                assert done.returncode == status, done
                output = done.stdout + done.stderr
        return output

    def attempt(self, words):
        return subprocess.run(words, cwd=self.directory, capture_output=True, text=True,
                              timeout=120)

    def shut_down(self, *numbers):
        stop(*[self.running.pop(f"server{number}") for number in numbers], seconds=120)

    def serves(self, number):
        """Every earlier write is there, exactly once, and another one succeeds."""
        self.said(f"server{number}", "ready\n")
        self.writes += 1
        expect(self.clients[number].cli("INCR", "writes"), str(self.writes))


def first_start(cluster):
    """Three servers form a cluster."""
    commands = LocalPage(ROOT, "docs/operating/running.md").commands("On several machines")
    init, doctor, start, status = commands
    cluster.type(f"{init} --dir . --data-dir added --log-mb 16 --port {free_port()} "
                 f"--redis-port {cluster.redis_port} --sentinel-port {cluster.sentinel_port} "
                 f"--metrics-port {free_port()}")
    cluster.edit(r"^\[process]\n", rf'\g<0>runtime = "{cluster.directory}"\nidle = "sleep"\n')
    cluster.edit(r"^\[server_defaults]\n", rf"\g<0>{TLS}")
    cluster.edit(r'^name = "server(\d)"\n', r'\g<0>directory = "data\1"\n')
    tls = Page(ROOT, "docs/redis/access.md")
    script = [*tls.commands("Trying TLS")[:4], tls.commands("Client certificates")[0]]
    subprocess.run(["sh", "-ec", "\n".join(script)], cwd=cluster.directory, check=True, timeout=60,
                   capture_output=True)
    for command in (doctor, start):
        cluster.type(command, 1, 2, 3)
    cluster.type(f"{status} --check")
    cluster.serves(1)
    # Filling the logs once makes the replicas write checkpoints, which the later steps need.
    cluster.clients[1].run("redis-benchmark", "-t", "set", "-c", "2", "-d", "40000", "-n", "500",
                           timeout=120)
    for number in (1, 2, 3):
        inspect = [cluster.annulus, "inspect", "checkpoint",
                   cluster.data(number) / f"replica{number}"]
        eventually("a checkpoint", lambda: cluster.attempt(inspect).returncode == 0)


def rolling_restart(cluster):
    """The other servers serve while each one is down."""
    before, start, after = PAGE.commands("Rolling restart")
    for number in (1, 2, 3):
        cluster.type(before)
        cluster.shut_down(number)
        cluster.serves(number % 3 + 1)
        cluster.type(start, number)
        cluster.type(after)


def same_address(cluster):
    """A new machine takes the place of a server."""
    check_file, start, check = PAGE.commands("With the same address")
    cluster.shut_down(3)
    shutil.rmtree(cluster.data(3))
    password = cluster.directory / "redis-password"
    elsewhere = password.rename(cluster.directory / "elsewhere")
    assert "password_file" in cluster.type(check_file, status=1)
    elsewhere.rename(password)
    assert "warning" not in cluster.type(check_file)
    cluster.type(start)
    cluster.type(check)
    cluster.serves(3)


def lost_majority(cluster):
    """One server answers stale reads, and a second one brings the quorum back."""
    check, start = PAGE.commands("Losing a majority")
    cluster.serves(1)
    cluster.shut_down(2, 3)
    cluster.type(check, status=5)
    eventually("a stale read", lambda: cluster.clients[1].cli(
        stdin="READONLY\nGET writes\n").split() == ["OK", str(cluster.writes)])
    cluster.type(start)
    cluster.serves(2)
    cluster.start("server3")
    cluster.type(check)


def backup_and_restore(cluster):
    """A backup of the running cluster brings its state back, under a new id."""
    backup, = BACKUP_PAGE.commands("Taking a backup")
    verify, = BACKUP_PAGE.commands("Verifying")
    restore, start, check = BACKUP_DETAILS.commands("On disk")
    cluster.type(backup)
    cluster.type(verify)
    cluster.serves(1)
    cluster.shut_down(1, 2, 3)
    cluster.writes -= 1
    new_id = re.search(r"id = 0x\w+", cluster.type(verify))[0]
    cluster.edit("^id = .*", new_id)
    for number in (1, 2, 3):
        cluster.data(number).rename(cluster.directory / f"old{number}")
    cluster.type(restore, 1, 2, 3)
    cluster.type(start, 1, 2, 3)
    cluster.type(check)
    cluster.serves(3)


def stopped_directories(cluster):
    """The archives bring back the state that the servers were stopped with."""
    pack, *unpack = BACKUP_DETAILS.commands("Copying stopped directories")
    cluster.shut_down(1, 2, 3)
    cluster.type(pack, 1, 2, 3)
    for number in (1, 2, 3):
        cluster.start(f"server{number}")
    cluster.serves(1)
    cluster.shut_down(1, 2, 3)
    cluster.writes -= 1
    for command in unpack:
        cluster.type(command, 1, 2, 3)
    for number in (1, 2, 3):
        cluster.start(f"server{number}")
    cluster.serves(3)


def upgrade(cluster):
    """The data survives a full stop. released_log.py covers the files of earlier releases."""
    upgrading = Page(ROOT, "docs/internals/older-releases.md")
    check_file, start, check = upgrading.commands("Upgrading from 0.1")
    cluster.shut_down(1, 2, 3)
    cluster.type(check_file, 1, 2, 3)
    cluster.type(start, 1, 2, 3)
    cluster.type(check)
    cluster.serves(2)


def changed_addresses(cluster):
    """All servers go on at other addresses."""
    check_file, start, check = PAGE.commands("Changing addresses")
    cluster.shut_down(1, 2, 3)
    cluster.edit("^port = .*", lambda _: f"port = {free_port()}")
    cluster.type(check_file, 1, 2, 3)
    cluster.type(start, 1, 2, 3)
    cluster.type(check)
    cluster.serves(1)


def recovered_majority(cluster):
    """The first server goes on alone, and the others join it with empty disks."""
    show, confirm, empty, start, join, add, check = PAGE.commands("Recovering from the survivors")
    cluster.serves(1)
    cluster.shut_down(2, 3)
    cluster.shut_down(1)
    plan = cluster.attempt([cluster.annulus, *show.split()[1:]]).stdout
    number = re.search(r"--confirm (\d+)", plan)
    cluster.type(re.sub(r"--confirm \d+", number[0], confirm))
    file = cluster.file
    file.write_text(re.sub(r"id = \w+", f"id = {number[1]}", file.read_text(), count=1))
    cluster.type(empty, 2, 3)
    cluster.type(start)
    cluster.serves(1)
    for other in "23":
        cluster.type(join.replace("2", other))
        cluster.type(add.replace("2", other))
    cluster.type(check)
    cluster.serves(3)


def refused_changes(cluster):
    """A wrong command changes neither the file nor the members."""
    before = cluster.file.read_text(), cluster.report()["members"]
    for words, advice in (("add server4", "needs --host"), ("remove nobody", "its servers are"),
                          ("add server4 --host a:1", "without a port"),
                          ("add proxy2 --host 127.0.0.1", "used twice"),
                          ("add server2 --host 127.0.0.2", "another host"),
                          ("replace nobody server4 --host 127.0.0.1", "its servers are"),
                          ("replace server2 server3", "is a member already")):
        told = cluster.type(f"annulus cluster {words} --config cluster.toml", status=1)
        assert advice in told, told
    cluster.type("annulus cluster add typo --host 127.0.0.1 --seconds 0 --config cluster.toml",
                 status=3)
    cluster.type("annulus cluster remove typo --config cluster.toml")
    expect((cluster.file.read_text(), cluster.report()["members"]), before)


def added_and_removed(cluster):
    """A fourth server comes and goes, and the running Sentinels learn of both."""
    add, start = PAGE.commands("Adding a server")
    remove, = PAGE.commands("Removing a server")
    before = cluster.file.read_text()
    cluster.admit(add, start)
    assert "operation" not in cluster.type(add)
    (cluster.directory / "old.toml").write_text(before)
    assert "outdated" in cluster.type(add.replace("cluster.toml", "old.toml"), status=1)
    cluster.status_says("4 of 4 acceptors and 4 of 4 replicas")
    cluster.serves(4)
    cluster.sentinel_lists(1, 2, 3, 4)
    cluster.type(remove)
    cluster.serves(4)
    cluster.shut_down(4)
    cluster.sentinel_lists(1, 2, 3)
    expect(cluster.file.read_text(), before)


def new_address(cluster):
    """A new server replaces the third, and then forms a quorum with the second."""
    replace, start, check = PAGE.commands("With a new address")
    cluster.shut_down(3)
    cluster.admit(replace, start)
    cluster.type(check)
    cluster.sentinel_lists(1, 2, 5)
    cluster.shut_down(1)
    cluster.serves(5)
    cluster.start("server1", "--auto")  # Its file now lacks a founder.
    cluster.serves(1)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(Servers(str(Path(sys.argv[1]).resolve())), first_start, rolling_restart,
                     same_address, lost_majority, backup_and_restore, stopped_directories, upgrade,
                     changed_addresses, recovered_majority, refused_changes, added_and_removed,
                     new_address))
