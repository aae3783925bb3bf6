#!/usr/bin/env python3
"""Runs the package's units under a real systemd, with data in every place, with addresses and disks
that come late, and with the data of release 0.5. Both units use UDP here; tests/qemu/ has DPDK.

usage: units.py ANNULUS [CASE...]
"""

import sys
from pathlib import Path

from harness.fresh_machine import isolate
from harness.own_systemd import OwnSystemd
from harness.process import workspace
from harness.redis_clients import expect, require_clients
from harness.waiting import eventually

UNITS = ("annulus@server1", "annulus-dpdk@server1")
STATE = "/var/lib/annulus"
PRIVATE = "/var/lib/private/annulus"
POSTINST = "/usr/libexec/annulus/postinst configure"
RELEASED_UNIT = Path(__file__).with_name("released.service").read_text()


class Machine(OwnSystemd):
    host = "127.0.0.1"
    writes = 0

    def initialize(self, options=""):
        self.writes = 0
        self.run(f"""rm -rf /etc/annulus
            umask 077
            annulus init {self.host} --dir /etc/annulus --log-mb 16 --memory-mb 64 {options}
            sed -i 's/^.process.$/&\\nidle = "sleep"/' /etc/annulus/cluster.toml""")

    def mount_disk(self, at, disk="/var/disk"):
        """Only root may enter the disk's top directory."""
        self.run(f"mkdir -p {at}; mkdir -p -m 700 {disk}; mount --bind {disk} {at}")

    def install_released_unit(self):
        (self.var / "released.service").write_text(RELEASED_UNIT)
        self.run("""getent group annulus-secrets || groupadd --system annulus-secrets
            mv /etc/units/annulus@.service /var/present.service
            cp /var/released.service /etc/units/annulus@.service
            systemctl daemon-reload""")

    def install_present_unit(self):
        self.run(f"mv /var/present.service /etc/units/annulus@.service; {POSTINST}")

    def expect_all_writes(self):
        """Counts up in the store, which shows that the data of all earlier calls is there."""
        client = f"REDISCLI_AUTH=$(cat /etc/annulus/redis-password) redis-cli -e -h {self.host}"
        eventually("the server serves", lambda: self.succeeds(f"{client} DBSIZE"))
        self.writes += 1
        expect(self.run(f"{client} INCR writes"), f"{self.writes}\n")

    def serve_with(self, *units):
        for unit in units:
            self.run(f"systemctl start {unit}")
            self.expect_all_writes()
            self.run(f"systemctl stop {unit}")

    def expect_refusal(self, text):
        self.run("systemctl start annulus@server1", code=1)
        self.said(text)
        self.run("systemctl stop annulus@server1")


def disk_at_the_default_place(machine):
    machine.run(POSTINST)
    machine.mount_disk(STATE)
    machine.initialize()
    machine.serve_with(*UNITS, UNITS[0])
    assert (machine.var / "disk/acceptor1/acceptor.log").exists()
    machine.run("systemctl start annulus@server1; annulus cluster wait; annulus config check")
    pid = machine.run("systemctl show --value --property MainPID annulus@server1").strip()
    expect(machine.run(f"stat -c %U /proc/{pid}"), "annulus\n")


def continuous_backup(machine):
    machine.run(POSTINST)
    machine.initialize()
    backup = "/var/backups/annulus-continuous"
    for unit, user in zip(UNITS, ("annulus", "root")):
        machine.run(f"systemctl start {unit} annulus-backup")
        eventually("it verifies", lambda: machine.succeeds(f"annulus backup verify {backup}"))
        eventually("it records", lambda: machine.succeeds(f"ls {backup}/log/*.open"))
        expect(machine.run(f"stat -c '%U %a' {backup}/log"), f"{user} 700\n")
        machine.run(f"""systemctl stop annulus-backup {unit}
            mkdir -p /etc/units/annulus-backup.service.d
            printf '[Service]\\nUser=root\\n' >/etc/units/annulus-backup.service.d/user.conf
            systemctl daemon-reload""")


def data_in_other_places(machine):
    machine.run(POSTINST)
    machine.mount_disk("/mnt/disk")
    for place in ("/mnt/disk", "/home/some one/new/data", "data"):
        machine.initialize(f"--data-dir '{place}'")
        machine.serve_with(*UNITS)
        machine.run(f"cd /etc/annulus; test -s '{place}/acceptor1/acceptor.log'")


def unsafe_places_are_refused(machine):
    machine.run(POSTINST)
    machine.initialize("--data-dir /var/tmp/data")
    machine.expect_refusal("is emptied whenever it stops")
    machine.run("mkdir -p /srv/acceptor1; touch /srv/acceptor1/letter")
    machine.initialize("--data-dir /srv")
    machine.expect_refusal("holds 'letter'")
    machine.run("touch /srv/acceptor1/token /srv/other; ln -s /srv/other /srv/acceptor1/link")
    machine.run("annulus prepare --name server1")
    expect(machine.run("stat -c %U /srv /srv/other /srv/acceptor1").split(),
           ["root", "root", "annulus"])
    machine.run("chmod 700 /srv")
    machine.expect_refusal("error: /srv/")
    expect(machine.run("stat -c %U /srv"), "root\n")


def address_comes_late(machine):
    machine.run(POSTINST)
    machine.host = "192.0.2.1"
    machine.initialize()
    for unit in UNITS:
        # Starts by hand count towards systemd's limit too, and take less time than restarts.
        machine.run(f"for _ in $(seq 7); do systemctl restart {unit} && exit 1; done; true")
        machine.run("ip address add 192.0.2.1/24 dev lo")
        machine.expect_all_writes()
        machine.run(f"systemctl stop {unit}; ip address delete 192.0.2.1/24 dev lo")


def disk_comes_late(machine):
    machine.run(f"{POSTINST}; echo '/var/disk /mnt/disk none bind,nofail' >/etc/fstab")
    machine.mount_disk("/mnt/disk")
    machine.initialize("--data-dir /mnt/disk/annulus")
    machine.serve_with(UNITS[0])
    machine.run("umount /mnt/disk")
    machine.run("systemctl start annulus@server1", code=1)
    machine.said("it is not mounted")
    expect(machine.run("ls /mnt/disk"), "")
    machine.mount_disk("/mnt/disk")
    machine.expect_all_writes()


def upgrade_and_back(machine):
    """The package is replaced while the server runs as a dynamic user."""
    machine.install_released_unit()
    machine.initialize()
    machine.run("systemctl start annulus@server1")
    machine.expect_all_writes()
    machine.install_present_unit()
    machine.run("grep ^annulus: /etc/passwd")
    machine.expect_all_writes()
    machine.run("systemctl stop annulus@server1")
    machine.serve_with(*UNITS, UNITS[0])
    machine.install_released_unit()
    machine.serve_with(UNITS[0])
    machine.install_present_unit()


def upgrade_and_back_with_a_disk(machine):
    machine.run("mkdir -m 700 /var/lib/private")
    machine.mount_disk(PRIVATE)
    upgrade_and_back(machine)
    machine.run(f"rm {STATE}")
    machine.serve_with(UNITS[0])
    assert (machine.var / "disk/acceptor1/acceptor.log").exists()


def new_data_goes_back(machine):
    machine.run(POSTINST)
    machine.initialize()
    machine.serve_with(UNITS[0])
    machine.install_released_unit()
    machine.serve_with(UNITS[0])
    machine.install_present_unit()
    machine.serve_with(UNITS[0])


def new_disk_hides_no_older_data(machine):
    machine.install_released_unit()
    machine.initialize()
    machine.serve_with(UNITS[0])
    machine.install_present_unit()
    machine.run(f"mv {PRIVATE} /var/away")
    machine.expect_refusal("is a link to a missing directory")
    machine.run(f"mv /var/away {PRIVATE}; rm {STATE}")
    machine.mount_disk(STATE)
    machine.expect_refusal(f"but {PRIVATE}/acceptor1 has")
    machine.run(f"mv {PRIVATE}/* {STATE}")
    machine.serve_with(UNITS[0])


def another_program_runs(machine):
    machine.run(POSTINST)
    machine.initialize()
    machine.run("""install /usr/bin/annulus /var/shop
        mkdir -p /etc/default
        echo ANNULUS_PROGRAM=/var/shop >>/etc/default/annulus""")
    for unit in UNITS:
        machine.run(f"systemctl start {unit}")
        machine.expect_all_writes()
        pid = machine.run(f"systemctl show --value --property MainPID {unit}").strip()
        assert machine.run(f"cat /proc/{pid}/cmdline").startswith("/var/shop\0node")


def a_restart_restores_a_backup(machine):
    machine.run(POSTINST)
    machine.mount_disk(STATE)
    machine.initialize()
    machine.run("systemctl start annulus@server1")
    machine.expect_all_writes()
    machine.run("annulus backup --to /var/backup")
    machine.expect_all_writes()
    machine.run("""umask 077
        annulus restore --from /var/backup --to /var/restored
        cp -rp /var/restored/. /etc/annulus
        systemctl restart annulus@server1""")
    machine.writes = 1
    machine.expect_all_writes()
    machine.expect_all_writes()
    machine.run("cd /etc/annulus; cp previous.toml cluster.toml; systemctl restart annulus@server1")
    machine.writes = 2
    machine.expect_all_writes()


def main():
    require_clients()
    isolate()
    for case in (disk_at_the_default_place, data_in_other_places, unsafe_places_are_refused,
                 continuous_backup, address_comes_late, disk_comes_late, upgrade_and_back,
                 another_program_runs, a_restart_restores_a_backup,
                 upgrade_and_back_with_a_disk, new_data_goes_back, new_disk_hides_no_older_data):
        if sys.argv[2:] and case.__name__ not in sys.argv[2:]:
            continue
        with workspace() as directory, Machine(sys.argv[1], directory) as machine:
            case(machine)
        print(case.__name__, flush=True)


if __name__ == "__main__":
    main()
