#!/usr/bin/env python3
"""A command that takes more than a second is named while it runs: in the log, in `cluster status`
and in the metrics. All nodes share one core, so the worker silences every other stage.

usage: slow_command.py ANNULUS
"""

import hashlib
import os
import re
import sys

from harness.dev import Dev
from harness.file_cluster import FileCluster
from harness.nodes import perform
from harness.ports import free_port
from harness.servers import Connection, encode
from harness.telemetry import metrics_page
from harness.waiting import eventually

ENDLESS = "while true do end"
ENDLESS_SHA = hashlib.sha1(ENDLESS.encode()).hexdigest()
LARGEST_BUDGET = "10000000000"  # It lasts for many seconds.


class OneCore(FileCluster):
    """All nodes run in one process."""

    def start_all(self, *options):
        self.name = ",".join(self.ports)
        self.start(self.name, *options)

    def send(self, *commands):
        """Raises the budget and sends the commands without waiting for their replies."""
        self.said(self.name, "\nready\n")
        self.client = Connection(self.port, timeout=60)
        assert self.client.call("SCRIPT", "BUDGET", "INSTRUCTIONS", LARGEST_BUDGET) == b"+OK\r\n"
        self.client.send(b"".join(encode(*words) for words in commands))

    def logged(self, pattern):
        return eventually(pattern, lambda: re.search(pattern, self.log(self.name).read_text()))

    def stop(self):
        self.kill(*self.running)  # A polite stop would wait for the command.


def script_is_named(cluster):
    """The log, the status and a metric name the script, and nothing advises a recovery."""
    cluster.start_all("--bootstrap")
    cluster.send(("SET", "before", "1"), ("EVAL", ENDLESS, "0"), ("SET", "after", "1"))
    found = cluster.logged(rf"warning: (replica\d): has been executing "
                           rf"(EVAL of script {ENDLESS_SHA} "
                           r"at instance [1-9]\d*) for 1 s \(command (\S+)\)")
    replica, cluster.command, cluster.skip_name = found.groups()
    cluster.said(cluster.name, "the majority is lost")
    status = cluster.status()
    assert status.startswith("does not serve: a replica is executing a slow command"), status
    assert f"{replica} has been executing {cluster.command} for " in status, status
    assert "cluster recover" not in status, status
    page = metrics_page(cluster.directory / f"{replica}.sock")
    assert (f'annulus_slow_command_seconds{{node="{replica}",worker="1",'
            f'command="{cluster.command}"}} ') in page


def replay_is_named(cluster):
    """After a restart the script runs again, and is named with the same instance."""
    cluster.stop()
    cluster.start_all()
    cluster.said(cluster.name, f"has been executing {cluster.command} for 1 s")


def skipping_ends_it(cluster):
    """As the manual says, `skip` gets the cluster past the command."""
    cluster.stop()
    cluster.file.write_text(cluster.file.read_text() + '\n[[services]]\nname = "kv"\n'
                            f'skip = ["{cluster.skip_name}"]\n[[services]]\nname = "btree"\n')
    cluster.start_all()
    cluster.said(cluster.name, "\nready\n")
    with Connection(cluster.port, timeout=60) as connection:
        assert connection.call("GET", "before") == b"$1\r\n1\r\n"


def function_in_transaction_is_named(cluster):
    """A function is named, also within a transaction."""
    library = f"#!lua name=slow\nredis.register_function('spin', function() {ENDLESS} end)"
    cluster.send(("FUNCTION", "LOAD", library), ("MULTI",), ("SET", "k", "v"),
                 ("FCALL", "spin", "0"), ("EXEC",))
    cluster.logged(r"executing a transaction with FCALL of function spin at instance [1-9]")
    cluster.stop()


def dev_names_start_and_end(cluster):
    """`annulus dev` names a script while it runs and when it ends, and the metric outlasts it."""
    cluster.name, cluster.port = "dev", free_port()
    cluster.running["dev"] = Dev(cluster.annulus, "--replicas", "1", "--runtime", cluster.directory,
                                 port=cluster.port, log=cluster.log("dev"))
    cluster.send()
    script = "for i = 1, tonumber(ARGV[1]) do end"
    named = f"EVAL of script {hashlib.sha1(script.encode()).hexdigest()} at instance "
    rounds = 10_000_000
    while f"has been executing {named}" not in cluster.log("dev").read_text():
        rounds *= 2
        assert rounds < int(LARGEST_BUDGET), "no script was reported"
        cluster.client.call("EVAL", script, "0", str(rounds))
    cluster.logged(rf"has finished {named}\d+ after \d+\.\d s")
    assert named in metrics_page(cluster.directory / f"dev-{cluster.port}.sock")


if __name__ == "__main__":
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    sys.exit(perform(OneCore(sys.argv[1]), script_is_named, replay_is_named, skipping_ends_it,
                     function_in_transaction_is_named, dev_names_start_and_end))
