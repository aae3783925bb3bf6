#!/usr/bin/env python3
"""`cluster status` names faults of the network through which its own questions still pass.

usage: netns.sh 3 1500 faulty_paths.py ANNULUS
"""

import sys

from harness.full_servers import FullServers, is_created
from harness.namespaces import in_namespace
from harness.nodes import perform
from harness.process import Process, run
from harness.redis_clients import require_clients
from harness.waiting import eventually


class Switched(FullServers):
    """Server k runs in namespace k, and the operator works on the first."""

    def on(self, name):
        return in_namespace(1 if name == "admin" else name.removeprefix("server"))


def two_servers_do_not_reach_each_other(cluster):
    """The third must not stop, whether or not the two have heard each other before."""
    run(*in_namespace(3), "ip", "route", "add", "blackhole", "10.77.0.2")
    cluster.status_says("acceptor2 does not hear acceptor3")
    cluster.restart("server2")
    cluster.status_says("acceptor2 does not hear acceptor3")
    told = cluster.cluster_command("wait", "--name", "server1", "--timeout", "1")
    assert told.returncode in (4, 5), told
    run(*in_namespace(3), "ip", "route", "del", "blackhole", "10.77.0.2")
    cluster.wait_until_healthy()


def switch_drops_large_packets(cluster):
    """The status names the path until large packets pass again."""
    # A bridge does not check the size of packets that are still to be segmented.
    for number in (1, 2, 3):
        run(*in_namespace(number), "ip", "link", "set", "e0", "gso_max_segs", 1)
    set_mtu = [*in_namespace("bridge"), "ip", "link", "set", "port3", "mtu"]
    run(*set_mtu, 1400)
    with Process([*in_namespace(1), "redis-cli", "-p", cluster.config.redis_ports["proxy1"],
                  "-r", 1000, "-i", 0.1, "SET", "k", "v" * 5000]):
        cluster.status_says("the path's MTU is too small", " to 10.77.0.3:")
        assert not cluster.healthy()
        run(*set_mtu, 1500)
        eventually("the report ends", cluster.healthy, seconds=120)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(Switched(sys.argv[1], host="10.77.0.{}"), is_created,
                     two_servers_do_not_reach_each_other, switch_drops_large_packets))
