#!/usr/bin/env python3
"""Compares a durable cluster with an undisturbed redis-server, while the cluster writes checkpoints
and its nodes are killed and restarted. It has two partitions, each with two replicas of two
workers. Every reply is compared, and after each event all that the servers hold.

usage: redis_restarts.py ANNULUS [SEED]
"""

import os
import sys

from harness.data_cluster import DataCluster
from harness.nodes import perform
from harness.servers import SKIPPED, redis_server
from harness.telemetry import counter, gauge, snapshots, states_agree
from harness.waiting import eventually
from lasting_workload import KINDS, LARGE_BYTES_MIN, LastingWorkload
from server_pair import compare_contents

GROUPS = (("replica1", "replica2"), ("replica3", "replica4"))
REPLICAS = [name for group in GROUPS for name in group]
ROUND = 1_500


class ComparedCluster(DataCluster):
    def __init__(self, annulus, cpus, redis_port, seed):
        super().__init__(annulus, partitions=len(GROUPS))
        self.compared_ports, self.seed, self.workload = (redis_port, self.port), seed, None
        for name in GROUPS[1]:
            self.add_table(name)
        for partition, group in enumerate(GROUPS):
            for name in group:
                self.edit(f'name = "{name}"\n', f'name = "{name}"\npartitions = [{partition}]\n')
        # No command may end with an unknown outcome, because redis-server has executed it.
        self.edit('name = "proxy1"\n',
                  'name = "proxy1"\ncommand_deadline_ms = 150000\nwait_while_unready = true\n')
        self.edit("[process]\n", f'[cores]\nworker = "{cpus[0]},{cpus[1]}"\n[process]\n')

    def telemetry(self, *names):
        found = snapshots(self.annulus, self.directory, *names)
        return [found[name] for name in names]

    def take_checkpoints(self):
        """Every replica has all that was written so far in a checkpoint, and more only in the
        acceptors' logs. Each of the two parts has a new script."""
        self.workload.load_script()
        executed = max(gauge(each, "worker", "executed_instance")
                       for each in self.telemetry(*REPLICAS))
        assert executed > 0
        eventually("all replicas have a new checkpoint", lambda: self.workload.write_filler() or
                   all(self.checkpoint_instance(name) >= executed for name in REPLICAS), 180)
        self.workload.load_script()
        self.workload.run_round(ROUND // 3)

    def check_loaded(self, *names):
        """They have read their own checkpoints, and have the same state as their peers."""
        self.wait_until_healthy()
        for name, snapshot in zip(names, self.telemetry(*names)):
            loaded = counter(snapshot, "loader", "bytes_from_disk")
            assert loaded > len(KINDS) * LARGE_BYTES_MIN, f"{name} has loaded {loaded} bytes"
        for group in GROUPS:
            eventually(f"{group} agree",
                       lambda: states_agree(self.annulus, self.directory, group))

    def compare(self):
        """The contents are compared first, because further commands could hide a difference."""
        kinds = compare_contents(self.compared_ports)
        assert {kind.decode() for kind in kinds} == {"string", *KINDS}, set(kinds)
        self.workload.check_large_collections()
        self.workload.call_scripts()
        self.workload.run_round(ROUND)


def undisturbed(cluster):
    """The servers agree, also on commands that need both workers of a replica."""
    cluster.bootstrap()
    cluster.said("proxy1", "\nready\n", seconds=120)
    cluster.wait_until_healthy()
    cluster.workload = LastingWorkload(cluster.compared_ports, cluster.seed)
    cluster.workload.create()
    cluster.workload.run_round(ROUND)
    cluster.compare()
    for name, snapshot in zip(REPLICAS, cluster.telemetry(*REPLICAS)):
        assert any(group["stage"] == "stage.worker2" for group in snapshot["groups"]), name
        assert counter(snapshot, "worker", "meetings") > 0, f"the workers of {name} have not met"


def replicas_are_killed(cluster):
    """A replica of each partition dies with commands in flight and clients waiting."""
    cluster.take_checkpoints()
    with cluster.workload.waiting_clients():
        cluster.workload.run_round(ROUND // 3, lambda: cluster.kill("replica1", "replica3"))
    cluster.compare()


def restarted_replicas_answer(cluster):
    """They load their checkpoints and catch up. Their peers are then killed, so they answer."""
    cluster.restart("replica1", "replica3")
    cluster.workload.run_round(ROUND // 3)
    cluster.check_loaded("replica1", "replica3")
    with cluster.workload.waiting_clients():
        cluster.kill("replica2", "replica4")
    cluster.compare()
    cluster.restart("replica2", "replica4")
    cluster.check_loaded("replica2", "replica4")


def all_but_the_proxy_are_killed(cluster):
    """Commands in flight and waiting clients outlast a restart of all acceptors and replicas."""
    cluster.take_checkpoints()
    names = [name for name in cluster.running if name != "proxy1"]
    with cluster.workload.waiting_clients():
        cluster.workload.run_round(ROUND // 6)
        cluster.workload.run_through_outages(lambda: cluster.kill(*names),
                                             lambda: cluster.restart(*names))
        cluster.workload.run_round(ROUND // 6)
    cluster.compare()
    cluster.check_loaded(*REPLICAS)


def everything_is_killed(cluster):
    """The whole cluster is killed and restarted, and has all that it had."""
    cluster.take_checkpoints()
    cluster.restart(*cluster.running)
    cluster.said("proxy1", "\nready\n", seconds=120)
    cluster.compare()
    with cluster.workload.waiting_clients():
        cluster.check_loaded(*REPLICAS)
    compare_contents(cluster.compared_ports)


def main():
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    cpus = sorted(os.sched_getaffinity(0))
    if len(cpus) < 2:
        print("two workers need two CPUs")
        return SKIPPED
    seed = int(sys.argv[2]) if sys.argv[2:] else 1
    with redis_server() as redis:
        cluster = ComparedCluster(os.path.abspath(sys.argv[1]), cpus, redis.port, seed)
        return perform(cluster, undisturbed, replicas_are_killed, restarted_replicas_answer,
                       all_but_the_proxy_are_killed, everything_is_killed)


if __name__ == "__main__":
    sys.exit(main())
