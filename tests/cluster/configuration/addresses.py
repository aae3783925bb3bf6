#!/usr/bin/env python3
"""A stopped cluster starts at the addresses that its file is given, whatever changes of members it
has been through. runbooks.py types the procedure.

usage: addresses.py ANNULUS
"""

import re
import sys

from harness.config import ACCEPTORS
from harness.data_cluster import DataCluster, is_created
from harness.nodes import perform
from harness.ports import free_port
from harness.redis_clients import expect
from harness.waiting import eventually

HOW = 'see "Changing addresses"'


def with_ports(cluster, ports):
    """The text of the file with these nodes at these ports."""
    new = {cluster.ports[name]: port for name, port in ports.items()}
    return re.sub(r'(?<=address = "127.0.0.1:)\d+', lambda old: str(new.get(int(old[0]), old[0])),
                  cluster.file.read_text())


def readdress(cluster, ports=None):
    ports = ports or {name: free_port() for name in cluster.ports}
    cluster.file.write_text(with_ports(cluster, ports))
    cluster.ports |= ports


def serves_elsewhere(cluster, *also, ports=None):
    names = cluster.kill_all()
    readdress(cluster, ports)
    cluster.restart(*names, *also)
    cluster.wait_until_healthy()
    cluster.has_all()


def founders_move(cluster):
    """The members have never changed."""
    serves_elsewhere(cluster)


def after_a_retirement(cluster):
    """Retiring a replica that is away puts all addresses into the logs."""
    cluster.kill("replica2")
    cluster.write_until("replica2 is retired", lambda: any(
        replica.get("retired") for replica in cluster.report()["members"]["replicas"]))
    serves_elsewhere(cluster, "replica2")


def with_new_members_and_a_lagging_acceptor(cluster):
    """acceptor3 finds the old addresses of the new members in the values that it catches up on."""
    cluster.kill("acceptor3")
    for old, new in (("acceptor1", "acceptor4"), ("replica1", "replica3")):
        cluster.add_joiner(new)
        cluster.change("replace", old, new)
        cluster.wait_for_exit(old)
        cluster.delete_table(old)
        cluster.write()
    serves_elsewhere(cluster, "acceptor3")
    cluster.kill("acceptor2")
    cluster.has_all()
    cluster.start("acceptor2")


def addresses_are_swapped(cluster):
    """Each node takes the address of the next one."""
    names, ports = list(cluster.ports), list(cluster.ports.values())
    serves_elsewhere(cluster, ports=dict(zip(names, ports[1:] + ports[:1])))


def with_an_undecided_change(cluster):
    """Only the coordinator has accepted the value that adds a replica at its old address."""
    cluster.add_joiner("replica4")
    cluster.said("replica4", "waits to be admitted")
    coordinator = eventually("a coordinator", lambda: cluster.report()["coordinator"])
    second, third = (name for name in cluster.ports if "acceptor" in name and name != coordinator)
    cluster.kill(second, third)
    cluster.run("cluster", "add", "replica4", "--config", cluster.file, "--seconds", "2", code=3)
    names = cluster.kill_all()
    readdress(cluster)
    cluster.restart(*names, second)
    cluster.said("replica4", "\nready\n", seconds=60)
    cluster.start(third)
    cluster.wait_until_healthy()
    cluster.has_all()


def a_node_at_a_wrong_address_says_so(cluster):
    """Only its own file has the new address. The others serve on, and it can go back."""
    right = cluster.file.read_text()
    for name, witness in (("acceptor2", "acceptor3"), ("acceptor4", "acceptor2"),
                          ("replica2", "acceptor4"), ("replica3", None)):
        cluster.kill(name)
        cluster.file.write_text(with_ports(cluster, {name: free_port()}))
        cluster.start(name)
        cluster.said(name, f"{name} runs at", HOW)
        if name == "replica2":
            # The file no longer has the table of replica1, so replica2 cannot find its place.
            cluster.said(name, "replica2 is not a member")
            told = cluster.log(name).read_text()
            assert "was removed from" not in told and "joins = true" not in told, told
        if witness:
            cluster.said(witness, "expects at another address", HOW)
        cluster.file.write_text(right)
        cluster.has_all()
        cluster.restart(name)
        cluster.wait_until_healthy()


def a_table_comes_back_at_another_address(cluster):
    """The running acceptors have read the file while it had the former address."""
    cluster.change("remove", "acceptor2")
    cluster.wait_for_exit("acceptor2")
    readdress(cluster, {"acceptor2": free_port()})
    cluster.start("acceptor2", "--join")
    cluster.change("add", "acceptor2")
    cluster.wait_until_healthy()


def one_is_missing_for_good(cluster):
    """Its table is deleted, and another acceptor gets its address."""
    cluster.kill_all()
    ports = {name: free_port() for name in cluster.ports}
    ports["acceptor4"] = cluster.ports["acceptor3"]
    cluster.delete_table("acceptor3")
    del ports["acceptor3"]
    readdress(cluster, ports)
    cluster.restart(*cluster.ports)
    cluster.has_all()
    expect(cluster.check()[0], 4)


def after_partitions_have_moved(cluster):
    """Each replica finds its own partitions again."""
    cluster.add_joiner("replica3", partitions=[1])
    cluster.change("move", "1", "--to", "replica3")
    cluster.write()
    serves_elsewhere(cluster)
    expect(cluster.report()["partitions"], {"0": ["replica1", "replica2"], "1": ["replica3"]})


def a_founder_at_a_wrong_address_says_so(cluster):
    """That is also so before the first change of members."""
    cluster.kill(ACCEPTORS[0])
    right = cluster.file.read_text()
    cluster.file.write_text(with_ports(cluster, {ACCEPTORS[0]: free_port()}))
    cluster.start(ACCEPTORS[0])
    cluster.said(ACCEPTORS[0], HOW)
    cluster.file.write_text(right)
    cluster.restart(ACCEPTORS[0])
    cluster.wait_until_healthy()


if __name__ == "__main__":
    perform(DataCluster(sys.argv[1]), is_created, founders_move, after_a_retirement,
            with_new_members_and_a_lagging_acceptor, addresses_are_swapped,
            with_an_undecided_change, a_node_at_a_wrong_address_says_so,
            a_table_comes_back_at_another_address, one_is_missing_for_good)
    sys.exit(perform(DataCluster(sys.argv[1], partitions=2), is_created,
                     a_founder_at_a_wrong_address_says_so, after_partitions_have_moved))
