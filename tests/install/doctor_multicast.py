#!/usr/bin/env python3
"""`annulus doctor` finds a switch that drops the cluster's multicast, in either direction. Three
servers run in the network namespaces 1 to 3 of tests/cluster/netns.sh. Over UDP the doctor runs
on a server; over DPDK it runs in namespace 4, whose kernel has an address on the same subnet.

usage: doctor_multicast.py ANNULUS udp|dpdk
"""

import json
import subprocess
import sys

from harness.config import Config
from harness.namespaces import DEVICES, in_namespace
from harness.nodes import Nodes
from harness.process import Process, run, workspace
from harness.waiting import eventually


def configuration(transport, directory):
    """One acceptor, so that the coordinator is known to be on server1 whatever is dropped."""
    config = Config(directory, named=False, process={"idle": "sleep"}, transport=transport,
                    dissemination=None, group="239.10.0.31:4100")
    for k, node in enumerate(("acceptor1", "replica1", "replica2"), 1):
        config.add_node(node, f"10.77.0.{k}", 4000)
        config.add_server(f"server{k}", [node],
                          DEVICES["af_packet", 1500] if transport == "dpdk" else None)
    return config.text()


class Servers(Nodes):
    def on(self, name):
        return in_namespace(name.removeprefix("server"))


def pass_multicast(to_host, passes):
    subprocess.run([*in_namespace("bridge"), "bridge", "link", "set", "dev", f"port{to_host}",
                    "mcast_flood", "on" if passes else "off"], check=True)


class Doctor:
    def __init__(self, annulus, path):
        self.annulus, self.path = annulus, path

    def says(self, host, health, words):
        """Nodes that wait long for a CPU miss the doctor's question, so it may be asked again."""
        def look():
            done = subprocess.run(
                [*in_namespace(host), self.annulus, "doctor", "--json", "--config", self.path,
                 "--name", f"server{min(host, 3)}"], capture_output=True, text=True, timeout=60)
            found, = (each for each in json.loads(done.stdout) if "multicast" in each["subject"])
            print(f"host {host}: {found['health']}: {found['state']}", flush=True)
            assert found["health"] != "bad" or done.returncode == 1, done
            return found["health"] == health and words in found["state"]
        eventually(f"host {host}: {health}, {words}", look, 30)


def over_udp(doctor):
    doctor.says(1, "good", "reaches replica1, replica2")
    doctor.says(3, "good", "heard from 10.77.0.1, reaches acceptor1, replica1")
    pass_multicast(3, False)
    doctor.says(1, "bad", "reaches replica1, does not reach replica2")
    doctor.says(3, "bad", "does not hear the coordinator acceptor1")
    pass_multicast(3, True)
    doctor.says(1, "good", "reaches replica1, replica2")


def over_dpdk(doctor):
    doctor.says(4, "good", "reaches acceptor1, replica1, replica2")
    pass_multicast(3, False)
    doctor.says(4, "bad", "does not reach replica2")
    doctor.says(3, "weak", "not tested")


def without_group(annulus, folder):
    """The doctors of a cluster from `init` find out whether multicast would work."""
    def expect_all(words, *options):
        doctors = [Process([*in_namespace(k), annulus, "doctor", "--config",
                            folder / "cluster.toml", *options]) for k in (1, 2, 3)]
        for doctor in doctors:
            doctor.wait(90)
            assert words in doctor.output(), doctor.output()
    run(annulus, "init", "10.77.0.1", "10.77.0.2", "10.77.0.3", "--dir", folder, "--data-dir", ".")
    expect_all("once instead of to 2 machines. To try it")
    expect_all("it works between all servers", "--try-multicast", 60)
    pass_multicast(3, False)
    expect_all("it does not work with server", "--try-multicast", 2)


def main():
    annulus, transport = sys.argv[1:3]
    with workspace() as directory:
        servers = Servers(annulus, directory)
        servers.file.write_text(configuration(transport, directory))
        doctor = Doctor(servers.annulus, servers.file)
        doctor.says(1 if transport == "udp" else 4, "weak", "no other host heard")
        servers.start("server1", "--bootstrap")
        servers.restart("server2", "server3")
        (over_udp if transport == "udp" else over_dpdk)(doctor)
        servers.kill(*servers.running)
        if transport == "udp":
            without_group(servers.annulus, directory / "new")
    return 0


if __name__ == "__main__":
    sys.exit(main())
