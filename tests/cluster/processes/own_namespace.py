#!/usr/bin/env python3
"""Under `unshare -n`, /sys still shows the interfaces of the outer network namespace. `annulus dev`
and `annulus doctor` go by those of their own.

usage: own_namespace.py ANNULUS
"""

import json
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from harness.dev import Dev
from harness.waiting import eventually

UNSHARE = ["unshare", "--map-root-user", "--net"]
MTU = 2_000
PORT_CONFIG = """
[cluster]
id = 1
transport = "dpdk"
mode = "client-server"
[[replicas]]
id = 1
address = "10.9.0.1:4000"
device = "net_af_packet0,iface=inner0"
"""


def ip(command):
    subprocess.run(["ip", *command.split()], check=True, timeout=60)


def dev_uses_its_own_loopback(annulus, directory):
    ip(f"link set lo mtu {MTU} up")
    Dev(annulus, "--processes", directory=directory).wait_until_ready().stop()
    config = tomllib.loads((directory / "cluster.toml").read_text())
    assert config["cluster"]["mtu"] == MTU, config


def doctor_sees_its_own_link(annulus, directory):
    def device_state():
        told = subprocess.run([annulus, "doctor", "--json", "--config", directory / "port.toml"],
                              capture_output=True, text=True, timeout=60, check=False)
        return [each["state"] for each in json.loads(told.stdout) if "device" in each["subject"]]

    (directory / "port.toml").write_text(PORT_CONFIG)
    ip("link add inner0 type veth peer name inner1")
    ip("link set inner0 up")
    eventually("no link", lambda: device_state() == ["inner0 has no link"], seconds=10)
    ip("link set inner1 up")
    eventually("a link", lambda: device_state() == ["inner0 is up"], seconds=10)


def main():
    if sys.argv[2:] != ["inside"]:
        if subprocess.run([*UNSHARE, "ip", "link"], capture_output=True, check=False).returncode:
            print("this user cannot make a network namespace")
            return 77
        return subprocess.call([*UNSHARE, sys.executable, __file__, sys.argv[1], "inside"])
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        dev_uses_its_own_loopback(sys.argv[1], Path(directory))
        doctor_sees_its_own_link(sys.argv[1], Path(directory))
    return 0


if __name__ == "__main__":
    sys.exit(main())
