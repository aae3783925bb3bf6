#!/usr/bin/env python3
"""Clusters with nodes of both architectures, which encrypt their packets, pass the comparisons with
redis-server, and serve a restricted user with keyspace events. Afterwards, their replicas have the
same state.

usage: mixed_cluster.py ARM_ANNULUS X86_ANNULUS
"""

import sys
import time

from harness import ROOT
from harness.config import ACCEPTORS, REPLICAS, WITHOUT_PROXY
from harness.nodes import ConfiguredNodes, perform
from harness.process import run
from harness.redis_clients import expect, require_clients
from harness.servers import Connection, Server, encode
from harness.telemetry import COMPARISON_SECONDS, counter, replicas_agree, snapshots
from harness.waiting import eventually

DIFFERENTIAL = [ROOT / "tests/proxy/redis_differential.py"]
FAMILIES = [ROOT / "tests/proxy/redis_families.py", "--commands", 300, "--"]
# The comparisons start the proxy themselves, and put its port into the arguments.
START_PROXY = 'printf %s "$2" >"$1"; exec "$0" node --config "$1" --name proxy1'


class MixedCluster(ConfiguredNodes):
    """The nodes that `emulated` names run on aarch64, and the others on x86-64."""

    def __init__(self, arm, x86, emulated):
        super().__init__(x86, WITHOUT_PROXY, process={"idle": "sleep"}, secret_file="secret",
                         encrypt=True)
        self.arm, self.emulated = arm, emulated
        # An emulated node is so slow that a short wait for it proves nothing.
        self.config.add_node("proxy1", listen="127.0.0.1:{port}", command_deadline_ms=60_000,
                             wait_while_unready=True)
        self.run("keygen", self.directory / "secret")

    def program(self, name):
        return self.arm if name in self.emulated else self.annulus

    def start(self, name, *words):
        self.launch(name, [self.program(name), "node", "--config", self.path(name), "--name", name,
                           *words])

    def start_all(self, replicas):
        self.bootstrap(*ACCEPTORS, *replicas)
        self.wait_until_ready(*ACCEPTORS, *replicas)

    def proxy_command(self):
        return ["sh", "-c", START_PROXY, self.program("proxy1"), str(self.path("proxy1")),
                self.config.text()]

    def compare_with_redis(self, comparison):
        print(run(sys.executable, *comparison, *self.proxy_command(), timeout=500), end="",
              flush=True)

    def check_users_and_events(self):
        """Replicas check the commands of a script, and keep the events in their state."""
        with (Server(self.proxy_command()) as proxy, Connection(proxy.port, 120) as client,
              Connection(proxy.port, 120) as subscriber):
            for words in (["ACL", "SETUSER", "app", "on", ">pw", "~café:*", "+@all"],
                          ["CONFIG", "SET", "notify-keyspace-events", "EA"], ["AUTH", "app", "pw"]):
                expect(client.call(*words), b"+OK\r\n")
            subscriber.call("PSUBSCRIBE", "__keyevent@*")
            script = "return redis.call('SET', ARGV[1], 1, 'PX', 50)"
            refusal = client.call("EVAL", script, 0, "tea:a")
            assert b"can't access at least one of the keys" in refusal, refusal
            key = "café:a"
            expect(client.call("EVAL", script, 0, key), b"+OK\r\n")
            for event in ("set", "expire", "expired"):
                expect(subscriber.reply(),
                       encode("pmessage", "__keyevent@*", f"__keyevent@0__:{event}", key))

    def count(self, stage, name):
        found = snapshots(self.annulus, self.directory, *REPLICAS)
        return [counter(found[replica], stage, name, required=True) for replica in REPLICAS]

    def expect_equal_replicas(self):
        """Each has executed all commands itself, and then finds the other's hash equal."""
        replicas_agree(self.annulus, self.directory)
        before = sum(self.count("comparison", "matches"))

        def have_compared():
            time.sleep(2)  # Frequent questions would delay the emulated replica further.
            return (any(self.count("comparison", "mismatches"))
                    or sum(self.count("comparison", "matches")) > before)

        eventually("the replicas compare their states", have_compared, COMPARISON_SECONDS)
        print(f"equal hashes, as each replica has counted: {self.count('comparison', 'matches')}")
        assert self.count("comparison", "mismatches") == [0, 0]
        assert self.count("state_receiver", "installed") == [0, 0]


def both_replicas(cluster):
    """With a replica of each kind behind an aarch64 proxy, replies and states are equal."""
    cluster.start_all(REPLICAS)
    for comparison in (DIFFERENTIAL, FAMILIES):
        cluster.compare_with_redis(comparison)
    cluster.check_users_and_events()
    cluster.expect_equal_replicas()


def arm_replica_alone(cluster):
    """An x86-64 proxy gets the right replies if only an aarch64 replica can give them."""
    cluster.start_all(["replica2"])
    cluster.compare_with_redis(DIFFERENTIAL)
    cluster.check_users_and_events()


def main():
    require_clients()
    arm, x86 = sys.argv[1:]
    perform(MixedCluster(arm, x86, {"acceptor2", "replica2", "proxy1"}), both_replicas)
    perform(MixedCluster(arm, x86, {"acceptor1", "replica2"}), arm_replica_alone)


if __name__ == "__main__":
    main()
