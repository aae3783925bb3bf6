"""Three servers that start with --auto, and whose volumes can be absent or be exchanged."""

import hashlib
import shutil

from harness.full_servers import SERVERS, FullServers
from harness.redis_clients import expect
from harness.state_file import newest_head, number as number_at
from harness.waiting import eventually

OTHER_FOUNDING = "belongs to another founding"
INSTANCE_IN_HEAD = 40  # as in recovery/store/store_format.h


def file_digests(directory):
    """Returns a digest of each file below the directory, by its path from there."""
    return {path.relative_to(directory): hashlib.sha256(path.read_bytes()).hexdigest()
            for path in directory.rglob("*") if path.is_file()}


class VolumeServers(FullServers):
    """Server N has its directories on the volume that is mounted at diskN."""

    key, value = "order", "paid"  # The volumes hold this.

    def __init__(self, annulus):
        super().__init__(annulus)
        for number in (1, 2, 3):
            for node in (f"acceptor{number}", f"replica{number}"):
                self.config.nodes[node]["directory"] = self.disk(number) / node
        self.configure_all()

    def disk(self, number):
        return self.directory / f"disk{number}"

    def volume(self, number):
        """Returns where a volume is kept while it is not mounted."""
        return self.directory / f"volume{number}"

    def boot(self, *numbers, program=None):
        for number in numbers:
            server = f"server{number}"
            self.launch(server, [program or self.annulus, "node", "--config", self.file, "--name",
                                 server, "--auto"])

    def halt(self, *numbers):
        self.kill(*[f"server{each}" for each in numbers if f"server{each}" in self.running])

    def unmount(self, *numbers):
        self.halt(*numbers)
        for number in numbers:
            self.disk(number).rename(self.volume(number))

    def mount(self, *numbers):
        """What the server has written without its volume is gone."""
        self.halt(*numbers)
        for number in numbers:
            shutil.rmtree(self.disk(number), ignore_errors=True)
            self.volume(number).rename(self.disk(number))

    def forget_founding(self):
        """The operator deletes the mark, so that empty servers may create the cluster again."""
        (self.directory / "founded").unlink(missing_ok=True)

    def contents(self, number):
        return file_digests(self.disk(number))

    def create(self):
        """Afterwards, every volume holds a log and a checkpoint."""
        def has_checkpoint(server):
            path = self.disk(server) / f"replica{server}/replica.state"
            return number_at(path, newest_head(path) + INSTANCE_IN_HEAD) != 0

        def fill_logs():
            for _ in range(10):
                self.write(1, "SET", "page", "x" * 50_000)
            return all(map(has_checkpoint, (1, 2, 3)))

        self.boot(1, 2, 3)
        self.write(1, "SET", self.key, self.value)
        self.wait_until_healthy()
        eventually("all replicas have a checkpoint", fill_logs)

    def has_its_data(self):
        self.wait_until_healthy()
        for number in (1, 2, 3):
            expect(self.write(number, "GET", self.key), self.value)


def other_founding_is_refused(cluster):
    """The volumes return one by one to a cluster that was created without them."""
    cluster.unmount(1, 2, 3)
    cluster.forget_founding()
    cluster.boot(1, 2, 3)
    cluster.write(1, "SET", cluster.key, "lost")
    cluster.wait_until_healthy()
    cluster.mount(3)
    before = cluster.contents(3)

    def is_refused_before_it_opens_its_files():
        """On a busy machine the answers may come later, and the log then counts a start."""
        cluster.boot(3)
        log = cluster.said("server3", OTHER_FOUNDING)
        cluster.halt(3)
        return "has stopped" not in log and "telemetry" not in log

    for _ in range(10):
        if is_refused_before_it_opens_its_files():
            break
        before = cluster.contents(3)
    expect(cluster.contents(3), before)
    # Two original volumes are a majority, and the server that is left over has to stop.
    cluster.mount(2)
    cluster.boot(2, 3)
    cluster.said("server1", f"acceptor1: has stopped, because its data {OTHER_FOUNDING}",
                 f"replica1: has stopped, because its data {OTHER_FOUNDING}")
    expect(cluster.write(2, "GET", cluster.key), cluster.value)
    cluster.mount(1)
    cluster.boot(1)
    cluster.has_its_data()
    expect(set(cluster.running), set(SERVERS))
