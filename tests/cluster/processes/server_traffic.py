#!/usr/bin/env python3
"""In a healthy cluster of three servers, each server receives a value once, and a proxy gets its
replies from the replica of its own server. A replica goes on when its acceptor is removed.

usage: server_traffic.py ANNULUS udp|memif
"""

import sys

from harness.dev import Dev
from harness.process import run, workspace
from harness.redis_clients import RedisClients, require_clients
from harness.telemetry import counter, snapshots, states_agree
from harness.waiting import eventually

REPLICAS = [f"replica{i}" for i in (1, 2, 3)]
VALUES, VALUE_BYTES = 400, 5000


def counted_during_writes(annulus, dev, proxy, stage, name):
    """Returns by how much a counter rises in each replica while a client writes through a proxy."""
    def counts():
        found = snapshots(annulus, dev.directory, *REPLICAS)
        return [counter(found[replica], stage, name, required=True) for replica in REPLICAS]
    before = counts()
    RedisClients(dev.port + proxy).run("redis-benchmark", "-c", "2", "-n", str(VALUES), "-d",
                                       str(VALUE_BYTES), "-t", "set", timeout=120)
    return [after - earlier for after, earlier in zip(counts(), before)]


def replicas_receive_no_values(annulus, dev):
    """A process that is not scheduled for long falls back to the network, hence the retries."""
    def look():
        received = counted_during_writes(annulus, dev, 0, "transport", "rx_bytes")
        print(f"the replicas' transports received {received} bytes", flush=True)
        return max(received) < VALUES * VALUE_BYTES / 5
    eventually("the acceptors receive for the replicas", look, 60)


def replies_stay_on_their_server(annulus, dev, proxy):
    def look():
        replies = counted_during_writes(annulus, dev, proxy, "worker", "reply_streams")
        by_learners = counted_during_writes(annulus, dev, proxy, "node", "replies_sent")
        print(f"for proxy{proxy + 1} the replicas sent {replies} replies", flush=True)
        # The other proxies are idle, but they too send a few commands of their own.
        return replies[proxy] >= 0.95 * sum(replies) > 20 * sum(by_learners)
    eventually("the workers of the proxy's own replica answer", look, 60)


def nodes_reach_their_own_acceptor_through_memory(annulus, dev):
    names = [*REPLICAS, "proxy1", "proxy2", "proxy3"]
    found = snapshots(annulus, dev.directory, *names)
    assert all(counter(found[name], "link", "frames_by_shortcut", required=True) for name in names)


def replica_outlives_its_acceptor(annulus, dev):
    run(annulus, "cluster", "remove", "acceptor3", "--config", dev.directory / "cluster.toml")

    def look():
        received = counted_during_writes(annulus, dev, 2, "transport", "rx_bytes")
        return received[2] >= VALUES * VALUE_BYTES
    eventually("replica3 receives by itself", look, 60)


def main():
    require_clients()
    annulus, transport = sys.argv[1:3]
    with workspace() as home, Dev(annulus, "--processes", "--transport", transport, "--mtu", "1500",
                                  "--durability", "disk", "--log-mb", "64", "--replicas", "3",
                                  "--secret", directory=home / "cluster") as dev:
        dev.wait_until_ready()
        replicas_receive_no_values(annulus, dev)
        nodes_reach_their_own_acceptor_through_memory(annulus, dev)
        # Over kernel UDP, all servers of one machine have the same address.
        for proxy in range(3 if transport == "memif" else 0):
            replies_stay_on_their_server(annulus, dev, proxy)
        replica_outlives_its_acceptor(annulus, dev)
        eventually("the replicas agree", lambda: states_agree(annulus, dev.directory, REPLICAS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
