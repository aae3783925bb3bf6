"""A systemd in namespaces, which has no units but those of the package. It shares nothing with this
machine except a read-only /usr. fresh_machine.isolate() comes first."""

import os
import subprocess
from pathlib import Path

from harness import ROOT
from harness.fresh_machine import ENVIRONMENT, INSIDE
from harness.process import Process, kill, run
from harness.waiting import eventually

# The arguments are the program and the folder of the units. This runs in the test's directory.
BOOT = """
umask 022
mkdir -p root var/lib var/tmp
mount -t tmpfs -o mode=755 none root
cd root
mkdir -p usr etc/units proc sys run dev tmp var old top/bin top/libexec/annulus
for each in bin sbin lib lib64; do ln -s usr/$each $each; done
install "$0" top/bin/annulus
install "$1/share-secrets" "$1/postinst" top/libexec/annulus
mount -t overlay -o ro,lowerdir=top:/usr none usr
# The C++ runtime of GCC 16 may lie outside /usr.
for each in $(ldd "$0" | awk '$2 == "=>" { print $3 }'); do
  [[ -e .$each ]] || install -D "$each" ".$each"
done
mount --bind ../var var
cp -L /etc/ld.so.cache /etc/os-release etc
cp "$1"/*.service etc/units
touch etc/machine-id
echo root:x:0:0::/:/bin/sh >etc/passwd
echo root:x:0: >etc/group
printf '%s: files systemd\\n' passwd group >etc/nsswitch.conf
for each in default sysinit basic; do echo '[Unit]' >etc/units/$each.target; done
mkdir etc/units/service.d
printf '[Service]\\nStandardOutput=append:/var/output\\n' >etc/units/service.d/output.conf
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none run
mount -t tmpfs -o mode=755 none dev
mkdir dev/pts dev/shm
for each in null zero full random urandom tty; do cp -a /dev/$each dev; done
mount -t devpts -o newinstance none dev/pts
ln -s pts/ptmx dev/ptmx
ip link set lo up
pivot_root . old
umount -l /old
mount --make-rshared /
exec setpriv --bounding-set -sys_time,-sys_module,-sys_boot env -i container=test \\
  SYSTEMD_UNIT_PATH=/etc/units SYSTEMD_GENERATOR_PATH=/none /lib/systemd/systemd --log-target=null
"""


class OwnSystemd:
    """It runs until the block ends. The package's postinst is in /usr/libexec/annulus."""

    def __init__(self, annulus, directory):
        self.var = directory / "var"
        self.process = Process(
            ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.new_group(directory),
             "unshare", "--cgroup", "--ipc", "--mount", "--net", "--pid", "--uts", "--kill-child",
             "bash", "-ec", BOOT, os.path.abspath(annulus), ROOT / "tools/debian"],
            directory / "systemd.log", cwd=directory, stdin=subprocess.DEVNULL)

    @staticmethod
    def new_group(directory):
        group = Path(os.environ[INSIDE], directory.name)
        group.mkdir()
        return group

    def __enter__(self):
        # Until systemd is the first process, its namespaces still show this machine's files.
        eventually("systemd starts", self.has_started)
        eventually("systemd is up", lambda: self.succeeds("systemctl is-active default.target"))
        return self

    def __exit__(self, failure, *_):
        if failure:
            print(self.output()[-5_000:])
        kill(self.process)  # unshare ignores SIGTERM.

    def pid(self):
        parent = self.process.pid
        return Path(f"/proc/{parent}/task/{parent}/children").read_text().strip()

    def has_started(self):
        assert not self.process.has_ended(), self.process.output()
        return self.pid() and Path(f"/proc/{self.pid()}/comm").read_text() == "systemd\n"

    def run(self, script, code=0):
        """Runs shell commands as root, and returns their output."""
        return run("nsenter", "--all", "--target", self.pid(), *ENVIRONMENT, "bash", "-ec", script,
                   code=code, stdin=subprocess.DEVNULL)

    def succeeds(self, command):
        return self.run(f"if ({command}) >/dev/null 2>&1; then echo yes; fi") == "yes\n"

    def output(self):
        """Returns what the services have printed."""
        path = self.var / "output"
        return path.read_text() if path.exists() else ""

    def said(self, text):
        eventually(f"a service prints '{text}'", lambda: text in self.output())
