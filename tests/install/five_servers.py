#!/usr/bin/env python3
"""Takes the Debian package from nothing to three servers, on hosts with names and without
multicast. Under a checked load, one server then restarts, one loses its disk, one changes its
address, and the cluster grows to five. No file is edited, and every start uses the commands of the
package's unit. units.py runs that unit under systemd itself.

usage: netns.sh 6 1500 python3 five_servers.py BUILD_DIRECTORY | PACKAGE.deb
"""

import re
import shutil
import sys
from contextlib import contextmanager
from pathlib import Path

from compat.checked_load import CheckedLoad
from harness.fresh_machine import ENVIRONMENT, skip
from harness.named_hosts import NamedHosts
from harness.namespaces import in_namespace
from harness.package import make_package
from harness.process import Process, kill, run, workspace
from harness.redis_clients import expect
from harness.waiting import eventually

NAMES = {k: f"db{k}.annulus.test" for k in range(1, 6)}
FOUNDERS = [1, 2, 3]
CONFIG = "/etc/annulus/cluster.toml"
# This runs in the machine's directory, in new namespaces that last as long as it does.
BOOT = """
umask 022
mkdir etc work disk
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=work overlay /etc
mount -t overlay -o lowerdir=../unpacked/usr:/usr overlay /usr
mount --bind disk /var/lib
mount -t tmpfs -o mode=755 tmpfs /run
rm -rf /etc/annulus /etc/fstab /etc/hosts /etc/nsswitch.conf
echo 'hosts: files' >/etc/nsswitch.conf
touch /etc/hosts
mount --bind ../hosts /etc/hosts
../unpacked/DEBIAN/postinst configure
install -d -o annulus /run/annulus
echo ready
exec sleep infinity
"""


class Machine:
    """A network namespace with the package in /usr, and with its own /etc, /var/lib and /run."""

    def __init__(self, directory, k):
        self.name, self.server = f"server{k}", None
        self.home, self.log = directory / self.name, directory / f"{self.name}.log"
        self.unit = (directory / "unpacked/lib/systemd/system/annulus@.service").read_text()
        self.home.mkdir()
        holder = Process([*in_namespace(k), "unshare", "--mount", *ENVIRONMENT, "sh", "-ec", BOOT],
                         cwd=self.home).wait_until_ready()
        self.enter = ["nsenter", "--target", holder.pid, "--mount", "--net", "--wd", *ENVIRONMENT]
        self.folder = Path(f"/proc/{holder.pid}/root/etc/annulus")

    def run(self, *command):
        return run(*self.enter, *command)

    def cluster_command(self, *words):
        return [*self.enter, "annulus", "cluster", *words, "--config", CONFIG]

    def unit_setting(self, key):
        """The values of several lines are joined as shell commands."""
        values = re.findall(f"^{key}=[-+]*(.*)$", self.unit, re.M)
        values = [value for value in values if "/proc/1/" not in value]  # That is this machine's.
        return " && ".join(values).replace("%i", self.name)

    def start(self):
        """Does what `systemctl start annulus@NAME` does, without the sandbox."""
        self.run("sh", "-c", self.unit_setting("ExecStartPre"))
        user = self.unit_setting("User")
        self.server = Process(
            [*self.enter, "RUNTIME_DIRECTORY=/run/annulus", self.unit_setting("Environment"),
             "setpriv", "--reuid", user, "--regid", user,
             "--groups", self.unit_setting("SupplementaryGroups"),
             "sh", "-c", f"cd /; exec {self.unit_setting('ExecStart')}"], self.log)

    def erase_disk(self):
        directories = list((self.home / "disk/annulus").iterdir())
        assert directories, f"{self.name} has stored nothing"
        for directory in directories:
            shutil.rmtree(directory)


class Site:
    def __init__(self, directory):
        self.hosts = NamedHosts(directory / "hosts", NAMES)
        self.machines = {k: Machine(directory, k) for k in NAMES}
        self.password = None

    def connect(self, k, timeout=60):
        return self.hosts.connect(k, self.password, timeout=timeout)

    def wait_until_healthy(self):
        run(*self.machines[1].cluster_command("wait", "--timeout", 100))

    def wait_for_sentinels(self, servers):
        def knows_all(k):
            with self.hosts.connect(k, port=26379) as sentinel:
                answer = (sentinel.call("SENTINEL", "MASTER", "annulus") +
                          sentinel.call("SENTINEL", "REPLICAS", "annulus")).decode()
            return "s_down" not in answer and all(NAMES[other] in answer for other in servers)
        for k in servers:
            eventually(f"the Sentinel of server{k} lists the servers {servers}",
                       lambda: knows_all(k))


def create_cluster(site):
    first = site.machines[1]
    first.run("annulus", "init", *(NAMES[k] for k in FOUNDERS), "--log-mb", 16)
    folder = first.home / "annulus-cluster"
    lines = re.findall(r"^[^#\n].*", (folder / "cluster.toml").read_text(), re.M)
    assert len(lines) <= 31, lines
    site.password = (folder / "redis-password").read_text().strip()
    for k in FOUNDERS:
        if k == 3:
            first.server.said("waits for server3")
        shutil.copytree(folder, site.machines[k].folder)
        site.machines[k].start()
    site.wait_until_healthy()
    site.wait_for_sentinels(FOUNDERS)
    with site.hosts.connect(1) as without_password:
        expect(without_password.call("GET", "k")[:7], b"-NOAUTH")
    run(*first.enter, "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "sh", "-c",
        "test -r /etc/annulus/cluster.key -o -r /etc/annulus/redis-password", code=1)


@contextmanager
def outage(site, load, title, *servers):
    """These servers are dead during the block, and the others must serve."""
    print(f"{title}, at write {len(load.positions)}", flush=True)
    load.restarting_ports = servers
    kill(*(site.machines[k].server for k in servers))
    if others := [k for k in FOUNDERS if k not in servers]:
        load.wait_for_progress(others, 1)
    yield
    for k in servers:
        site.machines[k].start()
    site.wait_until_healthy()
    load.wait_for_progress(FOUNDERS, 1)
    load.restarting_ports = []


def add_server(site, k):
    """Takes one command on an old server, and one on the new server."""
    old, new = site.machines[1], site.machines[k]
    print(f"{new.name} is added", flush=True)
    adding = Process(old.cluster_command("add", new.name, "--host", NAMES[k]))
    adding.said(f"annulus@{new.name}")
    shutil.copytree(old.folder, new.folder)
    new.start()
    assert adding.wait(120) == 0, adding.output()
    site.wait_until_healthy()


def main():
    if not shutil.which("dpkg-deb") or "overlay" not in Path("/proc/filesystems").read_text():
        skip("this needs dpkg, and a kernel with overlayfs")
    with workspace() as directory:
        package = make_package(sys.argv[1], directory / "packages")
        run("dpkg-deb", "--raw-extract", package, directory / "unpacked")
        site = Site(directory)
        create_cluster(site)
        with CheckedLoad(FOUNDERS, site.connect) as load:
            load.wait_for_progress(FOUNDERS, 1)
            # Each outage needs the vote of the server that the previous one has hit.
            with outage(site, load, "server3 changes its address", 3):
                site.hosts.change_address(3)
            with outage(site, load, "server1 loses its disk", 1):
                site.machines[1].erase_disk()
            with outage(site, load, "server2 restarts", 2):
                pass
            add_server(site, 4)
            add_server(site, 5)
            site.wait_for_sentinels(list(NAMES))
            # The files of server2 and server3 still list only the founders.
            with outage(site, load, "two of five fail, and server4 loses its disk", 2, 4):
                site.machines[4].erase_disk()
            with outage(site, load, "all servers restart", *NAMES):
                pass
        site.wait_for_sentinels(list(NAMES))
        for k in NAMES:
            expect(load.violations(k), {})
        print(f"five servers have all {len(load.positions)} acknowledged writes")


if __name__ == "__main__":
    main()
