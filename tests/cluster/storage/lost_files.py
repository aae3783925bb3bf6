#!/usr/bin/env python3
"""Files are deleted or moved while their nodes run. The nodes write them again, or say that they
cannot, and a restart loses nothing.

usage: lost_files.py ANNULUS
"""

import shutil
import sys

from checkpoints import pipeline
from harness.config import ACCEPTORS, REPLICAS
from harness.dev import Dev
from harness.file_cluster import FileCluster
from harness.nodes import perform
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.servers import encode
from harness.waiting import eventually

REWRITTEN = "has been written again"


def write_megabytes(port, megabytes):
    """The logs hold 16."""
    sets = [encode(b"SET", b"key%d" % key, b"v" * 8_192) for key in range(32)]
    for _ in range(4 * megabytes):
        expect(pipeline(port, sets, 5 * len(sets)), b"+OK\r\n" * len(sets))


def restart_keeps_the_data(cluster):
    cluster.wait_until_healthy()
    cluster.restart(*cluster.running)
    cluster.wait_until_healthy()
    expect(cluster.clients.cli("GET", "first"), "kept")


def all_directories_are_deleted(cluster):
    """The nodes write their files again, while the logs go on being trimmed."""
    cluster.bootstrap()
    cluster.wait_until_healthy()
    expect(cluster.clients.cli("SET", "first", "kept"), "OK")
    write_megabytes(cluster.port, 8)
    settings = {path: path.read_text() for path in cluster.directory.glob("*/settings")}
    expect(len(settings), len(ACCEPTORS) + len(REPLICAS))
    for name in (*ACCEPTORS, *REPLICAS):
        shutil.rmtree(cluster.directory / name)
    for name in (*ACCEPTORS, *REPLICAS):
        cluster.said(name, "was deleted or replaced while in use", REWRITTEN)
    eventually("the settings are back", lambda: all(path.exists() for path in settings))
    expect({path: path.read_text() for path in settings}, settings)
    write_megabytes(cluster.port, 20)
    restart_keeps_the_data(cluster)


def files_cannot_be_written_again(cluster):
    """No log is trimmed meanwhile, and the replicas keep the state in memory."""
    for name in REPLICAS:
        shutil.rmtree(cluster.directory / name)
        (cluster.directory / name).write_text("a file in the place of the directory")
    for name in REPLICAS:
        cluster.said(name, "nothing more is written to it", "a restart would not find it")
    floor = cluster.report()["floor"]
    write_megabytes(cluster.port, 6)
    code, told = cluster.check()
    assert code != 0 and "a restart would not find it" in told, (code, told)
    expect(cluster.report()["floor"], floor)
    for name in REPLICAS:
        (cluster.directory / name).unlink()
    for name in REPLICAS:
        cluster.said(name, REWRITTEN)
    restart_keeps_the_data(cluster)


def acceptor_directory_is_renamed(cluster):
    """The acceptor stops, so that its log has no outdated twin."""
    home, moved = cluster.directory / "acceptor2", cluster.directory / "moved"
    home.rename(moved)
    cluster.said("acceptor2", "was moved or unmounted while in use")
    expect(cluster.clients.cli("SET", "meanwhile", "1"), "OK")
    eventually("acceptor2 stops", lambda: cluster.clients.cli("SET", "meanwhile", "1")
               and cluster.running["acceptor2"].poll() is not None)
    expect(cluster.wait_for_exit("acceptor2"), 1)
    moved.rename(home)
    cluster.start("acceptor2")
    cluster.wait_until_healthy()


def dev_directory_is_deleted(annulus, options):
    with workspace() as parent:
        directory = parent / "dev"

        def start(*more):
            return Dev(annulus, "--durability", "disk", *options, *more,
                       directory=directory).wait_until_ready()
        dev = start("--log-mb", "16")
        expect(dev.cli("SET", "first", "kept"), "OK")
        write_megabytes(dev.port, 20)
        files = [path for pattern in ("*/acceptor.log", "*/replica.*", "cluster.toml")
                 for path in directory.glob(pattern)]
        shutil.rmtree(directory)
        eventually("all files are back", lambda: all(path.exists() for path in files))
        expect(dev.cli("SET", "later", "kept"), "OK")
        expect(dev.interrupt(), 0)
        expect(start().cli("MGET", "first", "later"), "kept\nkept")
    print(f"dev {' '.join(options)}: its directory comes back")


def main():
    annulus = sys.argv[1]
    require_clients()
    perform(FileCluster(annulus), all_directories_are_deleted, files_cannot_be_written_again,
            acceptor_directory_is_renamed)
    for options in ([], ["--processes"]):
        dev_directory_is_deleted(annulus, options)


if __name__ == "__main__":
    main()
