#!/usr/bin/env python3
"""BullMQ and Celery lose no job while the coordinator, a replica and then the whole cluster are
killed with SIGKILL. With --redis-server there is only the last of these failures.

A workload appends the number of each job to NAME.accepted once the server has taken it, and to
NAME.done whenever it has run. When the file `stop` appears, it adds no more jobs and checks the
stored result of every accepted one. Celery's jobs wait while the file `hold` exists.

usage: job_failures.py ANNULUS|--redis-server
"""

import os
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from applications import PASSWORD, install_node_packages, node_command, settings
from harness.config import WITH_PROXY, WITHOUT_PROXY
from harness.dev import DevNodes
from harness.nodes import wait_for_files
from harness.ports import free_port
from harness.process import kill, show_logs
from harness.servers import Connection
from harness.telemetry import coordinator, snapshots
from harness.waiting import eventually
from libraries import PACKAGES, PYTHON, Program, RedisServer, require_python_package

WORKLOADS = ("bullmq", "celery")
CELERY_PREFETCH = 8  # Two processes reserve four jobs each.


class ProcessCluster:
    """A cluster with its logs on disk and a process for each node."""

    def __init__(self, annulus, directory):
        self.annulus, self.directory, self.port = annulus, f"{directory}/cluster", free_port()
        self.nodes = None

    def start(self):
        os.environ["ANNULUS_PASSWORD"] = PASSWORD
        self.nodes = DevNodes(self.annulus, self.directory, "--transport", "udp",
                              "--durability", "disk", port=self.port)

    def kill_node(self, name):
        self.nodes.kill(name)
        wait_for_files(self.directory, [name])

    def start_node(self, name):
        self.nodes.start(name)
        snapshots(self.annulus, self.directory, name)

    def kill(self):
        self.nodes.kill(*self.nodes.children, *self.nodes.running)
        kill(self.nodes.dev)
        wait_for_files(self.directory, WITH_PROXY)


class Workloads:
    def __init__(self, directory, port):
        require_python_package("celery")
        install_node_packages(directory, PACKAGES)
        Path(directory, "celeryconfig.py").write_text(settings("broker_url", port))
        self.directory, self.port = directory, port
        self.producers = [
            Program(directory, "bullmq", node_command(directory, "bullmq_workload.mjs",
                                                      settings("const connection =", port))),
            Program(directory, "celery",
                    [PYTHON, "-c", "import celery_workload; celery_workload.produce()"])]
        self.worker = Program(directory, "celery_worker", [
            PYTHON, "-m", "celery", "--app", "celery_workload", "worker", "--concurrency", "2",
            "--without-heartbeat", "--without-gossip", "--without-mingle"])

    def numbers(self, name, kind):
        file = Path(self.directory, f"{name}.{kind}")
        return file.read_text().split() if file.exists() else []

    def wait(self, what, condition, seconds=120):
        def look():
            for each in self.producers:
                assert each.process.poll() in (None, 0), f"{each.name} failed"
            assert self.worker.process.poll() is None, "the Celery worker ended"
            return condition()
        eventually(what, look, seconds)

    def make_progress(self, when):
        def counts():
            return [len(self.numbers(name, kind)) for name in WORKLOADS
                    for kind in ("accepted", "done")]
        before = counts()
        self.wait(f"jobs are accepted and done {when}",
                  lambda: all(new >= old + 40 for new, old in zip(counts(), before)))
        print(f"jobs are accepted and done {when}", flush=True)

    def hold_celery(self):
        """Celery pops a job and records it in a second command, so it loses a job if its connection
        breaks in between, with any server. A worker that has reserved its share pops no more."""
        Path(self.directory, "hold").touch()
        with Connection(self.port) as connection:
            connection.call("AUTH", PASSWORD)
            looks = []

            def is_still():
                looks.append((connection.call("HLEN", "unacked"),
                              len(self.numbers("celery", "done"))))
                return (looks[-10:] == [looks[-1]] * 10 and
                        looks[-1][0] == b":%d\r\n" % CELERY_PREFETCH and
                        connection.call("LLEN", "celery") != b":0\r\n")
            self.wait("Celery has running, reserved and queued jobs", is_still)

    def release_celery(self):
        def served():
            try:
                with Connection(self.port) as connection:
                    connection.call("AUTH", PASSWORD)
                    return connection.call("DBSIZE").startswith(b":")
            except OSError:
                return False
        self.wait("the server is back", served)
        Path(self.directory, "hold").unlink()

    def finish(self):
        Path(self.directory, "stop").touch()
        try:
            # Celery looks for abandoned jobs every 100 s, and BullMQ every 30 s.
            self.wait("every accepted job has its result",
                      lambda: all(each.process.poll() == 0 for each in self.producers), 300)
        finally:
            for name in WORKLOADS:
                accepted, done = set(self.numbers(name, "accepted")), self.numbers(name, "done")
                print(f"{name}: {len(accepted)} jobs accepted, {len(done) - len(set(done))} "
                      f"repeated, not run: {sorted(accepted - set(done))[:20]}")
        for name, producer in zip(WORKLOADS, self.producers):
            assert "all checks passed" in producer.log.read_text(), f"{name} ended early"
            assert set(self.numbers(name, "accepted")) <= set(self.numbers(name, "done")), name


def kill_single_nodes(cluster, workloads):
    for name in (coordinator(cluster.annulus, cluster.directory), "replica1"):
        cluster.kill_node(name)
        workloads.make_progress(f"without {name}")
        cluster.start_node(name)
        workloads.make_progress(f"with {name} back")


def restart_proxy_first(cluster, workloads):
    """A proxy without a cluster refuses commands, and Celery's worker has to survive that."""
    cluster.nodes.restart("proxy1")
    # The worker's first command may be a PING, whose refusal does not say "not executed".
    workloads.wait("the proxy refuses a command of Celery's worker",
                   lambda: "the proxy " in workloads.worker.log.read_text())
    cluster.nodes.restart(*WITHOUT_PROXY)


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="annulus-jobs-"))
        replicated = sys.argv[1] != "--redis-server"
        server = ProcessCluster(sys.argv[1], directory) if replicated else RedisServer(directory)
        workloads = Workloads(directory, server.port)
        server.start()
        stack.callback(server.kill)
        stack.push(lambda failure, *_: failure and show_logs(Path(directory, "cluster")))
        for program in (workloads.worker, *workloads.producers):
            stack.enter_context(program)
        workloads.make_progress("at the start")
        if replicated:
            kill_single_nodes(server, workloads)
        workloads.hold_celery()
        server.kill()
        if replicated:
            restart_proxy_first(server, workloads)
        else:
            server.start()
        workloads.release_celery()
        workloads.make_progress("after everything was killed")
        workloads.finish()


if __name__ == "__main__":
    main()
