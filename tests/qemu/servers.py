#!/usr/bin/env python3
"""Three servers on DPDK's drivers for e1000e, virtio and vmxnet3, in one QEMU guest. They are
installed from the Debian package, set up by `init` and started by systemd, by the commands of
docs/operating/dpdk.md. While clients write through all three, each server is killed, and each
loses its link; then they move to uio, AF_PACKET and AF_XDP. No acknowledged write may be lost.

usage: servers.py BUILD_DIRECTORY | PACKAGE.deb
"""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from guest import CARDS, CLIENT_ADDRESS, QUEUES, TOOLS, Guest
from harness import ROOT
from harness.fresh_machine import FreshMachine, isolate, skip
from harness.page import Page
from harness.waiting import eventually
from writers import Writer, redis_cli

CONFIG = "/etc/annulus/cluster.toml"
SERVERS = (1, 2, 3)
PORTS = {k: 6378 + k for k in SERVERS}
PATIENCE_SECONDS = 600  # of the host, on which a second of a busy guest takes five or more
BEGUN = time.monotonic()


def say(text):
    print(f"{time.monotonic() - BEGUN:5.0f} s  {text}", flush=True)


def pci_address(k):
    return f"0000:0{k}:00.0"


def install(built, page):
    """Installs before the guest boots, because apt would take minutes under emulation."""
    machine = FreshMachine()
    machine.install()
    packages = machine.home / "build/packages"
    packages.mkdir(parents=True)
    if built.is_file():
        shutil.copy(built, packages / "annulus_given.deb")
    else:
        subprocess.run([ROOT / "tools/package", built, packages], check=True,
                       stdout=subprocess.DEVNULL)
    # As on any Debian, apt installs what packages recommend.
    machine.run("echo 'APT::Install-Recommends \"true\";' >/etc/apt/apt.conf.d/99recommends")
    for command in Page(ROOT, "docs/operating/install.md").commands("Debian packages"):
        if "/annulus_" in command:
            machine.run(command, PATIENCE_SECONDS)
    for command in page.commands("Network cards"):
        machine.run(command, PATIENCE_SECONDS)
    return machine


class Servers:
    def __init__(self, guest):
        self.guest, self.writers = guest, []

    def type(self, commands):
        """Types a command that names a server or its port for each of them, and others once."""
        for command in commands:
            for typed in dict.fromkeys(command.replace("server1", f"server{k}")
                                       .replace(pci_address(1), pci_address(k)) for k in SERVERS):
                self.guest.run(typed)

    def initialize(self, command):
        """The servers share a machine here, and its one CPU. `init` gives them PORTS."""
        devices = " --device ".join(map(pci_address, SERVERS))
        command = command.replace("db1,db2,db3", ",".join([CLIENT_ADDRESS] * 3))
        self.guest.run(rf"""{command.replace(pci_address(1), devices)} --log-mb 16
            sed -i '/^\[server_defaults]/a rx_queues = 3\nwait_while_unready = true' {CONFIG}
            sed -i '/^\[process]/a idle = "sleep"' {CONFIG}""")
        os.environ["REDISCLI_AUTH"] = self.guest.run("cat /etc/annulus/redis-password").strip()

    def bad_findings(self, name):
        status, told = self.guest.attempt(f"annulus doctor --json --config {CONFIG} --name {name}")
        bad = [finding for finding in json.loads(told) if finding["health"] == "bad"]
        assert status == (1 if bad else 0), told
        return bad

    def expect_bad(self, name, words):
        bad = self.bad_findings(name)
        assert len(bad) == 1 and words in bad[0]["state"] + bad[0]["reason"], bad
        return bad[0]

    def journal(self, k):
        return self.guest.run(f"journalctl --output cat --unit annulus-dpdk@server{k}")

    def unit(self, k, key):
        return self.guest.run(f"systemctl show --value --property {key} annulus-dpdk@server{k}")

    def wait_until_healthy(self):
        def healthy():
            self.guest.resume_receiving()
            time.sleep(2)  # Asking takes the guest's only CPU from the servers.
            return self.guest.attempt(f"annulus cluster status --check --config {CONFIG}")[0] == 0
        eventually("the cluster is healthy", healthy, PATIENCE_SECONDS)

    def wait_for_writes(self, servers):
        """Until each of these servers has acknowledged five more."""
        wanted = {k: len(self.writers[k - 1].acknowledged) + 5 for k in servers}

        def acknowledged():
            time.sleep(0.2)
            self.guest.resume_receiving()
            return all(len(self.writers[k - 1].acknowledged) >= n for k, n in wanted.items())
        eventually(f"servers {servers} acknowledge writes", acknowledged, PATIENCE_SECONDS)

    def expect_recovery(self, k):
        self.wait_for_writes(SERVERS)
        self.wait_until_healthy()
        for writer in self.writers:
            writer.check(PORTS[k])

    def bind(self, k, driver, iommu_domain=None):
        """Does what dpdk-devbind.py does, which takes long under emulation."""
        domain = f"echo {iommu_domain} >iommu_group/type" if iommu_domain else ""
        self.guest.run(f"""cd /sys/bus/pci/devices/{pci_address(k)}
            echo {pci_address(k)} >driver/unbind
            {domain}
            echo {driver} >driver_override
            echo {pci_address(k)} >/sys/bus/pci/drivers_probe""")


def start_as_documented(servers, page):
    servers.initialize(*page.commands("The configuration"))
    servers.type(page.commands("Ports"))
    # The doctor's figure is enough for a server to start with.
    fix = servers.expect_bad("server1", "0 MiB are free")["fix"]
    say(f"the doctor asks for hugepages: {fix}")
    servers.guest.run(fix.split(",")[0])
    servers.guest.run("systemctl start annulus-dpdk@server1; systemctl stop annulus-dpdk@server1")
    servers.type(page.commands("Hugepages"))
    servers.type(page.commands("Is it ready?"))

    # The unit for the kernel's network cannot open a port, and must live to say so.
    servers.guest.attempt("systemctl start annulus@server2")
    told = servers.guest.run("systemctl stop annulus@server2; journalctl --unit annulus@server2")
    assert "error: " in told and "status=1/FAILURE" in told and "SYS" not in told, told

    say("the machine is prepared")
    servers.type(page.commands("Starting"))
    servers.wait_until_healthy()
    say("the cluster is healthy")
    servers.type(page.commands("Watching"))
    assert not servers.bad_findings("server1")
    servers.guest.run(f"sed s/{pci_address(2)}/{pci_address(1)}/ {CONFIG} >/root/clash.toml")
    told = servers.guest.attempt("annulus doctor --config /root/clash.toml --name server2")
    assert told[0] == 1 and "is busy" in told[1], told


def serve_long_value(through, read_through):
    """It takes many packets."""
    value = os.urandom(100_000)
    assert redis_cli(PORTS[through], "-x", "SET", "long", data=value) == b"OK"
    assert redis_cli(PORTS[read_through], "GET", "long") == value


def expect_queues(servers):
    """The virtio card steers the frames of each of its server's nodes to a queue of its own."""
    snapshots = json.loads(servers.guest.run("annulus top --json"))
    for k, card in zip(SERVERS, CARDS):
        def of_port(kind, stage):
            return [each for snapshot in snapshots for each in snapshot[kind]
                    if each["stage"] == stage and each["node"].split(".")[0] == f"acceptor{k}"]
        frames = [gauge["value"] for gauge in of_port("gauges", "receive_queue")
                  if gauge["name"] == "frames"]
        handed = sum(each["values"]["rx_handed_over"] for each in of_port("groups", "shared_port"))
        say(f"{card}: its queues gave {frames} frames, and {handed} were handed to another node")
        assert len(frames) == min(QUEUES[card], 3) and min(frames) > 0, frames


def kill(servers, k):
    restarts = int(servers.unit(k, "NRestarts"))
    servers.guest.run(f"kill -9 {servers.unit(k, 'MainPID')}")
    eventually("systemd starts the server again",
               lambda: time.sleep(2) or int(servers.unit(k, "NRestarts")) > restarts,
               PATIENCE_SECONDS)
    servers.expect_recovery(k)


def pull_cable(servers, k, card):
    process, said = servers.unit(k, "MainPID"), len(servers.journal(k))
    servers.guest.set_link(card, False)
    eventually("the server reports that its link is down",
               lambda: time.sleep(2) or "the link is down" in servers.journal(k)[said:],
               PATIENCE_SECONDS)
    acknowledged = len(servers.writers[k - 1].acknowledged)
    servers.wait_for_writes([other for other in SERVERS if other != k])
    assert len(servers.writers[k - 1].acknowledged) == acknowledged, "a lone server acknowledges"
    servers.guest.set_link(card, True)
    servers.expect_recovery(k)
    assert "the link is up" in servers.journal(k)[said:]
    assert servers.unit(k, "MainPID") == process, "the server has not survived"


def move_to_uio(servers, k):
    servers.guest.run("modprobe uio_pci_generic")
    servers.bind(k, "uio_pci_generic")
    servers.expect_bad(f"server{k}", "IOMMU translates")
    servers.bind(k, "uio_pci_generic", "identity")  # what iommu=pt does for all devices
    assert not servers.bad_findings(f"server{k}")


def use_kernel_interface(servers, k, card, device):
    """Has server k use the kernel's interface of the card with that number."""
    servers.guest.run(f"""card=$(ls $(find /sys/bus/pci/devices/{pci_address(card)}/ -name net))
        ip link set $card address 52:54:00:00:00:0{k} up
        sed -i s/{pci_address(k)}/{device},iface=$card/ {CONFIG}""")


def move_to_af_packet(servers, k):
    servers.bind(k, "virtio-pci")
    use_kernel_interface(servers, k, k, "net_af_packet0")


def move_to_af_xdp(servers, k):
    use_kernel_interface(servers, k, list(CARDS).index("spare") + 1, "net_af_xdp0")


def expect_af_xdp_warning(servers):
    """The kernel's virtio driver turns a second queue on when XDP is attached."""
    warning = "af_xdp loses the frames"
    assert warning not in servers.journal(3)
    servers.guest.run(f"""systemctl stop annulus-dpdk@server3 annulus-dpdk@server2
        sed -i s/net_af_packet0/net_af_xdp0/ {CONFIG}
        systemctl start --no-block annulus-dpdk@server2""")
    eventually("the server warns of its interface's queues",
               lambda: time.sleep(2) or warning in servers.journal(2), PATIENCE_SECONDS)
    say("AF_XDP warns of a card with several queues")


def run(servers, page):
    start_as_documented(servers, page)
    for k in SERVERS:
        serve_long_value(k, k % 3 + 1)
    say("three servers serve redis-cli")
    servers.writers = [Writer(port) for port in PORTS.values()]
    servers.wait_for_writes(SERVERS)
    expect_queues(servers)
    for k, card in zip(SERVERS, CARDS):
        kill(servers, k)
        say(f"server{k} on {card} is back after kill -9")
    for k, card in zip(SERVERS, CARDS):
        pull_cable(servers, k, card)
        say(f"server{k} on {card} is back after its link was down")
    moves = {"uio": move_to_uio, "AF_PACKET": move_to_af_packet, "AF_XDP": move_to_af_xdp}
    for k, (name, move) in zip(SERVERS, moves.items()):
        servers.guest.run(f"systemctl stop annulus-dpdk@server{k}")
        move(servers, k)
        servers.guest.run(f"systemctl start annulus-dpdk@server{k}")
        servers.expect_recovery(k)
        say(f"server{k} runs on {name}")
    for writer in servers.writers:
        writer.stop()
        for port in PORTS.values():
            writer.check(port)
        say(f"{writer.key}: {len(writer.acknowledged)} of {writer.sent} acknowledged, none lost")
    expect_af_xdp_warning(servers)


def main():
    missing = [tool for tool in (*TOOLS, "redis-cli") if shutil.which(tool) is None]
    if missing:
        skip(f"this machine has no {', '.join(missing)}")
    isolate()
    page = Page(ROOT, "docs/operating/dpdk.md")
    guest = Guest(install(Path(sys.argv[1]).resolve(), page), PORTS.values())
    say("the guest has booted")
    try:
        run(Servers(guest), page)
    except BaseException:
        print(guest.attempt("journalctl --output short-monotonic --lines 300 --unit 'annulus*'\n"
                            f"annulus cluster status --config {CONFIG}")[1])
        raise
    return 0


if __name__ == "__main__":
    sys.exit(main())
