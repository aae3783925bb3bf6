"""A machine with nothing but Debian, for tests: a root from the mirror that this machine's apt
uses, in memory, with systemd, processes, mounts and a network of its own. All of it ends with the
program, however that ends; isolate() comes first. Needs root.
"""

import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

SKIPPED = 77
MEMORY = Path("/media")  # as this program sees it: nobody else does
CLONE_NEWNET = 0x40000000
INSIDE = "ANNULUS_CONTROL_GROUP"
COMPILER_RUNTIME = "/etc/ld.so.conf.d/00-gcc.conf"
TOOLS = ("ip", "mmdebstrap", "nsenter", "setpriv", "unshare")
ENVIRONMENT = ["env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
               "TERM=linux", "DEBIAN_FRONTEND=noninteractive"]
# Of the machine's processes: they see its root, and of this machine's devices those without effect.
BOOT = """
echo $$ >"$1/cgroup.procs"
exec unshare --cgroup --ipc --uts --mount --pid --fork --kill-child bash -ec '
  cd "$0"
  mount --bind . .
  cd "$0"
  mount -t proc proc proc
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs run
  mount -t tmpfs -o mode=755 tmpfs dev
  for device in null zero full random urandom tty; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
  done
  mkdir dev/pts dev/shm outside
  mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  ln -s /proc/self/fd dev/fd
  pivot_root . outside
  umount -l /outside
  exec env -i container=test /lib/systemd/systemd --log-target=console' "$2"
"""


def skip(reason):
    print(reason)
    sys.exit(SKIPPED)


def control_groups():
    """Where systemd may have its own."""
    for line in Path("/proc/self/mounts").read_text().splitlines():
        if line.split()[2] == "cgroup2":
            return Path(line.split()[1])
    return skip("this machine has no cgroup2 file system, which systemd needs")


def remove_groups(groups):
    """This program's, and those of programs that were killed."""
    for group in groups.glob("annulus-test-*"):
        of = group.name.rsplit("-", 1)[1]
        if of == str(os.getpid()) or not Path("/proc", of).exists():
            while "populated 1" in (group / "cgroup.events").read_text():
                time.sleep(0.05)  # its processes have been killed
            for path, _, _ in os.walk(group, topdown=False):
                os.rmdir(path)


def end(*_):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # it may come twice, by process and by group
    sys.exit(1)


def isolate():
    """Runs the program once more, in namespaces that end with it, and ends as it does."""
    if INSIDE in os.environ:
        return
    missing = [tool for tool in TOOLS if shutil.which(tool) is None]
    if missing:
        skip(f"this machine has no {', '.join(missing)}")
    if os.geteuid() != 0:
        skip("a machine of its own needs root")
    signal.signal(signal.SIGTERM, end)
    groups = control_groups()
    remove_groups(groups)
    group = groups / f"annulus-test-{os.getpid()}"
    try:
        group.mkdir()
    except OSError as error:
        skip(f"systemd needs a control group of its own, and cannot have one: {error}")
    inside = subprocess.Popen(
        ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--pid", "--fork",
         "--kill-child", "--mount-proc", sys.executable, *sys.argv],
        env={**os.environ, INSIDE: str(group)})
    try:
        code = inside.wait()
    finally:
        inside.kill()
        inside.wait()
        remove_groups(groups)
    sys.exit(code)


def mirror(release, scratch=MEMORY):
    """The mirror from which apt gets Debian 12 here. Skips the test unless it serves `release`."""
    told = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages",
         "Codename: bookworm", "Origin: Debian", "Component: main"],
        check=True, capture_output=True, text=True).stdout.split()
    if not told:
        skip("apt knows no mirror of Debian 12 here: run apt-get update")
    asked = subprocess.run(["/usr/lib/apt/apt-helper", "-o", "Acquire::Retries=1", "download-file",
                            f"{told[0]}dists/{release}/Release", scratch / "Release"],
                           capture_output=True, text=True, timeout=60)
    if asked.returncode != 0:
        print(asked.stderr)
        skip(f"the Debian mirror {told[0]} cannot be reached, or does not serve {release}")
    return told[0]


def ask_compiler(option):
    return subprocess.run(["g++", option], check=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True).stdout.strip()


def compiler_prefix():
    """The directory into which this machine's GCC is installed. Skips the test if that is /usr."""
    # The compiler's own files are in PREFIX/lib/gcc/TARGET/VERSION.
    prefix = Path(ask_compiler("-print-libgcc-file-name")).resolve().parents[4]
    if prefix == Path("/usr"):
        skip("g++ is part of this system, so it cannot be copied to a fresh machine")
    return prefix


def leave_network(*addresses):
    """Moves this program into a network of its own: a loopback interface with these addresses."""
    assert ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) == 0, "no network of its own"
    for words in ("link set lo up multicast on", "route add 224.0.0.0/4 dev lo",
                  *(f"address add {address}/24 dev lo" for address in addresses)):
        subprocess.run(["ip", *words.split()], check=True)


class FreshMachine:
    """Off at first, with this machine's network, so that packages can be installed."""

    def __init__(self, release="bookworm"):
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", MEMORY], check=True)
        os.environ["TMPDIR"] = str(MEMORY / "tmp")
        (MEMORY / "tmp").mkdir()
        self.release, self.mirror, self.system = release, mirror(release), None
        self.root = MEMORY / "root"
        self.home = self.root / "root"

    def install(self):
        """With an apt that asks nobody, and adds to a package only what it depends on."""
        made = subprocess.run(
            ["mmdebstrap", "--quiet", "--variant=apt", "--include=systemd-sysv",
             "--skip=cleanup/apt/lists", "--aptopt=APT::Get::Assume-Yes \"true\"",
             "--aptopt=APT::Install-Recommends \"false\"", self.release, self.root, self.mirror],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert made.returncode == 0, made.stdout

    def install_compiler(self, prefix):
        """Copies this machine's GCC from compiler_prefix(), because Debian's is too old. From now
        on, all programs of the fresh machine load its C++ runtime."""
        shutil.copytree(prefix, f"{self.root}{prefix}", symlinks=True, dirs_exist_ok=True)
        # The g++ on the PATH may be a script that calls the real one.
        driver = re.search("^COLLECT_GCC=(.*)$", ask_compiler("-v"), re.M)[1]
        driver = Path(shutil.which(driver)).resolve()
        for name in ("c++", "g++"):
            script = self.root / "usr/bin" / name
            script.unlink(missing_ok=True)
            script.write_text(f'#!/bin/sh\nexec "{driver}" --sysroot=/ "$@"\n')
            script.chmod(0o755)
        runtime = Path(ask_compiler("-print-file-name=libstdc++.so.6")).resolve().parent
        self.run(f"echo '{runtime}' >{COMPILER_RUNTIME}; ldconfig")

    def forget_compiler_runtime(self):
        """Programs load Debian's C++ runtime again, as on a server without GCC 16."""
        self.run(f"rm {COMPILER_RUNTIME}; ldconfig")

    def enter(self):
        if self.system is None:
            return ["chroot", self.root, *ENVIRONMENT]
        systemd = Path(f"/proc/{self.system.pid}/task/{self.system.pid}/children").read_text()
        return ["nsenter", "--target", systemd.strip(), "--all", "--root", "--wd", *ENVIRONMENT]

    def run(self, command, timeout=200):
        """As somebody types it who has just logged in; its output."""
        done = subprocess.run([*self.enter(), "bash", "-ec", f"cd\n{command}"], text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=timeout)
        assert done.returncode == 0, f"{command}\nends with {done.returncode}:\n{done.stdout}"
        return done.stdout

    def boot(self, *addresses):
        """Cuts it, and this program, off from every network but one among themselves."""
        leave_network(*addresses)
        with open(MEMORY / "console", "w") as console:
            self.system = subprocess.Popen(
                ["bash", "-ec", BOOT, "boot", os.environ[INSIDE], self.root],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        deadline = time.monotonic() + 30
        while not Path(self.root, "outside").exists() or subprocess.run(
                [*self.enter(), "systemctl", "is-system-running", "--wait"],
                capture_output=True).returncode != 0:
            assert time.monotonic() < deadline, Path(MEMORY, "console").read_text()
            time.sleep(0.1)

    def start(self, command, until=()):
        """What runs until stop(), once it has said one of `until`."""
        log = self.home / f"{time.monotonic_ns()}.log"
        self.run(f"systemd-run --quiet --collect --unit typed-{log.stem} --working-directory=/root "
                 f"--setenv=HOME=/root --property=StandardOutput=append:/root/{log.name} "
                 f"--property=StandardError=append:/root/{log.name} bash -c 'exec {command}'")
        deadline = time.monotonic() + 30
        while until and not (log.exists() and any(words in log.read_text() for words in until)):
            assert time.monotonic() < deadline, f"{command}\nsays:\n{log.read_text()}"
            time.sleep(0.05)

    def stop(self):
        # One that ends by itself meanwhile is not there to be stopped.
        self.run("systemctl stop 'typed-*' || [[ -z $(systemctl list-units --quiet 'typed-*') ]]")
