#!/usr/bin/env python3
"""At the limit of threads, a program that starts names the limit instead of aborting, and nodes
that run keep writing to their disks.

usage: thread_limit.py ANNULUS

The limit does not bind root, and counts all threads of a user. So the test needs root, in order to
become a user that has no other process.
"""

import codecs
import multiprocessing
import os
import resource
import shutil
import subprocess
import sys
import tempfile

from harness.config import ACCEPTORS, REPLICAS
from harness.file_cluster import FileCluster
from harness.nodes import perform
from harness.ports import free_port
from harness.process import Process
from harness.servers import SKIPPED, Connection
from harness.waiting import eventually

LIMIT_NAMED = "raise the limit of threads (ulimit -u"


def starts_under_every_limit(*command, started="ready\n"):
    """Raises the limit from 1 until the command starts, so that each of its threads is refused."""
    for limit in range(1, 100):
        with Process(["prlimit", f"--nproc={limit}", *command]) as process:
            eventually("it starts or ends",
                       lambda: process.has_ended() or started in process.output())
        output = process.output()
        if started in output:
            assert limit > 3, "the limit does not bind"
            return
        assert process.returncode == 1 and LIMIT_NAMED in output, (limit, process, output)
    raise AssertionError(f"{command} never starts")


def starting_names_the_limit(cluster):
    """Whichever thread is refused, the process says which limit to raise, and exits with 1."""
    starts_under_every_limit(cluster.annulus, "dev", "--port", free_port(), "--durability", "disk",
                             "--log-mb", 16, "--dir", cluster.directory / "dev",
                             "--runtime", cluster.directory)
    cluster.run("keygen", cluster.directory / "cluster.key")
    cluster.edit("[process]", 'secret_file = "cluster.key"\n[process]')
    starts_under_every_limit(cluster.annulus, "node", "--config", cluster.file, "--name",
                             "replica1", started="telemetry ")
    cluster.edit('secret_file = "cluster.key"\n', "")


def running_nodes_keep_writing(cluster):
    """Acceptors and replicas whose disks get no kernel threads name the limit, and serve."""
    cluster.bootstrap()
    for name in cluster.ports:
        cluster.said(name, "\nready\n")
    for name in (*ACCEPTORS, *REPLICAS):
        resource.prlimit(cluster.running[name].pid, resource.RLIMIT_NPROC, (1, 1))
    with Connection(cluster.port, timeout=60) as connection:
        for i in range(240):  # The logs hold less than this, so checkpoints must be written.
            assert connection.call("SET", f"k{i % 20}", "v" * 100_000) == b"+OK\r\n"
    for name in REPLICAS:
        assert "error: " not in cluster.said(name, LIMIT_NAMED)
    status = subprocess.run(["prlimit", "--nproc=1", cluster.annulus, "cluster", "status",
                             "--config", cluster.file], capture_output=True, text=True, check=True)
    assert "replica1" in status.stdout, status
    cluster.restart(*cluster.ports)
    cluster.wait_until_healthy()
    with Connection(cluster.port, timeout=60) as connection:
        assert connection.call("DBSIZE") == b":20\r\n"


def run_as(user, home, annulus):
    os.environ["TMPDIR"] = tempfile.tempdir = home
    os.chdir(home)
    os.setgid(user)
    os.setuid(user)
    sys.exit(perform(FileCluster(annulus), starting_names_the_limit, running_nodes_keep_writing))


def main():
    if os.getuid() != 0:
        print("this test needs root, to become a user without other processes")
        return SKIPPED
    codecs.lookup("idna")  # Sockets load it late, and the user may not be able to read it.
    user = 1_000_000 + os.getpid()
    with tempfile.TemporaryDirectory(prefix="annulus-") as home:
        annulus = shutil.copy(sys.argv[1], home)
        os.chown(home, user, user)
        # The user may not write to TMPDIR, so this process stays root to remove the directory.
        child = multiprocessing.get_context("fork").Process(target=run_as,
                                                            args=(user, home, annulus))
        child.start()
        child.join()
        return child.exitcode


if __name__ == "__main__":
    sys.exit(main())
