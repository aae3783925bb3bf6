#!/usr/bin/env python3
"""A server with pinned stages, a disk and an AF_PACKET port. Its other threads keep off the stages'
CPU, as `annulus doctor` confirms. It reports the link of its interface, and exits when that
interface is deleted.

usage: pinned_server.py ANNULUS
"""

import json
import os
import subprocess
import sys
from pathlib import Path

from harness.process import Process, run, workspace

UNSHARE = ["unshare", "--map-root-user", "--net"]
CONFIG = """
[cluster]
id = 1
transport = "dpdk"
durability = "disk"
dissemination = "fanout"
[process]
runtime = "{directory}"
idle = "sleep"
trusted_network = true
[cores]
acceptor = "{cpu}"
learner = "{cpu}"
worker = "{cpu}"
proxy = "{cpu}"
[[servers]]
name = "server1"
host = "192.0.2.1"
client_host = "127.0.0.1"
device = "net_af_packet0,iface=inner0"
directory = "{directory}/data"
log_mb = 32
"""


def ip(command):
    run("ip", *command.split())


def threads_keep_apart(annulus, arguments, server, cpu):
    def findings():
        told = subprocess.run([annulus, "doctor", "--json", *arguments], capture_output=True,
                              text=True, timeout=60, check=False)
        return {each["subject"].removeprefix("server1: "): each for each in json.loads(told.stdout)}

    for task in Path(f"/proc/{server.pid}/task").iterdir():
        try:
            name, mask = (task / "comm").read_text(), os.sched_getaffinity(int(task.name))
        except (FileNotFoundError, ProcessLookupError):
            continue
        assert mask == {cpu} if "/cpu" in name else cpu not in mask, (name, mask)
    found = findings()
    assert found["stages"]["state"].startswith(f"CPU {cpu}: "), found
    assert found["other threads"]["health"] == "good", found
    os.sched_setaffinity(server.pid, {cpu})
    assert findings()["other threads"]["health"] == "weak"


def interface_is_watched(server):
    ip("link set inner1 down")
    server.said("the link is down; check 'ip link show inner0'")
    ip("link set inner1 up")
    server.said("the link is up")
    ip("link delete inner0")
    assert server.wait(60) == 1
    assert "its interface inner0 has been deleted" in server.output()


def main():
    annulus, cpus = sys.argv[1], sorted(os.sched_getaffinity(0))
    if sys.argv[2:] != ["inside"]:
        refused = subprocess.run([*UNSHARE, "ip", "link"], capture_output=True, check=False)
        if refused.returncode or len(cpus) < 2:
            print("this needs two CPUs, and a user who can make a network namespace")
            return 77
        return subprocess.call([*UNSHARE, sys.executable, __file__, annulus, "inside"])
    ip("link set lo up")
    ip("link add inner0 up type veth peer name inner1")
    ip("link set inner1 up")
    with workspace() as directory:
        file = directory / "cluster.toml"
        file.write_text(CONFIG.format(directory=directory, cpu=cpus[-1]))
        arguments = ["--config", file, "--name", "server1"]
        with Process([annulus, "node", "--bootstrap", *arguments]) as server:
            server.wait_until_ready()
            threads_keep_apart(annulus, arguments, server, cpus[-1])
            interface_is_watched(server)
    return 0


if __name__ == "__main__":
    sys.exit(main())
