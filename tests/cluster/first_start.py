#!/usr/bin/env python3
"""Mistakes in the first start of a disk cluster are reported, and once they are corrected the same
command works.

usage: first_start.py ANNULUS
"""

import sys

from file_cluster import FileCluster
from nodes import perform
from redis_clients import expect, require_clients


def replicas_without_directories(cluster):
    """`config check`, `doctor` and the start all warn that the logs would fill up."""
    whole = cluster.file.read_text()
    assert "warning" not in cluster.run("config", "check", cluster.file)
    cluster.edit(f'directory = "{cluster.directory}/replica2"\n', "")
    assert "no 'directory' for replica2, so fewer" in cluster.run("config", "check", cluster.file)
    cluster.edit(f'directory = "{cluster.directory}/replica1"\n', "")
    warning = "no 'directory' for replica1, replica2, so the acceptors' logs are never trimmed"
    assert warning in cluster.run("config", "check", cluster.file)
    assert warning in cluster.run("doctor", "--config", cluster.file, code=None)
    cluster.start("replica1")
    cluster.said("replica1", warning)
    cluster.kill("replica1")
    cluster.file.write_text(whole)


def configuration_is_corrected(cluster):
    """An acceptor that was started alone has promised, but has no data to protect."""
    for _ in range(2):
        cluster.bootstrap("acceptor1")
        cluster.said("acceptor1", "creates the cluster", "waits for a majority")
        cluster.kill("acceptor1")
    cluster.edit("id = 4711", "id = 4712")
    cluster.bootstrap("acceptor1", "acceptor2", "replica1", "proxy1")
    cluster.said("acceptor1", "holds no data", "\nready\n")
    cluster.said("proxy1", "\nready\n")
    expect(cluster.clients.cli("SET", "k", "v"), "OK")


def replica_of_the_server_fails(cluster):
    """Its acceptor has not taken part yet, although the others are ordering commands."""
    server, obstacle = "acceptor3,replica2", cluster.directory / "replica2"
    obstacle.write_text("a file in the place of the directory")
    cluster.run("node", "--config", cluster.file, "--name", server, "--bootstrap", code=1)
    assert not (cluster.directory / "acceptor3/acceptor.log").exists()
    obstacle.unlink()
    cluster.start(server, "--bootstrap")
    cluster.said(server, "\nready\n")
    cluster.wait_until_healthy()


def second_bootstrap_is_refused(cluster):
    """A log with data is never used for a new cluster."""
    cluster.kill("acceptor1")
    for number in (4712, 4713):
        cluster.edit("id = 4712", f"id = {number}")
        told = cluster.run("node", "--config", cluster.file, "--name", "acceptor1", "--bootstrap",
                           code=1)
        assert "start it without --bootstrap" in told, told


def main():
    require_clients()
    return perform(FileCluster(sys.argv[1]), replicas_without_directories,
                   configuration_is_corrected, replica_of_the_server_fails,
                   second_bootstrap_is_refused)


if __name__ == "__main__":
    sys.exit(main())
