#!/usr/bin/env python3
"""Mistakes in the first start of a disk cluster are reported, and once they are corrected the same
command works.

usage: first_start.py ANNULUS
"""

import sys

from harness.file_cluster import FileCluster
from harness.nodes import perform
from harness.redis_clients import expect, require_clients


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


def recorded_setting_is_corrected(cluster):
    """A server that has stored nothing is not bound by the settings of its first attempt."""
    server = "acceptor1,replica1"
    cluster.edit("[process]", "[limits]\nsessions = 1000\n[process]")
    for sessions in (1000, 2000):
        cluster.edit("sessions = 1000", f"sessions = {sessions}")
        cluster.start(server, "--bootstrap")
        cluster.said(server, "creates the cluster")
        cluster.kill(server)


def configuration_is_corrected(cluster):
    """An acceptor that was started alone has a log, but no data to protect."""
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


def recorded_setting_stays_with_data(cluster):
    """--bootstrap does not make a replica forget its settings once the log beside it has data."""
    server = "acceptor3,replica2"
    cluster.kill(server)
    cluster.edit("sessions = 2000", "sessions = 3000")
    told = cluster.run("node", "--config", cluster.file, "--name", server, "--bootstrap", code=1)
    assert "replica2/settings: the data was written with `[limits] sessions = 2000`" in told, told
    cluster.edit("sessions = 3000", "sessions = 2000")
    cluster.start(server)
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
                   recorded_setting_is_corrected, configuration_is_corrected,
                   replica_of_the_server_fails, recorded_setting_stays_with_data,
                   second_bootstrap_is_refused)


if __name__ == "__main__":
    sys.exit(main())
