#!/usr/bin/env python3
"""BullMQ, Celery and Sidekiq go on by themselves and lose no job while each server in turn is
killed, frozen, cut off from the others, and restarted. They and the servers are set up as
docs/redis/failover.md says. job_failures.py describes the files of the workloads.

The servers are the first three namespaces. The applications are in the fourth, and reach the
servers over a second network, which a partition leaves intact.

usage: netns.sh [--kernel 4] 4 1500 failover.py ANNULUS sentinel|spread|haproxy udp|af_packet
"""

import re
import shutil
import signal
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from applications import HERE, PASSWORD, install_node_packages, node_command, settings, skip
from harness import ROOT
from harness.namespaces import CLIENT_NETWORK, DEVICES, add_client_network, in_namespace, ip
from harness.nodes import Nodes, perform
from harness.process import run
from harness.waiting import eventually
from libraries import PACKAGES, PYTHON, Program, require_python_package

SERVERS = {"server1": 1, "server2": 2, "server3": 3}
WORKLOADS = ("bullmq", "celery", "sidekiq")
# The worker keeps up with the producer, so a fault usually finds it in a blocking command.
BULLMQ_CONCURRENCY = 16
SIDEKIQ_THREADS = 3
CELERY_PREFETCH = 12  # Three workers reserve four jobs each.


class Cluster(Nodes):
    def __init__(self, annulus, way, transport):
        super().__init__(annulus)
        text = (ROOT / "docs/examples/servers-udp.toml").read_text()
        text = re.sub(r'(?<=listen = ")10\.0\.0\.', CLIENT_NETWORK, text)
        text = text.replace("10.0.0.", "10.77.0.")
        text = re.sub("/var/lib/annulus|/etc/annulus", str(self.directory), text)
        text = text.replace("[[acceptors]]\n", "[[acceptors]]\nlog_mb = 32\n")
        if way == "haproxy":
            text = re.sub(r"(?m)^sentinel_listen.*\n", "", text)
        if way == "spread":
            text = text.replace("[cluster]\n", "[cluster]\nsentinel_spread = true\n")
        if transport != "udp":
            text = text.replace('"udp"', '"dpdk"').replace(
                "[[servers]]\n", f'[[servers]]\ndevice = "{DEVICES[transport, 1500]}"\n')
        self.file.write_text(f'{text}[process]\nruntime = "{self.directory}"\nidle = "sleep"\n'
                             'metrics = "0.0.0.0:9464"\n')
        self.run("keygen", self.directory / "cluster.key")
        (self.directory / "redis-password").touch(0o600)
        (self.directory / "redis-password").write_text(PASSWORD)

    def on(self, name):
        return in_namespace(SERVERS.get(name, 1))

    def redis(self, name, *words):
        return run(*in_namespace(4), "redis-cli", "-h", f"{CLIENT_NETWORK}{SERVERS[name]}",
                   "--no-auth-warning", "-a", PASSWORD, *words, code=None).strip()

    def wait_until_healthy(self):
        run(*self.on("server1"), self.annulus, "cluster", "wait", "--config", self.file)
        for name in SERVERS:
            eventually(f"{name} is ready", lambda name=name: self.redis(name, "PING") == "PONG", 60)


def run_readme_example(cluster):
    """The README's client for three servers writes a key with redis-py."""
    example = re.search(r"^```python\n(.*?)^```", (ROOT / "README.md").read_text(), re.M | re.S)[1]
    example = example.replace("10.0.0.", CLIENT_NETWORK).replace('"secret"', repr(PASSWORD))

    def writes():  # On a busy machine, the example's timeout may pass.
        print(run(*in_namespace(4), PYTHON, "-c", f"import redis\n{example}", code=None), end="")
        return cluster.redis("server2", "GET", "k") == "v"
    eventually("the README's example has written its key", writes, 60)


class Applications:
    def __init__(self, directory, way):
        self.directory = directory
        page = "failover.md" if way != "haproxy" else "applications.md"

        def setting(containing):
            return settings(containing, 6379, page).replace("10.0.0.", CLIENT_NETWORK)

        def program(name, *command):
            return Program(directory, name, [*in_namespace(4), *command])

        install_node_packages(directory, PACKAGES)
        Path(directory, "celeryconfig.py").write_text(
            setting("broker_url") + settings("result_backend_always_retry", 6379, "failover.md"))
        celery = {}
        exec(setting("broker_url"), celery)
        brokers = celery["broker_url"].split(";")
        self.celery_results = celery["result_backend"][-1]  # the number of their database
        Path(directory, "sidekiq_settings.rb").write_text(setting("Sidekiq.configure_server"))
        sidekiq = HERE / "sidekiq_workload.rb"
        self.producers = [
            program("bullmq", *node_command(directory, "bullmq_workload.mjs",
                                            setting("const connection =")), BULLMQ_CONCURRENCY),
            program("celery", PYTHON, "-c", "import celery_workload; celery_workload.submit(0.1)"),
            program("sidekiq", "ruby", sidekiq)]
        self.others = [program("sidekiq_worker", "sidekiq", "--require", sidekiq, "--concurrency",
                               SIDEKIQ_THREADS)]
        for k in range(len(SERVERS)):
            self.others.append(program(
                f"celery_worker{k}", PYTHON, "-m", "celery", "--app", "celery_workload", "--broker",
                ";".join(brokers[k:] + brokers[:k]), "worker", "--hostname", f"worker{k}",
                "--concurrency", "1", "--without-heartbeat", "--without-gossip",
                "--without-mingle"))
        if way == "haproxy":
            example = (ROOT / "docs/examples/haproxy.cfg").read_text()
            Path(directory, "haproxy.cfg").write_text(example.replace("10.0.0.", CLIENT_NETWORK))
            self.others.insert(0, program("haproxy", "haproxy", "-db", "-f", "haproxy.cfg"))

    def numbers(self, name, kind):
        file = Path(self.directory, f"{name}.{kind}")
        return file.read_text().split() if file.exists() else []

    def wait(self, what, condition):
        def look():
            for each in self.producers:
                assert each.process.poll() in (None, 0), f"{each.name} failed"
            for each in self.others:
                assert each.process.poll() is None, f"{each.name} ended"
            return condition()
        # Celery looks for abandoned jobs only every 100 s.
        eventually(what, look, 300)

    def make_progress(self, when, workloads=WORKLOADS):
        """Waits until each application has accepted and run new jobs, and prints for how long each
        had accepted none."""
        before = {name: len(self.numbers(name, "accepted")) for name in WORKLOADS}
        last = {name: (before[name], time.monotonic()) for name in WORKLOADS}
        pauses = dict.fromkeys(workloads, 0.0)

        def goes_on(name):
            accepted = self.numbers(name, "accepted")
            pauses[name] = max(pauses[name], time.monotonic() - last[name][1])
            if len(accepted) != last[name][0]:
                last[name] = (len(accepted), time.monotonic())
            return len(set(accepted[before[name]:]) & set(self.numbers(name, "done"))) >= 10
        self.wait(f"jobs are accepted and done {when}",
                  lambda: [goes_on(name) for name in workloads] == [True] * len(workloads))
        print(f"{when}: longest pauses in seconds:",
              ", ".join(f"{name} {pause:.1f}" for name, pause in pauses.items()), flush=True)

    @contextmanager
    def held(self, cluster):
        """Celery and Sidekiq lose a job if their server dies just after it was popped, with any
        server. Workers that have their share of jobs pop no more."""
        Path(self.directory, "hold").touch()
        looks = []

        def is_still():
            done = [len(self.numbers(name, "done")) for name in ("celery", "sidekiq")]
            looks.append((len(self.numbers("sidekiq", "begun")) - done[1], done,
                          cluster.redis("server1", "HLEN", "unacked")))
            return (looks[-5:] == [looks[-1]] * 5 and looks[-1][0] == SIDEKIQ_THREADS and
                    int(looks[-1][2]) >= CELERY_PREFETCH)
        self.wait("the workers hold their jobs", is_still)
        yield
        Path(self.directory, "hold").unlink()

    def check_celery_results(self, cluster):
        """Celery marks a job that has run as failed if it gives up storing the result."""
        keys = [f"celery-task-meta-job{number}" for number in self.numbers("celery", "accepted")]

        def results():
            return cluster.redis("server1", "-n", self.celery_results, "MGET", *keys)
        try:
            self.wait("Celery has stored every result",
                      lambda: results().count('"status"') == len(keys))
        except AssertionError as error:
            stored, done = results(), set(self.numbers("celery", "done"))
            has_run = {number: number in done
                       for number in self.numbers("celery", "accepted")[:len(keys)]
                       if f'"job{number}"' not in stored}
            unacked = re.findall(r'"id": "job(\d+)"', cluster.redis("server1", "HVALS", "unacked"))
            raise AssertionError(f"jobs without a result, and whether they have run: {has_run}; "
                                 f"unacknowledged: {unacked}") from error
        failed = [result for result in results().splitlines() if '"SUCCESS"' not in result]
        assert not failed, f"Celery jobs have failed: {failed}"

    def finish(self):
        Path(self.directory, "stop").touch()

        def not_run(name):
            return set(self.numbers(name, "accepted")) - set(self.numbers(name, "done"))
        try:
            self.wait("every accepted job has run",
                      lambda: all(each.process.poll() == 0 and not not_run(each.name)
                                  for each in self.producers))
        except AssertionError as error:
            # The servers' logs follow what is printed here, so only the error is sure to be seen.
            states = {each.name: (each.process.poll(), sorted(not_run(each.name)))
                      for each in self.producers}
            raise AssertionError(f"{error}; exit status and jobs not run: {states}") from error
        finally:
            for name in WORKLOADS:
                done = self.numbers(name, "done")
                print(f"{name}: {len(self.numbers(name, 'accepted'))} jobs accepted, "
                      f"{len(done) - len(set(done))} repeated, not run: {sorted(not_run(name))}")
        assert "all checks passed" in self.producers[0].log.read_text(), "BullMQ ended early"


def restart_in_turn(cluster, applications):
    """The runbook's rolling restart, during which every job must be accepted."""
    for name in SERVERS:
        assert cluster.running.pop(name).stop() == 0
        applications.make_progress(f"{name} is stopped")
        cluster.start(name)
        cluster.wait_until_healthy()
    for name in WORKLOADS:
        accepted = [int(number) for number in applications.numbers(name, "accepted")]
        assert accepted == list(range(accepted[0], accepted[-1] + 1)), f"{name} saw an error"
    applications.check_celery_results(cluster)


def fail_in_turn(cluster, applications, state, begin, end, workloads=WORKLOADS):
    """A single master passes to the next server, so the faults follow it."""
    for name in SERVERS:
        begin(name)
        applications.make_progress(f"{name} is {state}", workloads)
        end(name)
        cluster.wait_until_healthy()


def exercise(cluster, way):
    for name in SERVERS:
        cluster.start(name, "--bootstrap")
    cluster.wait_until_healthy()
    if way != "haproxy":
        run_readme_example(cluster)
    applications = Applications(cluster.directory, way)

    def send(number):
        return lambda name: cluster.running[name].send_signal(number)

    def kill(name):
        with applications.held(cluster):
            cluster.kill(name)

    def plug(*words):
        return lambda name: ip("bridge", "link", "set", f"port{SERVERS[name]}", *words)

    with ExitStack() as stack:
        stack.callback(lambda: [send(signal.SIGCONT)(name) for name in cluster.running])
        for program in applications.others + applications.producers:
            stack.enter_context(program)
        applications.make_progress("all servers run")
        restart_in_turn(cluster, applications)
        fail_in_turn(cluster, applications, "killed", kill, cluster.start)
        fail_in_turn(cluster, applications, "cut off", plug("nomaster"), plug("master", "bridge0"))
        # As the manual says, Celery's workers wait for a frozen server unless they are spread.
        fail_in_turn(cluster, applications, "frozen", send(signal.SIGSTOP), send(signal.SIGCONT),
                     ("bullmq", "sidekiq") if way == "sentinel" else WORKLOADS)
        applications.make_progress("all servers run again")
        applications.finish()
        applications.check_celery_results(cluster)


def main():
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    annulus, way, transport = sys.argv[1:]
    require_python_package("celery")
    for program, package in (("sidekiq", "ruby-sidekiq"), ("haproxy", "haproxy")):
        if shutil.which(program) is None:
            skip(f"{program} is missing: apt-get install {package}")
    add_client_network()

    def applications_survive(cluster):
        """The applications have gone on by themselves, and have lost no job."""
        exercise(cluster, way)
    return perform(Cluster(annulus, way, transport), applications_survive)


if __name__ == "__main__":
    sys.exit(main())
