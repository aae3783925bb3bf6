#!/usr/bin/env python3
"""The Sentinel ports of three servers name one master, and replace it when they must. A busy
machine can cause further switches, so proxy_directory_test.cc is the test that counts them.

usage: redis_sentinel.py ANNULUS
"""

import signal
import sys
from contextlib import ExitStack

from harness.nodes import perform
from harness.ports import free_port
from harness.waiting import eventually
from three_proxies import SERVERS, Client, ThreeProxies

MAXCLIENTS = 20
ALL = (0, 1, 2)


def ask(port, *words):
    try:
        with Client(port) as client:
            return client(*words)
    except ConnectionError:
        return "refused"


class Sentinels(ThreeProxies):
    def __init__(self, annulus):
        super().__init__(annulus)
        self.sentinel_ports = [free_port() for _ in SERVERS]
        for k, port in enumerate(self.sentinel_ports, 1):
            self.config.nodes[f"proxy{k}"].update(sentinel_listen=f"127.0.0.1:{port}",
                                                  maxclients=MAXCLIENTS, timeout=600)
        self.write_file()

    def sentinel(self, k, subcommand):
        return ask(self.sentinel_ports[k], "SENTINEL", subcommand, "annulus")

    def named_by(self, k):
        reply = self.sentinel(k, "GET-MASTER-ADDR-BY-NAME")
        return self.redis_ports.index(int(reply[1])) if isinstance(reply, list) else None

    def master(self, asked=ALL, other_than=None):
        def agreed():
            named = {self.named_by(k) for k in asked}
            return len(named) == 1 and named - {None, other_than}
        return eventually(f"the Sentinels {asked} agree, but not on {other_than}", agreed).pop()

    def wait_for_quorum(self):
        eventually("each Sentinel counts three", lambda: all(
            self.sentinel(k, "CKQUORUM").startswith("OK 3 usable") for k in ALL))

    def restart_with(self, **keys):
        self.stop()
        self.config.cluster.update(keys)
        self.write_file()
        self.start_all()


def failures(cluster):
    """A master that is stopped or killed is replaced, and subscribers are told."""
    cluster.start_all("--bootstrap")
    for number in (signal.SIGTERM, signal.SIGKILL):
        cluster.wait_for_quorum()
        old = cluster.master()
        others = [k for k in ALL if k != old]
        with Client(cluster.sentinel_ports[others[0]]) as subscriber:
            subscriber("PSUBSCRIBE", "*")
            cluster.running[SERVERS[old]].send_signal(number)
            missing = {"+sdown", "+switch-master"}
            while missing:
                _, _, channel, _ = subscriber.next()
                missing.discard(channel)
        cluster.master(others, other_than=old)
        cluster.wait_for_exit(SERVERS[old])
        cluster.start(SERVERS[old])
        cluster.wait_until_healthy()


def full_master(cluster):
    """A master at its limit is replaced, and its Sentinel port still takes clients."""
    old = cluster.master()
    with ExitStack() as stack:
        clients = [stack.enter_context(Client(cluster.redis_ports[old])) for _ in range(MAXCLIENTS)]
        assert clients[-1]("CONFIG", "GET", "timeout") == ["timeout", "600"]
        assert ask(cluster.redis_ports[cluster.master(other_than=old)], "ECHO", "x") == "x"


def failover_needs_rights(cluster):
    """SENTINEL FAILOVER goes by the present users of the Redis port, and questions need none."""
    # An unknown name is refused only after the user has been checked, and moves no master.
    failover, admitted = ("SENTINEL", "FAILOVER", "other"), "ERR No such master"
    with Client(cluster.redis_ports[0]) as data, Client(cluster.sentinel_ports[0]) as sentinel:
        sentinel.fails(admitted, *failover)
        data.ok("ACL", "SETUSER", "default", ">secret")
        sentinel.fails("NOAUTH", *failover)
        assert sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "annulus")[0] == "127.0.0.1"
        data.ok("ACL", "SETUSER", "ada", "on", ">p", "+@all", "-@admin")
        sentinel.ok("AUTH", "ada", "p")
        sentinel.fails("NOPERM", *failover)
        data.ok("ACL", "SETUSER", "ada", "+@admin")
        sentinel.fails(admitted, *failover)
        assert data("ACL", "DELUSER", "ada") == 1
        sentinel.fails("NOAUTH", *failover)
        data.ok("ACL", "SETUSER", "default", "nopass")


def cut_off(cluster):
    """A Sentinel that is cut off refuses connections until it is back."""
    with Client(cluster.sentinel_ports[0]) as connected:
        assert connected("PING") == "PONG"
        cluster.kill(*SERVERS[1:])
        eventually("it refuses", lambda: ask(cluster.sentinel_ports[0], "PING") == "refused")
        connected.fails("NOQUORUM", "SENTINEL", "CKQUORUM", "annulus")
        connected.fails("NOGOODSLAVE", "SENTINEL", "FAILOVER", "annulus")
    cluster.restart(*SERVERS[1:])
    cluster.master()


def replica_role(cluster):
    """With sentinel_replica_role, the roles follow SENTINEL FAILOVER."""
    cluster.restart_with(sentinel_replica_role=True)

    def roles_match():
        master = cluster.redis_ports[cluster.master()]
        others = [port for port in cluster.redis_ports if port != master]
        listed = [["127.0.0.1", str(port), "0"] for port in others]
        return ask(master, "ROLE") == ["master", 0, listed] and all(
            ask(port, "ROLE") == ["slave", "127.0.0.1", master, "connected", 0] and
            f"master_port:{master}" in ask(port, "INFO", "replication") and
            "replica" in ask(port, "HELLO") and ask(port, "SET", "k", "v") == "OK"
            for port in others)
    for _ in SERVERS:
        old = cluster.master()
        eventually("FAILOVER is accepted", lambda: cluster.sentinel(0, "FAILOVER") == "OK")
        cluster.master(other_than=old)
        eventually("the roles match", roles_match)


def spread(cluster):
    """With sentinel_spread, each Sentinel names its own proxy."""
    cluster.restart_with(sentinel_replica_role=None, sentinel_spread=True)
    eventually("each names its own", lambda: all(cluster.named_by(k) == k for k in ALL))
    assert "sentinel_spread" in cluster.sentinel(0, "FAILOVER")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(perform(Sentinels(sys.argv[1]), failures, full_master, failover_needs_rights,
                     cut_off, replica_role, spread))
