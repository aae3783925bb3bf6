#!/usr/bin/env python3
"""A cluster that the last release has made is upgraded, split and merged, and nobody edits its
file. BullMQ, Celery, Sidekiq and a checked load on other keys run throughout, with the settings of
docs/redis/failover.md. job_failures.py describes the files of the workloads.

usage: growing.py ANNULUS MEGABYTES
"""

import random
import re
import shutil
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import redis.sentinel

from applications import HERE, PASSWORD, install_node_packages, node_command, settings, skip
from compat.releases import LAST_RELEASE, released_program
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.waiting import eventually
from libraries import PACKAGES, PYTHON, Program, require_python_package

SPLIT = ["split", *hosts(4, 5, 6)]
CELERY = [PYTHON, "-m", "celery", "--app", "celery_workload"]
SIDEKIQ_QUEUES = ["critical", "default", "low"]
VALUE_BYTES = 1_000


class KeyLoad:
    """Reads and rewrites random keys during a `with` block, and knows the value of each."""

    def __init__(self, cluster, megabytes):
        sentinels = [(host, cluster.sentinel_port) for host in hosts(1, 2, 3)]
        self.client = redis.sentinel.Sentinel(sentinels, socket_timeout=60).master_for(
            "annulus", password=PASSWORD)
        self.versions = [0] * (megabytes * 1_000_000 // VALUE_BYTES)
        self.errors, self.longest_wait = [], 0.0
        self.stop = threading.Event()
        for numbers in self.chunks():
            self.write(numbers)

    def __enter__(self):
        self.running = ThreadPoolExecutor(1).submit(self.run)
        return self

    def __exit__(self, failure, *_):
        self.stop.set()
        if not failure:
            self.running.result()
            for numbers in self.chunks():
                self.check(numbers)

    def chunks(self):
        return [range(first, first + 250) for first in range(0, len(self.versions), 250)]

    def value(self, number):
        return random.Random(f"{number}.{self.versions[number]}").randbytes(VALUE_BYTES)

    def execute(self, commands):
        """Repeats the commands after an error, which it records."""
        def attempt():
            pipeline = self.client.pipeline(transaction=False)
            for words in commands:
                pipeline.execute_command(*words)
            try:
                return pipeline.execute()
            except redis.RedisError as error:
                self.errors.append(repr(error))
                return None
        begun = time.monotonic()
        replies = eventually("the load is served", attempt)
        self.longest_wait = max(self.longest_wait, time.monotonic() - begun)
        return replies

    def write(self, numbers):
        for number in numbers:
            self.versions[number] += 1
        assert all(self.execute([("SET", f"session:{n}", self.value(n)) for n in numbers]))

    def check(self, numbers):
        values = self.execute([("GET", f"session:{number}") for number in numbers])
        wrong = [n for n, value in zip(numbers, values) if value != self.value(n)]
        assert not wrong, f"these keys lack their latest write: {wrong}"

    def run(self):
        while not self.stop.wait(0.01):
            numbers = random.sample(range(len(self.versions)), 8)
            self.check(numbers)
            self.write(numbers)
            self.check(numbers)


class Queues:
    """The programs end with `stack`."""

    def __init__(self, cluster, stack):
        self.cluster, self.directory, self.stack = cluster, cluster.directory, stack
        (self.directory / "celeryconfig.py").write_text(
            self.setting("broker_url") + self.setting("result_backend_always_retry"))
        (self.directory / "sidekiq_settings.rb").write_text(
            "Redis.silence_deprecations = true\n" + self.setting("Sidekiq.configure_server"))
        sidekiq = HERE / "sidekiq_workload.rb"
        self.celery_worker = self.start("celery_worker", *CELERY, "worker", "--concurrency", 4,
                                        "--without-heartbeat", "--without-gossip",
                                        "--without-mingle")
        self.workers = [self.celery_worker,
                        self.start("sidekiq_worker", "sidekiq", "--require", sidekiq,
                                   *[f"--queue={name}" for name in SIDEKIQ_QUEUES])]
        self.producers = [
            self.start_node("bullmq", "bullmq_workload.mjs", 16),
            self.start_node("flows", "bullmq_flows_workload.mjs", "flows"),
            self.start("celery", PYTHON, "-c", "import celery_workload as w; w.produce(0.2)"),
            self.start("sidekiq", "ruby", sidekiq, *SIDEKIQ_QUEUES)]

    def setting(self, containing):
        text = settings(containing, 6379, "failover.md")
        return text.replace("10.0.0.", "127.0.0.").replace("26379", str(self.cluster.sentinel_port))

    def start(self, name, *command):
        return self.stack.enter_context(Program(self.directory, name, command))

    def start_node(self, name, file, argument):
        command = node_command(self.directory, file, self.setting("const connection ="))
        return self.start(name, *command, argument)

    def numbers(self, producer, kind):
        file = self.directory / f"{producer.name}.{kind}"
        return set(file.read_text().split() if file.exists() else [])

    def errors(self):
        """A producer prints nothing else while it runs."""
        return {each.name: [line for line in each.log.read_text().splitlines()
                            if each in self.producers or re.search("ERROR|Error|CRITICAL", line)]
                for each in self.producers + self.workers}

    def wait(self, what, condition):
        def look():
            for each in self.producers + self.workers:
                assert each.process.poll() in (None, 0), f"{each.name} failed"
            return condition()
        eventually(what, look, 300)  # Celery looks for abandoned jobs only every 100 s.

    def make_progress(self, when):
        before = {each: self.numbers(each, "accepted") for each in self.producers}
        self.wait(f"new jobs are done {when}", lambda: all(
            len(self.numbers(each, "done") - old) >= 10 for each, old in before.items()))
        print(f"new jobs are done {when}", flush=True)

    def do_rare_things(self):
        """The cluster has seen none of these before it was split."""
        client = self.cluster.connect()
        (self.directory / "hold").touch()
        self.wait("Celery holds four jobs for each process, and takes no more",
                  lambda: client.hlen("unacked") >= 16 and client.llen("celery") >= 20)
        self.celery_worker.kill()
        assert "CROSSSLOT" not in self.celery_worker.log.read_text()
        held = client.hkeys("unacked")
        (self.directory / "hold").unlink()
        time.sleep(6)  # The visibility timeout passes.
        self.celery_worker.start()
        self.wait("Celery requeues the jobs", lambda: not any(client.hmget("unacked", held)))
        ping = self.start("ping", *CELERY, "inspect", "ping", "--timeout", 10)
        assert ping.process.wait(120) == 0 and "pong" in ping.log.read_text()
        self.producers.append(self.start_node("late", "bullmq_flows_workload.mjs", "late"))

    def finish(self):
        def not_run(each):
            return self.numbers(each, "accepted") - self.numbers(each, "done")
        (self.directory / "stop").touch()
        try:
            self.wait("every accepted job has run", lambda: all(
                each.process.poll() == 0 and not not_run(each) for each in self.producers))
        finally:
            for each in self.producers:
                print(f"{each.name}: {len(self.numbers(each, 'accepted'))} jobs accepted, "
                      f"not run: {sorted(not_run(each))[:20]}")
        for each in self.producers + self.workers:
            assert "CROSSSLOT" not in each.log.read_text(), f"{each.name} has crossed a border"


@contextmanager
def watching(step, queues, load):
    """Yields a list, which afterwards has the errors that clients have seen during the block."""
    before, errors = queues.errors(), []
    load.errors, load.longest_wait = [], 0.0
    yield errors
    queues.make_progress(f"after {step}")
    errors += load.errors + [f"{name}: {line}" for name, lines in queues.errors().items()
                             for line in lines[len(before[name]):]]
    print(f"during {step}, the load waited {load.longest_wait * 1_000:.0f} ms at most, and clients "
          f"saw {len(errors)} errors", flush=True)


def upgrade(cluster, queues):
    for number in 1, 2, 3:
        assert cluster.running.pop(f"server{number}").stop() == 0
        cluster.start_servers(number)
        cluster.command("wait")
        queues.make_progress(f"with the new release on server{number}")
    cluster.command("upgrade")


def expect_even_halves(cluster):
    assert cluster.groups() == {"0-7": [1, 2, 3], "8-15": [4, 5, 6]}
    first, second = (node["told"]["stores"]["kv"]["used_bytes"]
                     for node in cluster.report()["nodes"]
                     if node["name"] in ("replica1", "replica4"))
    print(f"the groups hold {first:,} and {second:,} bytes")
    assert 0.4 <= first / (first + second) <= 0.6


def applications_do_not_notice(cluster):
    """No job or write is lost, and the split causes no error."""
    megabytes = int(sys.argv[2])
    install_node_packages(cluster.directory, PACKAGES)
    current, cluster.annulus = cluster.annulus, released_program(LAST_RELEASE)
    cluster.init(*hosts(1, 2, 3), "--log-mb", 128 + megabytes)
    (cluster.directory / "redis-password").write_text(PASSWORD)
    cluster.start_servers(1, 2, 3)
    cluster.wait_until_healthy()
    cluster.annulus = current
    with KeyLoad(cluster, megabytes) as load, ExitStack() as stack:
        queues = Queues(cluster, stack)
        queues.make_progress(f"with {LAST_RELEASE}")
        with watching("the upgrade", queues, load):
            upgrade(cluster, queues)
        refusal = cluster.command(*SPLIT, code=1)
        assert all(word in refusal for word in ("BullMQ", "Celery", "Sidekiq", "--keep-")), refusal
        with watching("the split", queues, load) as errors:
            print(cluster.grow(*SPLIT, "--keep-together"))
        assert not errors, errors
        expect_even_halves(cluster)
        queues.do_rare_things()
        queues.make_progress("with a new worker and a new queue")
        with watching("the merge", queues, load):
            print(cluster.command("merge"))
            cluster.discard(4, 5, 6)
        assert cluster.listed() == [1, 2, 3]
        queues.finish()


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    require_python_package("celery")
    if shutil.which("sidekiq") is None:
        skip("sidekiq is missing: apt-get install ruby-sidekiq")
    return perform(GroupedServers(sys.argv[1]), applications_do_not_notice)


if __name__ == "__main__":
    sys.exit(main())
