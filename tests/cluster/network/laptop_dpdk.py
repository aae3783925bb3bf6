#!/usr/bin/env python3
"""Types the manual's commands that run three servers over DPDK with loss and overload, and checks
what the manual says of them. Only the program's path, the port and the directory differ.

Every write must be executed, and the loss must not make the cluster collapse. The rate of writes
depends on what else the machine does, so the test limits their cost instead: the bytes that the hub
receives, and the processor time. Servers poll while they wait, so a stall costs processor time too,
unless other programs take the cores meanwhile.

usage: laptop_dpdk.py ANNULUS
"""

import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections import Counter
from pathlib import Path

from harness import ROOT
from harness.config import REPLICAS
from harness.ports import free_port
from harness.process import Process, cpu_seconds, run, workspace
from harness.redis_clients import SKIP, UNSURE, expect, require_clients
from harness.telemetry import counter, replicas_agree, snapshots
from peers import unprivileged

SERVERS = ("server1", "server2", "server3")
# A value goes to the coordinator and is then multicast, and headers and repairs come on top.
TRAFFIC_PER_VALUE_MAX = 3.5
SLOWDOWN_MAX = 3  # of processor time per write, against the same load without loss
# Time spent waiting for a core, against time on one. Five busy processes on two cores have 1.5.
STARVED_WAIT_PER_RUN = 15


def manual_commands(annulus, directory):
    page = (ROOT / "docs/operating/laptop.md").read_text()
    section = page.split("\n## Over DPDK")[1].split("\n## ")[0]
    changes = {"6379": str(free_port()), "build/annulus": annulus,
               "/tmp/annulus-dpdk": str(directory)}
    pattern = "|".join(map(re.escape, changes))
    return [[re.sub(pattern, lambda found: changes[found[0]], word) for word in shlex.split(line)]
            for line in re.findall(r"^ {4}(\S.*)$", section, re.M)]


def value_of(flag, command):
    return command[command.index(flag) + 1]


def check_setup(directory, pids):
    """Three servers use memif at an MTU of 1,500, and no process has hugepages."""
    config = tomllib.loads((directory / "cluster.toml").read_text())
    expect((config["cluster"]["transport"], config["cluster"]["mtu"]), ("dpdk", 1500))
    expect([server["device"].split(",")[0] for server in config["servers"]], ["net_memif0"] * 3)
    expect(set(pids), {"hub", *SERVERS})
    for name, pid in pids.items():
        assert re.search(r"HugetlbPages:\s+0 kB", Path(f"/proc/{pid}/status").read_text()), name


def totals(annulus, directory, pids):
    """Returns the hub's counters summed over its ports, some of the nodes', and processor time."""
    found = Counter(cpu_seconds=cpu_seconds(pids.values()))
    for line in run(annulus, "hub", "--dir", directory / "hub", "--tell", "counters").splitlines():
        _, name, value = line.split()
        found[name] += int(value)
    replicas_agree(annulus, directory)
    nodes = snapshots(annulus, directory, "proxy1", *REPLICAS)
    found["executed"] = min(counter(nodes[name], "worker", "executed") for name in REPLICAS)
    found["repairs"] = sum(counter(node, "link", "repairs") for node in nodes.values())
    found["back_pressure"] = counter(nodes["proxy1"], "proxy", "back_pressure")
    return found


def is_starved(pids):
    """Whether other programs have kept the cluster's threads from the cores nearly all the time."""
    times = [path.read_text().split() for pid in pids.values()
             for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    ran, waited = (sum(int(each[column]) for each in times) for column in (0, 1))
    return waited > STARVED_WAIT_PER_RUN * ran


def measure(load, annulus, directory, pids):
    """Runs the load, in which every write must succeed. Returns what it adds, per write."""
    before = totals(annulus, directory, pids)
    done = subprocess.run(load, capture_output=True, text=True, timeout=200, check=False)
    said = done.stdout + done.stderr
    if UNSURE.search(said) and is_starved(pids):
        print("the machine is too busy for the cluster to answer within the proxy's deadline")
        sys.exit(SKIP)
    assert done.returncode == 0 and "requests per second" in said, said[-1_000:]
    assert "error" not in said.lower(), said[-1_000:]
    print(said.strip().splitlines()[-1], flush=True)
    writes = int(value_of("-n", load))
    added = totals(annulus, directory, pids) - before
    return Counter({name: value / writes for name, value in added.items()})


def check_load(lossless, lossy, loss, value_bytes):
    lost = lossy["fault_lost"] / (lossy["fault_lost"] + lossy["tx_frames"])
    traffic = lossy["rx_bytes"] / value_bytes
    slowdown = lossy["cpu_seconds"] / lossless["cpu_seconds"]
    print(f"{100 * lost:.2f} % of the packets were lost. A write took {traffic:.2f} times its size "
          f"in traffic, and {slowdown:.2f} times the processor time that it takes without loss.")
    assert lossy["executed"] >= 1, "a replica has not executed every write"
    assert 0.8 * loss < lost < 1.2 * loss, "the hub does not drop what it was told to"
    assert lossy["repairs"] > 0, "no packet was repaired"
    assert traffic < TRAFFIC_PER_VALUE_MAX, "too much was sent again"
    assert slowdown < SLOWDOWN_MAX, "the loss makes writes too slow"
    assert lossy["back_pressure"] > 0, "the load was not more than the cluster can take"


def main():
    require_clients()
    annulus = sys.argv[1]
    user = unprivileged(annulus)
    with workspace() as directory:
        if user:
            shutil.chown(directory, user["user"], user["group"])
        start, lose, load = manual_commands(annulus, directory)
        dev = Process(start, **user).wait_until_ready()
        pids = dict(map(str.split, (directory / "pids").read_text().splitlines()))
        check_setup(directory, pids)

        shorter = list(load)
        shorter[load.index("-n") + 1] = str(int(value_of("-n", load)) // 5)
        lossless = measure(shorter, annulus, directory, pids)
        run(*lose, **user)
        lossy = measure(load, annulus, directory, pids)
        check_load(lossless, lossy, float(value_of("--tell", lose).removeprefix("loss ")),
                   int(value_of("-d", load)))
        expect(dev.interrupt(), 0)
    return 0


if __name__ == "__main__":
    sys.exit(main())
