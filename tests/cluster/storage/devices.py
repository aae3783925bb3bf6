#!/usr/bin/env python3
"""Servers keep their state on a second device, and start while devices are
missing. Renaming a directory stands for mounting it.

usage: devices.py ANNULUS
"""

import getpass
import re
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

from harness.nodes import perform
from harness.ports import free_port
from harness.process import Process, run, stop
from harness.redis_clients import expect
from harness.volumes import VolumeServers


class TwoDevices(VolumeServers):
    """Server N has its replica on the device that is mounted at stateN."""

    def __init__(self, annulus):
        super().__init__(annulus)
        for number in (1, 2, 3):
            self.set_state_directory(number, f"state{number}")

    def set_state_directory(self, number, name):
        replica = f"replica{number}"
        self.config.nodes[replica]["directory"] = self.directory / name / replica
        self.configure_all()

    def move(self, old, new):
        (self.directory / old).rename(self.directory / new)

    def refuses(self, number, why):
        """Returns the command that the refusal names."""
        self.boot(number)
        expect(self.wait_for_exit(f"server{number}"), 1)
        log = self.said(f"server{number}", why)
        return [self.annulus, *shlex.split(re.search(r"with: \S+ (reset .*)", log)[1])]


def missing_state_is_refused(cluster):
    """A server without its second device does not start, and resumes once that is back."""
    cluster.boot(1, 2, 3)
    cluster.write(1, "SET", "order", "paid")
    cluster.wait_until_healthy()
    cluster.halt(3)
    cluster.move("state3", "device")
    cluster.refuses(3, "has no checkpoint of replica3")
    assert not (cluster.directory / "state3").exists()
    cluster.move("device", "state3")
    cluster.boot(3)
    cluster.has_its_data()


def changed_directory_is_refused(cluster):
    """The state has to be moved to the replica's new directory, also to one beside the log."""
    cluster.halt(2)
    for old, new in (("state2", "disk2"), ("disk2", "state2")):
        cluster.set_state_directory(2, new)
        cluster.refuses(2, "has no checkpoint of replica2")
        cluster.move(f"{old}/replica2", f"{new}/replica2")
        cluster.boot(2)
        cluster.has_its_data()
        cluster.halt(2)
    cluster.boot(2)


def new_state_device_is_accepted(cluster):
    """The command in the refusal accepts a new device. The old one is refused afterwards."""
    cluster.halt(3)
    cluster.move("state3", "device")
    run(*cluster.refuses(3, "has no checkpoint of replica3"))
    cluster.boot(3)
    cluster.has_its_data()
    cluster.halt(3)
    shutil.rmtree(cluster.directory / "state3")
    cluster.move("device", "state3")
    reset = cluster.refuses(3, "is not the directory that was last used")
    assert "before-reset" in run(*reset)
    assert (cluster.directory / "state3/replica3/before-reset/replica.state").exists()
    cluster.boot(3)
    cluster.has_its_data()
    assert "is in use" in run(*reset, code=1)


def missing_log_is_refused(cluster):
    """The state shows that the log's device is missing. A new one is accepted in the same way."""
    cluster.unmount(1)
    run(*cluster.refuses(1, "has no log of acceptor1"))
    cluster.boot(1)
    cluster.said("server1", "joins as a new member")
    cluster.has_its_data()


def initialize(annulus, folder, *words):
    """Returns the arguments that name the configuration."""
    redis, sentinel, metrics, port = (free_port() for _ in range(4))
    run(annulus, "init", *words, "--dir", folder, "--data-dir", "data", "--log-mb", 16,
        "--memory-mb", 64, "--port", port, "--redis-port", redis, "--sentinel-port", sentinel,
        "--metrics-port", metrics)
    file = folder / "cluster.toml"
    file.write_text(file.read_text().replace("[process]", f'[process]\nruntime = "{folder}"'))
    return ["--config", file]


def run_until(command, text):
    process = Process(command)
    try:
        process.said(text)
    finally:
        stop(process)


def server_without_acceptor_is_refused(annulus, folder):
    server = [annulus, "node", *initialize(annulus, folder, "127.0.0.1", "127.0.0.2", "--groups", 2,
                                           "--state-dir", "state"), "--name", "server2", "--auto"]
    run_until(server, "telemetry")
    (folder / "state").rename(folder / "device")
    assert "has no checkpoint of replica2" in run(*server, code=1)


def prepared_server_founds_once(annulus, folder):
    server = [*initialize(annulus, folder, "127.0.0.1"), "--name", "server1"]
    prepare = [annulus, "prepare", *server, "--user", getpass.getuser()]
    run(*prepare)
    run(*prepare)
    mark = (folder / "founded").read_text()
    run_until([annulus, "node", *server, "--auto"], "\nready\n")
    (folder / "founded").write_text(mark)  # Under the units, the server cannot write there.
    (folder / "data").rename(folder / "volume")
    run(*prepare)
    run_until([annulus, "node", *server, "--auto"], "has run before")
    assert not (folder / "data/acceptor1/acceptor.log").exists()


def main():
    cluster = TwoDevices(sys.argv[1])
    perform(cluster, missing_state_is_refused, changed_directory_is_refused,
            new_state_device_is_accepted, missing_log_is_refused)
    for scenario in (server_without_acceptor_is_refused, prepared_server_founds_once):
        # `annulus prepare` refuses directories in /tmp.
        with tempfile.TemporaryDirectory(prefix="annulus-", dir="/dev/shm") as folder:
            scenario(cluster.annulus, Path(folder))
        print(scenario.__name__)


if __name__ == "__main__":
    main()
