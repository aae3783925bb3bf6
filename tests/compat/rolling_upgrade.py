#!/usr/bin/env python3
"""Upgrades the reference cluster from the last release to this build, one server at a time, rolls
it back, upgrades it again, and raises the feature level. A checked load runs on all three Redis
ports meanwhile. Finally the last release restores a backup from just before the raise.

usage: rolling_upgrade.py ANNULUS udp|memif
"""

import json
import os
import re
import shutil
import sys
import tomllib

from checked_load import CheckedLoad
from harness.dev import Dev
from harness.nodes import Nodes, wait_for_files
from harness.ports import free_port
from harness.process import workspace
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import COMPARISON_SECONDS, counter, snapshots, states_agree
from harness.waiting import eventually
from releases import LAST_RELEASE, levels_of, released_program

SERVERS = (1, 2, 3)
REPLICAS = [f"replica{number}" for number in SERVERS]
LOG_MB = 16
# In each pass, this server stays down until it needs the state of the other release's replicas.
LATE_SERVER = 1
# This one is killed, so that the other release starts on the files of a crash.
KILLED_SERVER = 2


class ReferenceCluster(Nodes):
    """`dev` creates the cluster, and the test then runs the servers itself. `annulus` is the
    program that was installed last: it starts servers, and runs the operator's commands."""

    def __init__(self, annulus, directory, transport):
        super().__init__(annulus, directory)
        with Dev(annulus, "--processes", "--transport", transport, "--durability", "disk",
                 "--replicas", 3, "--secret", "--log-mb", LOG_MB, directory=directory) as dev:
            dev.wait_until_ready()
        self.ports = [dev.port + number - 1 for number in SERVERS]
        self.sentinel_ports = [self.add_sentinel(port) for port in self.ports]
        if transport == "memif":
            self.start_hub()
        self.restart_all()

    def add_sentinel(self, redis_port):
        """Returns the new port. Proxies send beacons to each other only if they have one."""
        port, line = free_port(), f'listen = "127.0.0.1:{redis_port}"\n'
        before, after = self.file.read_text().split(line)
        self.file.write_text(f'{before}{line}sentinel_listen = "127.0.0.1:{port}"\n{after}')
        return port

    def sentinels_see_all_proxies(self):
        def sees_all(sentinel):
            answer = sentinel.cli(stdin="SENTINEL MASTER annulus\nSENTINEL REPLICAS annulus\n")
            listed = sorted(map(int, re.findall(r"^port\n(\d+)$", answer, re.M)))
            return listed == self.ports and "s_down" not in answer
        return all(sees_all(RedisClients(port)) for port in self.sentinel_ports)

    def start_hub(self):
        mtu = tomllib.loads(self.file.read_text())["cluster"]["mtu"]
        self.launch("hub", [self.annulus, "hub", "--dir", self.directory / "hub", "--ports", 3,
                            "--mtu", mtu, "--doze-with", self.directory])
        self.wait_until_ready("hub")

    def restart_all(self):
        self.restart(*(f"server{number}" for number in SERVERS))
        self.wait()

    def wait(self):
        self.run("cluster", "wait", "--config", self.file, "--timeout", 100)

    def level(self):
        return self.report()["members"]["feature_level"]

    def counter(self, node, stage, name):
        snapshot = snapshots(self.annulus, self.directory, node)[node]
        return counter(snapshot, stage, name, required=True)

    def checkpoint_instance(self, replica):
        """Returns 0 if there is no checkpoint, or if it was replaced while it was being read."""
        report = self.run("inspect", "checkpoint", self.directory / replica, "--json", code=None)
        copies = json.JSONDecoder().raw_decode(report)[0].get("checkpoints", [])
        return max((copy.get("instance", 0) for copy in copies), default=0)


def wait_for_checkpoints(cluster, load):
    """Afterwards, every replica's files hold a checkpoint that its present program has written."""
    before = {name: eventually(f"{name}'s checkpoint", lambda: cluster.checkpoint_instance(name))
              for name in REPLICAS}

    def all_are_newer():
        load.wait_for_progress(cluster.ports)
        return all(cluster.checkpoint_instance(name) > before[name] for name in REPLICAS)
    eventually("every replica writes a checkpoint", all_are_newer, 180)


def wait_for_comparison(cluster, replica):
    """The replicas compare the hashes of their states, whichever releases they run."""
    def has_compared():
        return any(cluster.counter(replica, "comparison", name)
                   for name in ("matches", "mismatches"))
    eventually(f"{replica} compares its state", has_compared, COMPARISON_SECONDS)
    expect([cluster.counter(name, "comparison", "mismatches") for name in REPLICAS], [0, 0, 0])


def switch_server(cluster, load, number, program):
    server, replica = f"server{number}", f"replica{number}"
    load.restarting_ports = [cluster.ports[number - 1]]
    if number == KILLED_SERVER:
        cluster.kill(server)
    else:
        expect(cluster.running.pop(server).stop(), 0)
    others = [port for port in cluster.ports if port not in load.restarting_ports]
    load.wait_for_progress(others, 2 * LOG_MB if number == LATE_SERVER else 1)
    cluster.annulus = program
    cluster.start(server)
    cluster.wait()
    load.wait_for_progress(cluster.ports)
    load.restarting_ports = []
    if number == LATE_SERVER:
        assert cluster.counter(replica, "state_receiver", "installed"), "no state was transferred"
    eventually("the Sentinels see all proxies", cluster.sentinels_see_all_proxies)
    wait_for_comparison(cluster, replica)


def switch_all_at_once(cluster, load, program):
    """In a rolling restart, a replica that cannot read the other release's files could fetch a
    peer's state unnoticed. After a crash of all servers, those files are the only source."""
    print(f"restart of all servers with {program}", flush=True)
    load.restarting_ports = cluster.ports
    cluster.annulus = program
    cluster.restart_all()
    load.wait_for_progress(cluster.ports)
    load.restarting_ports = []


def expect_all_writes(cluster, load):
    for port in cluster.ports:
        expect(load.violations(port), {})
    eventually("the replicas agree",
               lambda: states_agree(cluster.annulus, cluster.directory, REPLICAS))


def planted_faults_are_found(load, port):
    """Damages the cluster's data behind the load's back, to show that the check can fail."""
    first, *_, last = sorted(load.positions, key=load.positions.get)
    for fault, token, command in [
        ("missing in hash", first, ("HDEL", "hash", first)),
        ("lost or moved", last, ("LREM", "order", "1", last)),
        ("repeated", first, ("RPUSH", "order", first)),
        ("refused or never sent", "<0.0>", ("RPUSH", "order", "<0.0>")),
    ]:
        RedisClients(port).cli(*command)
        expect((fault, load.violations(port).get(fault)), (fault, [token]))


def expect_restore(cluster, program, backup, positions):
    """`positions` has the writes that were acknowledged before the backup was taken."""
    cluster.kill(*(f"server{number}" for number in SERVERS))
    for name in REPLICAS + [f"acceptor{number}" for number in SERVERS]:
        wait_for_files(cluster.directory, [name])
        shutil.rmtree(cluster.directory / name)
    cluster.annulus = program
    new_id = re.search(r"id = 0x\w+", cluster.run("backup", "verify", backup))[0]
    cluster.file.write_text(re.sub("^id = .*", new_id, cluster.file.read_text(), 1, re.M))
    for number in SERVERS:
        cluster.run("restore", "--config", cluster.file, "--from", backup, "--name",
                    f"server{number}")
    cluster.restart_all()
    expect(cluster.level(), levels_of(program)[-1])
    listed = RedisClients(cluster.ports[0]).cli("LRANGE", "order", "0", "-1")
    order = re.findall(r"<[\d.]+>", listed)
    expect([token for token, at in positions.items() if order[at - 1:at] != [token]], [])


def main():
    require_clients()
    old, new = released_program(LAST_RELEASE), os.path.abspath(sys.argv[1])
    with workspace() as directory:
        cluster = ReferenceCluster(old, directory, sys.argv[2])
        with CheckedLoad(cluster.ports) as load:
            for step, program in (("upgrade", new), ("rollback", old), ("second upgrade", new)):
                wait_for_checkpoints(cluster, load)
                for number in SERVERS:
                    print(f"{step} of server{number}, at write {len(load.positions)}", flush=True)
                    switch_server(cluster, load, number, program)
                expect(cluster.level(), levels_of(old)[-1])
            for program in (old, new):
                wait_for_checkpoints(cluster, load)
                switch_all_at_once(cluster, load, program)
            backup, backed_up = cluster.directory / "backup", dict(load.positions)
            cluster.run("backup", "--config", cluster.file, "--to", backup)
            print(cluster.run("cluster", "upgrade", "--config", cluster.file), end="", flush=True)
            wait_for_checkpoints(cluster, load)
        expect_all_writes(cluster, load)
        cluster.restart_all()
        expect(cluster.level(), levels_of(new)[-1])
        expect_all_writes(cluster, load)
        planted_faults_are_found(load, cluster.ports[0])
        expect_restore(cluster, old, backup, backed_up)
        print(f"all {len(load.positions)} acknowledged writes were stored exactly once; "
              f"{len(load.uncertain)} more had an unknown outcome")


if __name__ == "__main__":
    main()
