#!/usr/bin/env python3
"""`doctor --try-mtu` on three machines whose interfaces take jumbo frames, on a network that
may not.

usage: netns.sh [--kernel 4] 3 9000 mtu_trial.py ANNULUS udp|dpdk     (the option is for dpdk)
"""

import json
import re
import sys

from harness.namespaces import DEVICES, in_namespace, ip
from harness.process import Process, run, workspace

VLAN_TAG_BYTES = 4  # A veth lets a frame exceed its MTU by this much.


def try_mtu(annulus, file, servers=(1, 2, 3), seconds=60):
    """Returns the MTU finding of each server."""
    doctors = [Process([*in_namespace(k), annulus, "doctor", "--config", file, "--name",
                        f"server{k}", "--json", "--try-mtu", seconds]) for k in servers]
    findings = []
    for doctor in doctors:
        doctor.wait(seconds + 60)
        report = json.loads(re.search(r"(?ms)^\[$.*^\]$", doctor.output())[0])
        findings += [each for each in report if each["subject"].endswith(": MTU")]
    assert len(findings) == len(servers), findings
    return findings


def expect_mtu(findings, mtu, health):
    for finding in findings:
        passes = re.search(r"(\d+) passes between all servers", finding["state"])
        assert passes and mtu <= int(passes[1]) <= mtu + VLAN_TAG_BYTES, finding
        assert finding["health"] == health, finding
        assert health == "good" or f"set mtu = {passes[1]} in" in finding["fix"], finding


def put_behind_narrow_link(port, mtu):
    """The link is between two switches, because a veth would tell its sender of each drop."""
    ip("bridge", "link", "add", "bridge2", "up", "type", "bridge")
    ip("bridge", "link", "add", "near", "mtu", mtu, "type", "veth", "peer", "name", "far", "mtu",
       mtu)
    for link, bridge in ("near", "bridge0"), ("far", "bridge2"), (port, "bridge2"):
        ip("bridge", "link", "set", link, "master", bridge, "up")


def main():
    annulus, transport = sys.argv[1:]
    device = ["--device", DEVICES["af_packet", 9000]] if transport == "dpdk" else []
    with workspace() as folder:
        file = folder / "cluster.toml"
        run(annulus, "init", "10.77.0.1", "10.77.0.2", "10.77.0.3", "--dir", folder, "--data-dir",
            ".", "--log-mb", 32, *device)
        expect_mtu(try_mtu(annulus, file), 9000, "weak")
        text = re.sub(r"(?m)^mtu = .*\n", "", file.read_text())
        file.write_text(text.replace("[cluster]\n", "[cluster]\nmtu = 9000\n"))
        expect_mtu(try_mtu(annulus, file), 9000, "good")
        put_behind_narrow_link("port3", 4321)
        expect_mtu(try_mtu(annulus, file), 4321, "bad")
        for finding in try_mtu(annulus, file, servers=(1, 2), seconds=3):
            assert finding["health"] == "weak" and "did not finish" in finding["state"], finding


if __name__ == "__main__":
    main()
