#!/usr/bin/python3
"""`annulus restore --to` writes a folder, with which servers restore a backup when they start.

usage: restore_folder.py ANNULUS [SCENARIO...]
"""

import re
import shutil
import sys
import tomllib

from harness import ROOT
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.page import Page
from harness.process import run
from harness.redis_clients import expect

PAGE = Page(ROOT, "docs/operating/backup.md")
VALUES = {f"key{number}": str(number) for number in range(50)}


def found(cluster, more_settings="", groups=1):
    numbers = range(1, 3 * groups + 1)
    cluster.init(*hosts(*numbers), "--groups", groups, "--log-mb", 16, "--memory-mb", 64)
    cluster.file.write_text(cluster.file.read_text().replace(
        "[cluster]\n", f"[cluster]\n{more_settings}").replace(
        "[server_defaults]\n",
        "[server_defaults]\ncommand_deadline_ms = 60000\nwait_while_unready = true\n"))
    cluster.start_servers(*numbers)
    cluster.command("wait")
    client = cluster.connect()
    for key, value in VALUES.items():
        client.set(key, value)


def back_up_and_flush(cluster):
    cluster.run("backup", "--config", cluster.file, "--to", cluster.directory / "backup")
    cluster.connect().flushall()


def expect_values(cluster, writes, server=1):
    """`writes` counts the calls since the restore, so none of their writes may get lost."""
    cluster.command("wait")
    client = cluster.connect(server)
    expect({key: client.get(key) for key in VALUES}, VALUES)
    expect(client.incr("writes"), writes)


def lose_disks(cluster, *nodes):
    for node in nodes:
        directory, = cluster.file.parent.glob(f"data/restored-*/{node}")
        shutil.rmtree(directory)


def one_group(cluster):
    """Servers change over one by one, and none begins from the backup again after it has voted."""
    found(cluster)
    back_up_and_flush(cluster)
    assert "--name server3 --auto" in cluster.switch_to_backup("backup", "restored")
    for number in (3, 1, 2):
        cluster.kill(f"server{number}")
        cluster.start_servers(number)
        cluster.said(f"server{number}", "is a founder" if number == 2 else "and waits for")
    expect_values(cluster, 1)
    # This exceeds the logs, so the replicas write checkpoints that are newer than the backup.
    client = cluster.connect()
    for _ in range(400):
        client.set("filler", "x" * 50_000)
    cluster.kill("server2")
    lose_disks(cluster, "acceptor2", "replica2")
    cluster.start_servers(2)
    cluster.said("server2", "joins as a new member")
    expect_values(cluster, 2, server=2)
    cluster.stop()
    cluster.start_servers(1, 2, 3)
    expect_values(cluster, 3)
    cluster.stop()
    lose_disks(cluster, "acceptor1", "acceptor2", "acceptor3", "replica1", "replica2")
    cluster.start_servers(1, 2, 3)
    cluster.said("server1", "It creates no cluster")
    cluster.said("server3", "It creates no cluster")


def dead_server(cluster):
    """Two of three servers begin without the third, and neither founds again with it."""
    found(cluster)
    back_up_and_flush(cluster)
    cluster.stop()
    cluster.switch_to_backup("backup", "restored")
    cluster.start_servers(1, 2)
    cluster.wait_until_ready("server1", "server2")
    expect(cluster.connect().incr("writes"), 1)
    cluster.stop()
    log, = cluster.file.parent.glob("data/restored-*/acceptor2")
    log.rename(cluster.directory / "unmounted")
    cluster.start_servers(2, 3)
    cluster.said("server2", "It creates no cluster")
    cluster.kill("server2")
    shutil.rmtree(log)
    (cluster.directory / "unmounted").rename(log)
    cluster.start_servers(1, 2)
    cluster.said("server3", "joins as a new member")
    expect_values(cluster, 2, server=3)


def divided(cluster, more_settings=""):
    """The groups of a split are kept on the same servers, and joined on three other ones."""
    found(cluster, more_settings)
    cluster.grow("split", "--force", *hosts(4, 5, 6))
    groups = cluster.groups()
    back_up_and_flush(cluster)
    cluster.stop()
    cluster.switch_to_backup("backup", "restored")
    cluster.start_servers(1, 2, 3)
    cluster.said("server1", "acceptor1: serves")
    cluster.start_servers(4, 5, 6)
    expect_values(cluster, 1, server=5)
    expect(cluster.groups(), groups)
    cluster.stop()
    cluster.switch_to_backup("backup", "joined", *hosts(7, 8, 9))
    expect(cluster.file.read_text().count("restored-"), 1)
    cluster.start_servers(1, 2, 3)
    expect_values(cluster, 1, server=8)
    cluster.stop()
    shutil.rmtree(*cluster.file.parent.glob("backup-*"))
    cluster.start_servers(1, 2, 3)
    expect_values(cluster, 2, server=9)


def with_partitions(cluster):
    """The same holds for a cluster whose file has a number of partitions."""
    divided(cluster, "partitions = 4\n")


def founded_with_groups(cluster):
    """Two groups from `init` are restored onto four other servers."""
    found(cluster, groups=2)
    cluster.said("server1", "holds partitions 0-7")
    back_up_and_flush(cluster)
    cluster.stop()
    cluster.switch_to_backup("backup", "restored", *hosts(7, 8, 9, 10))
    cluster.start_servers(1, 2, 3, 4)
    expect_values(cluster, 1, server=10)
    expect(sorted(cluster.groups().values()), [[1, 2], [3, 4]])


def folders(cluster):
    """The manual's commands write complete folders, and a mistake writes nothing."""
    found(cluster)
    back_up_and_flush(cluster)
    cluster.stop()
    home = cluster.directory
    saved, restored = home / "saved/cluster.toml", home / "restored"
    cluster.run("init", "db1", "db2", "db3", "--dir", saved.parent)
    original = saved.read_text()
    same, on_server = PAGE.commands("Restoring")
    same += " --config saved/cluster.toml"
    other, = PAGE.commands("On other machines")

    def restore(command, text=original, code=0):
        shutil.rmtree(restored, ignore_errors=True)
        saved.write_text(text)
        words = command.replace("/var/backups/annulus", "backup").split()[1:]
        told = run(cluster.annulus, *words, cwd=home, code=code)
        expect(restored.exists(), code == 0)
        return told

    assert on_server in restore(same)
    for name in ("cluster.key", "redis-password"):
        expect((restored / name).read_text(), (saved.parent / name).read_text())
        expect((restored / name).stat().st_mode & 0o777, 0o600)
    expect([copy.stat().st_mode & 0o777 for copy in restored.glob("backup-*")], [0o700])
    restore(same, re.sub(r"(?m)^directory = .*\n", "", original))
    assert 'directory = "/var/lib/annulus/restored-' in (restored / "cluster.toml").read_text()
    assert "root@db6 'systemctl enable annulus@server3;" in restore(other)
    long_form = cluster.run("config", "show", saved)
    restore(same, long_form)
    acceptor = tomllib.loads((restored / "cluster.toml").read_text())["acceptors"][0]
    assert acceptor["directory"].startswith("/var/lib/annulus/acceptor1/restored-"), acceptor
    assert "--restore restored/backup-" in restore(same, original.replace('"disk"', '"memory"'))
    assert "would lack the 'maxclients'" in restore(other, original + "maxclients = 50\n", 1)
    assert "hash_tags" in restore(same, original.replace("hash_tags = true", ""), 1)
    assert "absent: cannot be copied" in restore(same, original.replace("cluster.key", "absent"), 1)
    inline = 'servers = [{name = "a", host = "db1"}]\n' + original.split("[[servers]]")[0]
    assert "has no header" in restore(same, inline, 1)
    assert "exists already" in restore(same.replace("restored", "saved"), code=1)
    expect(saved.read_text(), original)

    told = cluster.switch_to_backup("backup", "damaged")
    copy = home / "damaged" / re.search(r"delete (backup-\S+)", told)[1]
    for each in (copy, home / "backup"):
        (each / "00000001.data").write_bytes(b"damaged")
    assert "00000001.data" in restore(same, code=1)
    cluster.start_servers(1)
    expect(cluster.wait_for_exit("server1"), 1)
    cluster.said("server1", "00000001.data")
    shutil.rmtree(copy)
    cluster.start_servers(1)
    cluster.said("server1", "It creates no cluster", copy.name)


if __name__ == "__main__":
    for scenario in (one_group, dead_server, divided, with_partitions, founded_with_groups,
                     folders):
        if not sys.argv[2:] or scenario.__name__ in sys.argv[2:]:
            perform(GroupedServers(sys.argv[1]), scenario)
