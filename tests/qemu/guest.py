"""A fresh Debian 12 in QEMU, with an IOMMU and four network cards on one bridge.

The guest runs under software emulation, so the test needs no support for virtualization. Its clock
counts executed instructions: a busy host makes the guest slow, but makes none of its timers expire.
"""

import base64
import json
import shutil
import socket
import subprocess

from harness.fresh_machine import MEMORY, leave_network

TOOLS = ("mke2fs", "qemu-system-x86_64")
# Card k (from 1) is at PCI address 0000:0k:00.0, alone in its IOMMU group.
CARDS = {"e1000e": "e1000e",
         "virtio": "virtio-net-pci,disable-legacy=on,iommu_platform=on,mq=on,rss=on,vectors=10",
         "vmxnet3": "vmxnet3",
         # AF_XDP needs a card with one queue whose driver supports XDP.
         "spare": "virtio-net-pci,disable-legacy=on,iommu_platform=on"}
# Of these cards, QEMU lets only virtio have several queues with receive-side scaling.
QUEUES = {"e1000e": 1, "virtio": 4, "vmxnet3": 1, "spare": 1}
# The guest's address on a further card, which stays with the kernel and leads to this program only.
CLIENT_ADDRESS = "10.0.2.15"
# The cloud kernel has NVMe and ext4 built in, so it needs no initial RAM disk.
KERNEL = "linux-image-cloud-amd64"
KERNEL_ARGUMENTS = ("root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 intel_iommu=on "
                    "no_timer_check tsc=reliable mitigations=off cryptomgr.notests net.ifnames=0")
# Runs each line from the second serial port, and answers with its exit status and its output.
AGENT = """#!/bin/bash
exec <>/dev/ttyS1 >&0
stty raw -echo clocal
echo up
while read -r command; do
  output=$(bash -ec "$(base64 -d <<<"$command")" 2>&1 </dev/null)
  echo "$? $(base64 -w 0 <<<"$output")"
done
"""
AGENT_UNIT = """[Unit]
After=dpdk.service
[Service]
Environment=HOME=/root
WorkingDirectory=/root
ExecStart=/usr/local/bin/agent
[Install]
WantedBy=multi-user.target
"""
# Nobody logs in, and whatever runs takes long under emulation.
MASKED = ("getty.target serial-getty@.service systemd-logind.service ldconfig.service "
          "apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer")


def install_kernel(machine):
    """Unpacks the package only, because installing it would build a RAM disk."""
    machine.run(f"""apt-get install iproute2 kmod
        apt-get download $(apt-cache depends {KERNEL} | awk '/Depends:/ {{print $2; exit}}')
        dpkg-deb --extract linux-image-*.deb kernel
        mv kernel/lib/modules /usr/lib/
        depmod $(ls /usr/lib/modules)
        printf '%s\\n' virtio_pci virtio_net vmxnet3 >/etc/modules-load.d/cards.conf""")
    shutil.move(next(machine.home.glob("kernel/boot/vmlinuz-*")), MEMORY / "vmlinuz")


def make_disk(machine):
    (machine.root / "usr/local/bin/agent").write_text(AGENT)
    (machine.root / "etc/systemd/system/agent.service").write_text(AGENT_UNIT)
    machine.run(f"""chmod +x /usr/local/bin/agent
        systemctl enable agent.service
        systemctl mask {MASKED}
        head -c 16 /dev/urandom | od -An -tx1 | tr -d ' ' >/etc/machine-id
        rm -rf kernel linux-image-*.deb /var/lib/apt/lists/* /var/cache/apt/*""")
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", machine.root, MEMORY / "disk", "8G"],
                   check=True, stdout=subprocess.DEVNULL)
    shutil.rmtree(machine.root)


def make_bridge():
    """Joins a tap device for each card, in the test's own network."""
    commands = ["link add cables type bridge mcast_snooping 0", "link set cables up"]
    for name, queues in QUEUES.items():
        commands += [f"tuntap add {name} mode tap" + (" multi_queue" if queues > 1 else ""),
                     f"link set {name} master cables up"]
    for words in commands:
        subprocess.run(["ip", *words.split()], check=True)


def hardware(forwarded_ports):
    """QEMU's arguments for the devices."""
    arguments = ["-device", "intel-iommu,intremap=on,aw-bits=48",
                 "-drive", f"file={MEMORY}/disk,format=raw,if=none,id=disk",
                 "-device", "nvme,drive=disk,serial=1,addr=10.0"]
    for k, (name, model) in enumerate(CARDS.items(), 1):
        # Without vnet_hdr, a frame leaves its card with complete checksums, as it does on a cable.
        arguments += [
            "-device", f"pcie-root-port,id=slot{k},chassis={k},addr={k}.0",
            "-netdev", f"tap,id=cable{k},ifname={name},queues={QUEUES[name]},script=no,"
                       "downscript=no,vhost=off,vnet_hdr=off",
            "-device", f"{model},id={name},bus=slot{k},netdev=cable{k},romfile=,"
                       f"mac=52:54:00:00:00:0{k}"]
    forwards = "".join(f",hostfwd=tcp:127.0.0.1:{port}-{CLIENT_ADDRESS}:{port}"
                       for port in forwarded_ports)
    return [*arguments, "-netdev", f"user,id=clients,restrict=on{forwards}",
            "-device", "virtio-net-pci,netdev=clients,romfile=,addr=11.0"]


class Guest:
    """Boots a FreshMachine. QEMU ends with the test's process namespace."""

    def __init__(self, machine, forwarded_ports):
        self.unplugged = None
        install_kernel(machine)
        make_disk(machine)
        leave_network()
        make_bridge()
        agent, agent_end = socket.socketpair()
        monitor, monitor_end = socket.socketpair()
        with agent_end, monitor_end:
            self.qemu = subprocess.Popen(
                ["qemu-system-x86_64", "-nodefaults", "-display", "none", "-no-reboot",
                 "-accel", "tcg", "-icount", "shift=2,sleep=on", "-cpu", "max,la57=off", "-m", "6G",
                 "-machine", "q35,kernel-irqchip=split", *hardware(forwarded_ports),
                 "-kernel", MEMORY / "vmlinuz", "-append", KERNEL_ARGUMENTS,
                 "-serial", f"file:{MEMORY}/console",
                 "-chardev", f"socket,id=agent,fd={agent_end.fileno()}", "-serial", "chardev:agent",
                 "-chardev", f"socket,id=monitor,fd={monitor_end.fileno()}",
                 "-mon", "monitor,mode=control"],
                pass_fds=[agent_end.fileno(), monitor_end.fileno()], stdin=subprocess.DEVNULL)
        agent.settimeout(900)
        monitor.settimeout(60)
        self.agent, self.monitor = agent.makefile("rw"), monitor.makefile("rw")
        self.ask_monitor("qmp_capabilities")
        self.read_agent()
        self.run(f"""card=$(ls /sys/bus/pci/devices/0000:00:11.0/virtio*/net)
            ip address add {CLIENT_ADDRESS}/24 dev $card
            ip link set $card up""")

    def ask_monitor(self, command, **arguments):
        print(json.dumps({"execute": command, "arguments": arguments}), file=self.monitor,
              flush=True)
        for line in self.monitor:  # its greeting and its events come in between
            answer = json.loads(line)
            assert "error" not in answer, answer
            if "return" in answer:
                return
        raise AssertionError("QEMU has ended")

    def read_agent(self):
        try:
            line = self.agent.readline()
        except TimeoutError:
            line = ""
        assert line, f"the guest does not answer; its console:\n{(MEMORY / 'console').read_text()}"
        return line

    def attempt(self, command):
        """Runs a shell command as root. Returns its exit status and its output."""
        print(base64.b64encode(command.encode()).decode(), file=self.agent, flush=True)
        status, output = self.read_agent().split()
        return int(status), base64.b64decode(output).decode(errors="replace").rstrip("\n")

    def run(self, command):
        """Runs a shell command that must succeed. Returns its output."""
        status, output = self.attempt(command)
        assert status == 0, f"{command}\nends with {status}:\n{output}"
        return output

    def set_link(self, card, up):
        """Plugs in or pulls the cable of one of CARDS."""
        self.unplugged = None if up else card
        self.ask_monitor("set_link", name=card, up=up)

    def resume_receiving(self):
        """QEMU stops reading a queue of the tap when the virtio queue that RSS chose for a frame is
        full, and does not notice when that has room again. Setting the link's state resumes it."""
        if self.unplugged != "virtio":
            self.ask_monitor("set_link", name="virtio", up=True)
