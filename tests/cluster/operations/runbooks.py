#!/usr/bin/env python3
"""Follows docs/operating/runbooks.md on loopback, with docs/examples/servers-udp.toml, and also the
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
import textwrap
import tomllib
from pathlib import Path

from harness import ROOT
from harness.example_file import EXAMPLE, on_loopback, without
from harness.nodes import Nodes, perform
from harness.page import Page
from harness.ports import free_port
from harness.process import stop
from harness.redis_clients import RedisClients, expect, require_clients
from harness.waiting import eventually

PAGE = Page(ROOT, "docs/operating/runbooks.md")
BACKUP_PAGE = Page(ROOT, "docs/operating/backup.md")
DATA = "/var/lib/annulus"
FILES = "/etc/annulus"
BACKUP = "/var/backups/annulus"
NEW_TABLES = textwrap.dedent(
    re.search(r"```toml\n(.*?) *```", PAGE.sections["With a new address"], re.S)[1])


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
    """The example's cluster with TLS. Each server has its own directories in place of DATA and
    FILES, and free ports on loopback."""

    def __init__(self, annulus):
        super().__init__(annulus)
        self.clients, self.writes = {}, 0
        head, *servers = re.split(r"(?=\[\[servers]])", EXAMPLE.replace("# tls_", "tls_"))
        self.file.write_text(
            f'{on_loopback(head)}[process]\nruntime = "{self.directory}"\nidle = "sleep"\n')
        for number, tables in enumerate(servers, 1):
            self.add_tables(number, tables)

    def data(self, number):
        return self.directory / f"data{number}"

    def files(self, number):
        return self.directory / f"files{number}"

    def add_tables(self, number, text):
        text = on_loopback(text).replace("[[acceptors]]\n", "[[acceptors]]\nlog_mb = 16\n")
        port = re.search(r'listen = "127.0.0.1:(\d+)"', text)[1]
        self.clients[number] = ProtectedClients(port, self.files(1))
        self.data(number).mkdir()
        text = text.replace(DATA, str(self.data(number))).replace(FILES, str(self.files(number)))
        with open(self.file, "a") as file:
            file.write(text)

    def copy_files(self, number, check):
        """The command `check` fails until the server has the files of the first one."""
        assert "password_file" in self.type(check, status=1)
        shutil.copytree(self.files(1), self.files(number))
        assert "warning" not in self.type(check)

    def type(self, command, *numbers, status=0):
        """Runs a command as on each of these servers. The page writes most of them for server1.
        Returns the last output of one that ends."""
        output = ""
        for number in numbers or (1,):
            typed = re.sub(r"(server|acceptor|replica)1\b", rf"\g<1>{number}", command)
            typed = typed.replace(BACKUP, str(self.directory / "backup"))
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


def new_server_is_like_the_others(cluster):
    """The page's tables have the keys of the example's, so its proxy is as well protected."""
    example = tomllib.loads(EXAMPLE.replace("# tls_", "tls_"))
    for kind, (new,) in tomllib.loads(NEW_TABLES).items():
        expect([table.keys() for table in example[kind]], [new.keys() - {"joins"}] * 3)


def first_start(cluster):
    """Three servers form a cluster."""
    commands = Page(ROOT, "docs/operating/running.md").commands("On several machines")
    _copy, keygen, _mkdir, password, check_file, doctor, start, status = commands
    cluster.type(keygen)
    tls = Page(ROOT, "docs/redis/access.md")
    script = [password.replace(FILES, "."), *tls.commands("Trying TLS")[:4],
              tls.commands("Client certificates")[0]]
    cluster.files(1).mkdir()
    subprocess.run(["sh", "-ec", "\n".join(script)], cwd=cluster.files(1), check=True, timeout=60,
                   capture_output=True)
    for number in (2, 3):
        cluster.copy_files(number, check_file.replace("server1", f"server{number}"))
    for command in (check_file, doctor, start):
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
    shutil.rmtree(cluster.files(3))
    cluster.data(3).mkdir()
    cluster.copy_files(3, check_file)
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
    restore, start, check = BACKUP_PAGE.commands("On disk")
    cluster.type(backup)
    cluster.type(verify)
    cluster.serves(1)
    cluster.shut_down(1, 2, 3)
    cluster.writes -= 1
    new_id = re.search(r"id = 0x\w+", cluster.type(verify))[0]
    cluster.file.write_text(cluster.file.read_text().replace("id = 7311", new_id))
    for number in (1, 2, 3):
        cluster.data(number).rename(cluster.directory / f"old{number}")
    cluster.type(restore, 1, 2, 3)
    cluster.type(start, 1, 2, 3)
    cluster.type(check)
    cluster.serves(3)


def stopped_directories(cluster):
    """The archives bring back the state that the servers were stopped with."""
    pack, *unpack = BACKUP_PAGE.commands("Copying stopped directories")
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
    upgrading = Page(ROOT, "docs/operating/upgrading.md")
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
    file = cluster.file
    file.write_text(re.sub(r'(?<=address = "127.0.0.1:)\d+', lambda _: str(free_port()),
                           file.read_text()))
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


def new_address(cluster):
    """A fourth server replaces the third, and then forms a quorum with the second."""
    check_file, start, *replace, check = PAGE.commands("With a new address")
    cluster.shut_down(3)
    cluster.file.write_text(without(cluster.file.read_text(), "proxy3"))
    cluster.add_tables(4, NEW_TABLES)
    cluster.copy_files(4, check_file)
    cluster.type(start)
    for command in (*replace, check):
        cluster.type(command)
    cluster.shut_down(1)
    cluster.serves(4)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(Servers(str(Path(sys.argv[1]).resolve())), new_server_is_like_the_others,
                     first_start, rolling_restart, same_address, lost_majority, backup_and_restore,
                     stopped_directories, upgrade, changed_addresses, recovered_majority,
                     new_address))
