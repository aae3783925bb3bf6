"""A first site from `annulus init`, and standbys with their own copy of its folder, on loopback.

standbyN has the host 127.0.0.1N.
"""

import json
import shutil

from harness.grouped_servers import GroupedServers, hosts
from harness.servers import Connection
from harness.telemetry import ask
from harness.two_sites import await_standby
from harness.waiting import eventually


class StandbySites(GroupedServers):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.second = self.directory / "second"

    def path(self, name):
        is_promoted = self.file.parent != self.directory
        return self.second / "cluster.toml" if "standby" in name and not is_promoted else self.file

    def found(self, *numbers):
        self.init(*hosts(*numbers), "--log-mb", 32, "--memory-mb", 64)
        self.edit("[server_defaults]\n",
                  "[server_defaults]\ncommand_deadline_ms = 60000\nwait_while_unready = true\n")
        self.start_servers(*numbers)
        self.command("wait")

    def edit(self, old, new, file=None):
        file = file or self.file
        assert old in file.read_text(), old
        file.write_text(file.read_text().replace(old, new, 1))

    def copy_to_second_site(self, *names):
        self.second.mkdir(exist_ok=True)
        for name in names or ("cluster.toml", "cluster.key", "redis-password"):
            shutil.copy(self.directory / name, self.second / f"{name}.new")
            if name == "cluster.toml":
                self.edit(f'runtime = "{self.directory}"', f'runtime = "{self.second}"',
                          self.second / f"{name}.new")
            (self.second / f"{name}.new").replace(self.second / name)

    def list_standby(self, number, partition=0):
        with self.file.open("a") as file:
            file.write(f'[[servers]]\nname = "standby{number}"\nhost = "{hosts(10 + number)[0]}"\n'
                       f"standby = true\nstandby_partition = {partition}\n")
        self.copy_to_second_site()

    def start_standby(self, number, **options):
        """It stops one that runs."""
        name = f"standby{number}"
        if name in self.running:
            assert self.running.pop(name).stop() == 0
        self.start(name, "--auto", **options)
        await_standby(self.second, name)

    def standby_status(self, number):
        return ask(self.second, f"standby{number}-replica", "/status")

    def await_position(self, number):
        """Waits until the standby has all that is decided by now."""
        decided = json.loads(self.command("status", "--json"))["decided"]
        eventually("it has caught up", lambda: self.standby_status(number)["position"] >= decided)

    def promote(self, *words, code=0):
        return self.run("cluster", "promote", "--config", self.second / "cluster.toml", "--to",
                        self.directory / "promoted", *words, code=code)

    def rehearse(self, code=0):
        told = self.promote("--dry-run", *(["--seconds", 1] if code else []), code=code)
        assert not [*self.directory.glob("promoted*"), *self.directory.glob("annulus-*")]
        return told

    def kill_first_site(self):
        self.kill(*[name for name in self.running if name.startswith("server")])

    def start_promoted(self, *numbers):
        self.stop()
        self.file = self.directory / "promoted/cluster.toml"
        for number in numbers:
            self.start(f"standby{number}", "--auto")
        self.wait_until_ready(*self.running)

    def log_in(self, number):
        connection = Connection(self.port, host=hosts(number)[0])
        password = (self.directory / "redis-password").read_text().strip()
        assert connection.call("AUTH", password) == b"+OK\r\n"
        return connection
