#!/usr/bin/env python3
"""`cluster status` says "serves" only while commands are executed, `--check` fails while a replica
has a backlog, and `cluster wait` gates a rolling restart.

usage: health.py ANNULUS
"""

import json
import re
import resource
import signal
import sys
import threading
import time
from contextlib import contextmanager

from harness.config import REPLICAS, WITHOUT_PROXY, WITH_PROXY
from harness.nodes import ConfiguredNodes, perform
from harness.process import Process
from harness.servers import Connection, encode
from harness.telemetry import ask, counter, gauge, state
from harness.waiting import eventually


class Checked(ConfiguredNodes):
    """Three acceptors, two replicas and a proxy with one configuration file."""

    def __init__(self, annulus, log_mb=256, partitions=1):
        super().__init__(annulus, WITH_PROXY, log_mb=log_mb, durability="disk",
                         partitions=partitions)
        for partition, name in enumerate(REPLICAS if partitions > 1 else ()):
            self.config.nodes[name]["partitions"] = [partition]
        self.configure_all()

    def path(self, name):
        return self.file

    def findings(self):
        """The exit status of --check, the report, and its nodes by name."""
        told = self.cluster_command("status", "--check", "--json")
        report = json.loads(told.stdout)
        return told.returncode, report, {node["name"]: node for node in report["nodes"]}

    def becomes(self, code):
        def look():
            found = self.findings()
            return found[0] == code and found[1:]
        return eventually(f"--check exits with {code}", look)

    def worker(self, name, figure):
        snapshot = eventually(f"counters of {name}", lambda: ask(self.directory, name, "/json"))
        return counter(snapshot, "worker", figure, required=True)

    def executed(self, name):
        snapshot = eventually(f"gauges of {name}", lambda: ask(self.directory, name, "/json"))
        return gauge(snapshot, "worker", "executed_instance")


def starts(cluster):
    """The cluster is healthy before a proxy or any client exists."""
    cluster.bootstrap(*WITHOUT_PROXY)
    cluster.wait_until_ready(*WITHOUT_PROXY)
    eventually("it serves", lambda: cluster.findings()[1]["serves"])
    cluster.start("proxy1")
    cluster.becomes(0)


def probe_changes_nothing(cluster):
    """Every replica executes the probe, and its state and sessions stay as they are."""
    cluster.kill("proxy1")  # Its keep-alives would change the sessions.
    def hashes():
        told = eventually("the state", lambda: state(cluster.directory, "replica1", 0).get("kept"))
        return told, cluster.worker("replica1", "sessions_opened")
    cluster.becomes(4)  # This orders whatever the proxy sent last.
    before, commands = hashes(), cluster.worker("replica1", "commands")
    eventually("both replicas execute the probe",
               lambda: all(cluster.findings()[2][name]["executed_probe"] for name in REPLICAS))
    assert cluster.worker("replica1", "commands") > commands
    assert hashes() == before
    assert cluster.worker("replica1", "malformed_commands") == 0
    cluster.start("proxy1")
    cluster.becomes(0)


@contextmanager
def slowed(process):
    """The process runs for about a tenth of the time."""
    done = threading.Event()
    def throttle():
        while not done.wait(0.005):
            process.send_signal(signal.SIGSTOP)
            time.sleep(0.045)
            process.send_signal(signal.SIGCONT)
    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def replay_fails_the_check(cluster):
    """A restarted replica is not healthy while it replays the log."""
    with Connection(cluster.port, timeout=60) as client:
        for first in range(0, 600_000, 5_000):
            client.send(b"".join(b"INCR k%d\r\n" % (key % 50_000)
                                 for key in range(first, first + 5_000)))
            for _ in range(5_000):
                assert client.reply().startswith(b":")
        # One check takes seconds, and the replay has to outlast it. A copy of a long value takes
        # much time to replay, but too little of the log to cause a checkpoint.
        assert client.call("SET", "long", b"v" * 500_000) == b"+OK\r\n"
        for _ in range(80):
            client.send(b"COPY long copy REPLACE\r\n" * 100)
            for _ in range(100):
                assert client.reply() == b":1\r\n"
    cluster.becomes(0)
    logged = cluster.executed("replica2")
    cluster.kill("replica2")
    cluster.start("replica2")
    checks_with_backlog = 0
    with slowed(cluster.running["replica2"]):
        cluster.said("replica2", "telemetry ")
        while checks_with_backlog < 10:
            code, report, _ = cluster.findings()
            left = logged - cluster.executed("replica2")
            if left <= 0:
                break
            assert code != 0, f"--check passed with {left} instances to replay: {report}"
            checks_with_backlog += 1
    assert checks_with_backlog > 0, "the replay was over before the first check"
    assert cluster.cluster_command("wait", "--timeout", "100").returncode == 0
    assert cluster.executed("replica2") >= logged


def wait_gates_a_restart(cluster):
    """`cluster wait` returns only when the node is back, and coordinator changes are logged."""
    leader = cluster.becomes(0)[0]["coordinator"]
    others = [name for name in cluster.ports if name.startswith("acceptor") and name != leader]
    logged = {name: len(cluster.log(name).read_text()) for name in others}
    cluster.kill(leader)
    successor = cluster.becomes(4)[0]["coordinator"]
    for name in others:
        line = "became the coordinator" if name == successor else f"coordinator is now {successor}"
        eventually(f"{name} logs '{line}'",
                   lambda: line in cluster.log(name).read_text()[logged[name]:])
    for words, reason in (([], f"{leader} is silent"), (["--name", leader], f"{leader} is silent"),
                          (["--name", "replica1"], "now would stop the cluster")):
        told = cluster.cluster_command("wait", "--timeout", "1", *words)
        assert told.returncode in (4, 5) and reason in told.stderr, told
    with Process([cluster.annulus, "cluster", "wait", "--timeout", "100", "--config", cluster.file],
                 stderr=None) as waiting:
        assert waiting.said("\n").startswith("waiting: ")
        cluster.start(leader)
        assert waiting.wait(timeout=120) == 0
    cluster.kill(others[0])  # This is safe now.
    with Connection(cluster.port) as client:
        eventually("a write succeeds", lambda: client.call("SET", "k", "v") == b"+OK\r\n")
    cluster.start(others[0])


def wait_for_one_node(cluster):
    """With --name, a node that the cluster can do without may be down."""
    cluster.kill("proxy1")
    told = cluster.cluster_command("wait", "--name", "acceptor1,replica1", "--timeout", "100")
    assert told.returncode == 0 and "warning: proxy1 is silent" in told.stdout, told
    assert cluster.cluster_command("wait", "--timeout", "0").returncode in (4, 5)
    told = cluster.cluster_command("wait", "--name", "server9")
    assert told.returncode == 1 and "server9" in told.stderr, told
    cluster.start("proxy1")
    cluster.becomes(0)


def removed_member_is_not_listed(cluster):
    """Its table is still in the file."""
    told = cluster.cluster_command("remove", "replica2", "--seconds", "60")
    assert told.returncode == 0, told
    cluster.running.pop("replica2").wait(timeout=60)
    assert "replica2" not in cluster.becomes(0)[1]
    assert not re.search("^replica +replica2", cluster.status(), re.M)


def full_logs_do_not_serve(cluster):
    """No replica can write a checkpoint, so the logs fill up and nothing is executed."""
    for name in REPLICAS:
        resource.prlimit(cluster.running[name].pid, resource.RLIMIT_FSIZE, (4_096, -1))
    with Connection(cluster.port) as client:
        def refused():
            client.send(encode("SET", "k", b"v" * 30_000) * 20)
            return client.reply() != b"+OK\r\n" or any(
                client.reply() != b"+OK\r\n" for _ in range(19))
        eventually("the logs are full", refused, seconds=120)
    report, nodes = cluster.becomes(5)
    assert "% full" in str(report["waits"]) and nodes["proxy1"]["standing"] == "waits", report
    for _ in range(3):  # The last bytes of the logs take a probe now and then.
        text = cluster.cluster_command("status").stdout
        assert text.startswith("does not serve: the acceptors' logs are full"), text
    assert cluster.cluster_command("wait", "--timeout", "0").returncode == 5
    for name in REPLICAS:
        resource.prlimit(cluster.running[name].pid, resource.RLIMIT_FSIZE, (-1, -1))
    cluster.becomes(0)


def every_partition_must_execute(cluster):
    """One of two partitions has no replica that executes."""
    cluster.kill("replica2")
    report, nodes = cluster.becomes(5)
    assert nodes["replica1"]["executed_probe"] and report["partition_missing"] == 1, report


def main():
    annulus = sys.argv[1]
    return (perform(Checked(annulus), starts, probe_changes_nothing, replay_fails_the_check,
                    wait_gates_a_restart, wait_for_one_node, removed_member_is_not_listed)
            or perform(Checked(annulus, log_mb=16), starts, full_logs_do_not_serve)
            or perform(Checked(annulus, log_mb=16, partitions=2), starts,
                       every_partition_must_execute))


if __name__ == "__main__":
    sys.exit(main())
