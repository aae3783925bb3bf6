#!/usr/bin/env python3
"""Logs are restored from a backup while some node keeps its newer files. That node must stop and
say why, its files must stay usable, and clients must see one database.

usage: history.py ANNULUS
"""

import shutil
import socket
import sys
import time

from harness.config import ACCEPTORS, REPLICAS, WITHOUT_PROXY, WITH_PROXY
from harness.nodes import ConfiguredNodes, perform
from harness.servers import encode
from harness.waiting import eventually

AHEAD = "the logs of a majority of the acceptors end before that"
FORKED = "holds other commands than the logs of a majority"


class DurableNodes(ConfiguredNodes):
    """Three acceptors and two replicas with directories, and a proxy."""

    def __init__(self, annulus):
        # Logs are trimmed when a fifth is full, and then cannot be compared. The 700 commands of a
        # fork must stay well below that, and the large values of take_backups() must exceed it.
        super().__init__(annulus, WITH_PROXY, named=False, log_mb=24, durability="disk")
        # The scenarios send commands as soon as a majority of the acceptors is back.
        self.config.nodes["proxy1"]["wait_while_unready"] = True
        self.configure_all()

    def bring_up(self, *names):
        self.restart(*names)
        self.wait_until_ready(*names)

    def save(self, backup):
        for name in WITHOUT_PROXY:
            shutil.copytree(self.directory / name, self.directory / backup / name)
        for name in ACCEPTORS:
            if not self.first_file(name).exists():
                self.first_file(name).hardlink_to(self.directory / name / "acceptor.log")

    def first_file(self, acceptor):
        return self.directory / f"{acceptor}.first"

    def restore(self, backup, *names):
        """Logs go back in their own files, as with a snapshot of the device, which hides that."""
        self.copy_back(backup, *names)
        for name in set(names) & set(ACCEPTORS):
            log = self.directory / name / "acceptor.log"
            shutil.copyfile(log, self.first_file(name))
            log.unlink()
            log.hardlink_to(self.first_file(name))

    def copy_back(self, backup, *names):
        for name in names:
            shutil.rmtree(self.directory / name, ignore_errors=True)
            shutil.copytree(self.directory / backup / name, self.directory / name)

    def ask(self, *commands):
        """Sends each command after the reply to the one before, so each takes an instance."""
        replies = []
        with socket.create_connection(("127.0.0.1", self.port), timeout=30) as connection:
            file = connection.makefile("rb")
            for command in commands:
                connection.sendall(encode(*command.encode().split()))
                line = file.readline()
                replies.append((file.readline() if line[:1] == b"$" and line[1:2] != b"-"
                                else line[1:]).decode().strip())
        return replies

    def refuses(self, name, why):
        self.start(name)
        self.said(name, why, "restored from older copies")
        assert self.running.pop(name).wait(timeout=30) == 1

    def serves_only(self, which):
        assert set(self.ask(*["GET which"] * 40)) == {which}


def take_backups(cluster):
    """The files of the cluster are copied before and after its logs are first trimmed."""
    cluster.bootstrap(*WITH_PROXY)
    cluster.said("proxy1", "ready\n")
    cluster.wait_until_healthy()  # An acceptor that starts late would be saved with an empty log.
    cluster.ask("SET which old")
    cluster.stop()
    cluster.save("old")
    cluster.bring_up(*WITH_PROXY)
    cluster.ask("SET which untrimmed", *["INCR other"] * 100)
    cluster.stop()
    cluster.save("untrimmed")
    cluster.bring_up(*WITH_PROXY)
    cluster.ask("SET which new", *[f"SET key{i % 50} {'v' * 20_000}" for i in range(300)])
    for name in REPLICAS:
        cluster.said(name, "has a checkpoint")
    cluster.stop()
    cluster.save("new")


def replica_ahead_of_the_logs(cluster):
    """A replica that is ahead of the restored logs is refused, and joins once it is emptied."""
    cluster.restore("old", *ACCEPTORS, "replica1")
    cluster.bring_up(*ACCEPTORS, "replica1", "proxy1")
    cluster.refuses("replica2", AHEAD)
    cluster.serves_only("old")
    shutil.rmtree(cluster.directory / "replica2")
    cluster.bring_up("replica2")
    cluster.kill("replica1")
    cluster.serves_only("old")
    cluster.stop()


def logs_have_passed_the_replica(cluster):
    """It is refused as well when the restored logs have grown beyond its position."""
    cluster.restore("old", *ACCEPTORS, "replica1")
    cluster.bring_up(*ACCEPTORS, "replica1", "proxy1")
    assert cluster.ask(*["INCR counter"] * 700)[-1] == "700"
    cluster.restore("new", "replica2")
    cluster.refuses("replica2", FORKED)
    cluster.serves_only("old")
    cluster.stop()


def refused_files_stay_whole(cluster):
    """If the wrong logs were restored, putting the newest ones back loses nothing."""
    cluster.restore("old", *ACCEPTORS)
    cluster.restore("new", *REPLICAS)
    cluster.bring_up(*ACCEPTORS)
    for name in REPLICAS:
        cluster.refuses(name, AHEAD)
    cluster.stop()
    cluster.restore("new", *ACCEPTORS)
    cluster.bring_up(*WITH_PROXY)
    cluster.serves_only("new")
    cluster.stop()


def acceptor_newer_than_the_others(cluster):
    """An acceptor that was copied later than the others is refused, and joins anew."""
    cluster.restore("old", "acceptor1", "acceptor2", *REPLICAS)
    cluster.bring_up("acceptor1", "acceptor2", *REPLICAS, "proxy1")
    for count, why in ((1, AHEAD), (700, FORKED)):
        cluster.ask(*["INCR counter"] * count)
        cluster.restore("new", "acceptor3")
        cluster.refuses("acceptor3", why)
        cluster.serves_only("old")
    shutil.rmtree(cluster.directory / "acceptor3")
    cluster.start("acceptor3", "--join")
    cluster.said("acceptor3", "ready\n")
    cluster.settle()
    cluster.kill("acceptor1")
    assert cluster.ask("INCR counter") == ["702"]
    cluster.stop()


def newer_acceptor_completes_no_majority(cluster):
    """It is not merged with the restored history while one of the restored acceptors is down."""
    cluster.restore("old", "acceptor1", "acceptor2", *REPLICAS)
    cluster.restore("untrimmed", "acceptor3")
    cluster.bring_up("acceptor1", "acceptor2", *REPLICAS, "proxy1")
    assert cluster.ask(*["INCR counter"] * 20)[-1] == "20"
    cluster.kill("acceptor2")
    cluster.start("acceptor3")
    for name in ("acceptor1", "acceptor3"):
        cluster.said(name, "holds other commands for the same instances")
    time.sleep(1)  # longer than a starting acceptor waits for others
    cluster.bring_up("acceptor2")
    cluster.said("acceptor3", "restored from older copies")
    assert cluster.running.pop("acceptor3").wait(timeout=30) == 1
    assert cluster.ask("INCR counter", "DBSIZE") == ["21", "2"]
    cluster.serves_only("old")
    cluster.stop()


def old_copy_completes_no_majority(cluster):
    """A copy waits for the only log with the newest writes, also after a restart."""
    cluster.restore("old", *WITHOUT_PROXY)
    cluster.restore("untrimmed", "acceptor1")
    cluster.copy_back("old", "acceptor2")
    for _ in range(2):
        cluster.bring_up("acceptor2", "acceptor3")
        cluster.said("acceptor2", "has a copied log")
    cluster.bring_up("acceptor1", *REPLICAS, "proxy1")
    cluster.serves_only("untrimmed")
    cluster.settle()
    cluster.kill("acceptor1")
    cluster.bring_up("acceptor2")
    eventually("the cluster serves", lambda: cluster.ask("INCR other")[0].isdigit())
    cluster.serves_only("untrimmed")
    cluster.stop()


def newest_of_all_copies_decides(cluster):
    """All directories are copied, and only one log is current."""
    cluster.copy_back("old", *WITHOUT_PROXY)
    cluster.copy_back("untrimmed", "acceptor3")
    cluster.bring_up("acceptor1", "acceptor2")
    cluster.said("acceptor1", "has a copied log")
    cluster.bring_up("acceptor3", *REPLICAS, "proxy1")
    cluster.serves_only("untrimmed")
    cluster.settle()
    cluster.stop()


def one_acceptor_goes_back(cluster):
    """A single acceptor from an old copy catches up, and nobody is refused."""
    cluster.restore("new", *WITHOUT_PROXY)
    cluster.copy_back("old", "acceptor1")
    cluster.bring_up("acceptor2", "acceptor3", *REPLICAS, "proxy1")
    cluster.bring_up("acceptor1")
    cluster.settle()
    cluster.kill("acceptor2")
    eventually("the cluster serves", lambda: cluster.ask("INCR after")[0].isdigit())
    cluster.serves_only("new")
    assert all(process.poll() is None for process in cluster.running.values())


def copy_joins_beside_a_silent_member(cluster):
    """Of five acceptors one is down, so a copy joins as a new member."""
    cluster.bootstrap()
    cluster.wait_until_healthy()
    cluster.kill("acceptor4", "acceptor5")
    log = cluster.directory / "acceptor4/acceptor.log"
    shutil.copyfile(log, cluster.directory / "copy").rename(log)
    cluster.start("acceptor4")
    cluster.said("acceptor4", "joins as a new member", "is a member of the cluster")
    cluster.start("acceptor5")
    cluster.wait_until_healthy()


if __name__ == "__main__":
    perform(DurableNodes(sys.argv[1]), take_backups, replica_ahead_of_the_logs,
            logs_have_passed_the_replica, refused_files_stay_whole, acceptor_newer_than_the_others,
            newer_acceptor_completes_no_majority, old_copy_completes_no_majority,
            newest_of_all_copies_decides, one_acceptor_goes_back)
    perform(ConfiguredNodes(sys.argv[1], (*WITHOUT_PROXY, "acceptor4", "acceptor5"), log_mb=16,
                            durability="disk", process={"idle": "sleep"}),
            copy_joins_beside_a_silent_member)
