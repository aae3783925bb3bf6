#!/usr/bin/env python3
"""Runs a library that is built on Redis, unchanged and with the settings of
docs/redis/applications.md. Each library has a program next to this file that uses it and checks the
results.

usage: libraries.py ANNULUS|--redis-server LIBRARY [OPTION...]

LIBRARY is one of LIBRARIES below, and the options are passed to the server.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

from applications import (HERE, PASSWORD, Cluster, install_node_packages, node_command, settings,
                          skip)
from harness.ports import free_port
from harness.process import Process, kill

PACKAGES = HERE / "library_packages.json"
PYTHON = "/usr/bin/python3"  # Debian's packages belong to Debian's own interpreter.


class RedisServer:
    """Stands in for Cluster, to show that a test is right about what Redis does."""

    def __init__(self, directory):
        if shutil.which("redis-server") is None:
            skip("redis-server is missing: apt-get install redis-server")
        self.port = free_port()
        self.options = ["--bind", "127.0.0.1", "--port", self.port, "--dir", directory,
                        "--save", "", "--appendonly", "yes", "--appendfsync", "always",
                        "--requirepass", PASSWORD]

    def start(self):
        self.process = Process(["redis-server", *self.options])
        self.process.said("Ready to accept")

    def kill(self):
        kill(self.process)


class Program:
    """A process with its children, which all end with the block. A failure shows their output."""

    def __init__(self, directory, name, command):
        self.directory, self.name, self.command = directory, name, command
        self.log = Path(directory, f"{name}.output")

    def start(self):
        environment = {**os.environ, "PYTHONPATH": f"{self.directory}:{HERE}",
                       "PYTHONDONTWRITEBYTECODE": "1"}
        self.process = Process(self.command, self.log, cwd=self.directory, env=environment,
                               start_new_session=True)

    def kill(self):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, failure, *_):
        self.kill()
        if failure:
            self.process.show_output()


def require_python_package(name):
    if subprocess.run([PYTHON, "-c", f"import {name}"], capture_output=True).returncode != 0:
        skip(f"{name} is missing: apt-get install python3-{name} python3-redis")


# Each of these prepares the directory. It returns the command of the program that checks, followed
# by that of the worker, if there is one.
def node_library(program, settings_with, page="applications.md"):
    def prepare(directory, port):
        install_node_packages(directory, PACKAGES)
        return [node_command(directory, program, settings(settings_with, port, page))]
    return prepare


def celery(directory, port):
    require_python_package("celery")
    Path(directory, "celeryconfig.py").write_text(settings("broker_url", port))
    return [[PYTHON, "-c", "import celery_application; celery_application.check()"],
            [PYTHON, "-m", "celery", "--app", "celery_application", "worker", "--concurrency", "2",
             "--loglevel", "info"]]


def rq(directory, port):
    require_python_package("rq")
    Path(directory, "rq_settings.py").write_text(settings("REDIS_URL", port))
    return [[PYTHON, "-c", "import rq_application; rq_application.check()"],
            [PYTHON, "-c", "from rq.cli import main; main()", "worker", "--config", "rq_settings",
             "--with-scheduler", "urgent", "default"]]


def sidekiq(directory, port):
    if shutil.which("sidekiq") is None:
        skip("Sidekiq is missing: apt-get install ruby-sidekiq")
    Path(directory, "sidekiq_settings.rb").write_text(settings("Sidekiq.configure_server", port))
    program = str(HERE / "sidekiq_application.rb")
    return [["ruby", program], ["sidekiq", "--require", program, "--concurrency", "3"]]


def python_cache(directory, port):
    """Debian's redis-py has no cache yet, so a newer one comes from conda-forge."""
    python = sys.executable
    if subprocess.run([python, "-c", "import redis.cache"], capture_output=True).returncode != 0:
        install = ["micromamba", "create", "-q", "-y", "-p", f"{directory}/python", "-c",
                   "conda-forge", "redis-py=7.4"]
        if shutil.which("micromamba") is None or subprocess.run(install).returncode != 0:
            skip("redis-py 5.1 or later is missing: install that, or micromamba")
        python = f"{directory}/python/bin/python"
    Path(directory, "cache_settings.py").write_text(settings("CacheConfig", port, "caching.md"))
    return [[python, str(HERE / "python_cache_application.py")]]


LIBRARIES = {
    "bullmq": node_library("bullmq_application.mjs", "const connection ="),
    "bullmq_drain": node_library("bullmq_drain.mjs", "const connection ="),
    "bullmq_full_store": node_library("bullmq_full_store.mjs", "const connection ="),
    "celery": celery,
    "node_cache": node_library("node_cache_application.mjs", "clientSideCache", "caching.md"),
    "python_cache": python_cache,
    "rq": rq,
    "sidekiq": sidekiq,
    "socketio": node_library("socketio_application.mjs", "createAdapter("),
    "rate_limiter": node_library("rate_limiter_application.mjs", "new RateLimiterRedis("),
}


def main():
    if len(sys.argv) < 3 or sys.argv[2] not in LIBRARIES:
        sys.exit(__doc__)
    annulus, name, *options = sys.argv[1:]
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="annulus-libraries-"))
        server = (RedisServer(directory) if annulus == "--redis-server" else
                  Cluster(annulus, directory))
        server.options += options
        if name.endswith("_full_store"):
            server.options += ["--memory-mb", "2"]
        check, *workers = LIBRARIES[name](directory, server.port)
        server.start()
        stack.callback(server.kill)
        for worker in workers:
            stack.enter_context(Program(directory, "worker", worker))
        program = stack.enter_context(Program(directory, name, check))
        assert program.process.wait(240) == 0, f"{name} failed"
        # A program that awaits what can no longer happen may end without an error.
        assert "all checks passed" in program.log.read_text(), f"{name} ended early"
        print(program.log.read_text(), end="")
        print(f"{name} works")


if __name__ == "__main__":
    main()
