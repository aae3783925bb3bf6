#!/usr/bin/env python3
"""The Debian packages, made from this build, on a machine that has nothing else: they are installed
and used by the commands that the documentation has, as they are typed there. A cluster from the
example configuration runs as services, with a web application behind it; then those of
docs/operating/running.md; then a service of one's own on three machines. Only for that does the
machine get GCC 16. tests/qemu/ types the commands that need a port for DPDK.

usage: debian.py BUILD_DIRECTORY SOURCE_DIRECTORY
"""

import re
import shutil
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

from apps import applications
from harness.fresh_machine import MEMORY, FreshMachine, compiler_prefix, isolate
from harness.page import LocalPage, Page

SERVES = ("ready\n", ": waits ", ", and waits for ")


def everywhere(command, config):
    """A command that starts a server, as it is typed for each server."""
    return [command.replace("server1", server["name"])
            for server in tomllib.loads(config)["servers"]]


def follow(machine, commands, config=""):
    """Types them; `config` is that of nodes which are started without another."""
    for command in commands:
        words = [*command.split(), ""]
        if words[1] == "top":  # until its user has seen enough
            shown = machine.run(f"(sleep 2; echo q) | script -qec '{command}' /dev/null")
            assert "acceptor1" in shown, shown
        elif words[1] == "dev":
            machine.stop()
            machine.start(command, SERVES)
        elif words[1] == "node" and "--config cluster.toml" in command:
            for typed in everywhere(command, config):
                machine.start(typed, SERVES)
        elif words[1] == "node":
            machine.run(f"kill $(sed -n 's/^{words[5]} //p' /tmp/cluster/pids) || true")
            machine.start(command.removesuffix("&"), SERVES)
        else:
            machine.run(command)


def ask(request, wanted, host="127.0.0.1", password=None):
    with socket.create_connection((host, 6379), timeout=30) as connection:
        if password:
            connection.sendall(b"AUTH %s\r\n" % password)
            assert connection.recv(100) == b"+OK\r\n"
        connection.sendall(request)
        answer = connection.recv(100)
    assert answer == wanted, answer


def check_packages(packages):
    if shutil.which("lintian"):
        subprocess.run(["lintian", "--allow-root", "--fail-on", "error,warning", *packages],
                       check=True, timeout=120)


class Services:
    """The cluster that runs as services, for the application's test: it loses two nodes."""

    def __init__(self, machine):
        self.machine = machine

    def kill(self):
        self.machine.run("systemctl kill --signal KILL annulus@acceptor1 annulus@replica1")

    def start(self):
        self.machine.run("systemctl restart annulus@acceptor1 annulus@replica1")


def serve_application(machine, source):
    """Django with its sessions and its cache in the cluster, as docs/redis/applications.md says."""
    told = Path(machine.root, "etc/default/annulus").read_text()
    applications.PASSWORD = told.strip().removeprefix("ANNULUS_PASSWORD=")
    settings = applications.settings("CACHES = ", 6379)
    settings = settings.replace("django.core.cache.backends.redis.", "django_redis.cache.")
    (machine.home / "redis_settings.py").write_text(settings)
    shutil.copy(f"{source}/tests/apps/django_application.py", machine.home)
    machine.start("python3 django_application.py 8080")
    applications.use(Services(machine), 8080)
    machine.stop()


def check_manual(machine, source):
    for page in Path(source, "docs").rglob("*.*"):
        installed = Path(machine.root, "usr/share/doc/annulus", page.relative_to(source))
        assert installed.read_bytes() == page.read_bytes(), page


def check_runtime(machine):
    """The programs find the package's C++ runtime, also as copies and under libfaketime."""
    machine.run("""for program in annulus annulus-bench annulus-sim; do
          cp /usr/bin/$program /tmp/copy
          /tmp/copy --help
          faketime -f +1d $program --help
        done""")


def deploy_own_program(machine, source):
    """A program that is linked as the manual says runs on a server that has only the package."""
    compile_it, init = Page(source, "docs/embedding/deploying.md").commands("Creating the cluster")
    machine.run(f"""cp -r /usr/share/doc/libannulus-dev/examples/exchange .
        cd exchange
        {compile_it}""", timeout=600)
    machine.forget_compiler_runtime()
    machine.run(f"cd exchange; {init.replace('db', '10.0.0.')}")


def serve_from_long_form(machine, source):
    """Each node is a service, without disks, and the password comes from the environment."""
    shutil.copy(Path(source, "tests/harness/one_machine.toml"), machine.home)
    machine.run("""mkdir -p /etc/annulus
        cp one_machine.toml /etc/annulus/cluster.toml
        echo ANNULUS_PASSWORD=of-the-application >/etc/default/annulus
        systemctl set-environment ANNULUS_ARGUMENTS=--bootstrap
        systemctl start annulus@acceptor1 annulus@acceptor2 annulus@acceptor3
        systemctl unset-environment ANNULUS_ARGUMENTS
        systemctl start annulus@replica1 annulus@replica2 annulus@proxy1""")


def serve_from_init(machine, readme, running):
    """The services start from a folder that only root can read. They get no other key in it."""
    units = "annulus@server1 annulus@server2 annulus@server3"
    init, enable = readme.commands("Three servers")
    starts = "\n".join(enable.replace("server1", f"server{k}") for k in (1, 2, 3))
    machine.run(f"""umask 077
        {init} --log-mb 16 --dir /etc/annulus
        touch /etc/annulus/ca.key
        {starts}
        annulus cluster wait --config /etc/annulus/cluster.toml""")
    password = Path(machine.root, "etc/annulus/redis-password").read_bytes().strip()
    ask(b"SET k v\r\n", b"+OK\r\n", "10.0.0.1", password)
    follow(machine, running.commands("As services"))
    assert machine.run("stat -c '%G %a' /etc/annulus/ca.key") == "root 600\n"
    machine.run("""install -m 600 /etc/annulus/cluster.key rotated.key
        annulus keygen --rotate add rotated.key
        mv rotated.key /etc/annulus/cluster.key
        until journalctl --unit annulus@server1 | grep -q 'cannot be read'; do sleep 0.2; done
        systemctl reload annulus@server1
        until journalctl --unit annulus@server1 | grep -q ': reloaded'; do sleep 0.2; done""")
    machine.run(f"""systemctl disable --now {units}
        rm -r /etc/annulus /var/lib/annulus""")


def main():
    build, source = sys.argv[1:3]
    isolate()
    compiler = compiler_prefix()
    machine = FreshMachine()
    packages = MEMORY / "packages"
    with subprocess.Popen([f"{source}/tools/package", build, packages],
                          stdout=subprocess.DEVNULL) as made:
        machine.install()
    assert made.returncode == 0, "tools/package fails"
    check_packages(packages.glob("*.deb"))
    shutil.copytree(packages, machine.home / "build/packages")
    for command in Page(source, "docs/operating/install.md").commands("Debian packages"):
        if command != "tools/package":
            machine.run(command)
    machine.run("apt-get install binutils faketime python3-django-redis redis-tools "
                "librte-net-memif23")

    running = Page(source, "docs/operating/running.md")
    requirements = Page(source, "docs/operating/requirements.md")
    several = Path(source, "docs/examples/servers-udp.toml").read_text()
    machine.boot(*sorted(set(re.findall(r'address = "(.*):', several))))
    check_manual(machine, source)
    check_runtime(machine)
    serve_from_init(machine, Page(source, "README.md"), running)
    serve_from_long_form(machine, source)
    told = machine.run("systemd-analyze verify --man=no annulus@acceptor1.service "
                       "annulus-dpdk@server1.service")
    assert not told, told
    serve_application(machine, source)
    follow(machine, requirements.commands("Limits"))
    machine.run("systemctl stop 'annulus@*'")

    init, *others = LocalPage(source, "docs/operating/running.md").commands("On several machines")
    machine.run(f"{init} --log-mb 16 --dir .")
    several = several.replace("[[acceptors]]\n", "[[acceptors]]\nlog_mb = 16\n")  # It is in memory.
    follow(machine, others, several)
    machine.run("annulus cluster wait --config cluster.toml")
    follow(machine, LocalPage(source, "docs/operating/monitoring.md").commands("Cluster status"))
    password = (machine.home / "redis-password").read_bytes().strip()
    ask(b"SET k v\r\n", b"+OK\r\n", "10.0.0.1", password)
    machine.stop()  # and once through a driver of DPDK that the package recommends
    machine.start("annulus dev --processes --transport memif --dir /tmp/memif", SERVES)
    ask(b"SET k v\r\n", b"+OK\r\n")
    follow(machine, Page(source, "docs/operating/laptop.md").commands("On a laptop"))
    follow(machine, Page(source, "docs/internals/testing.md").commands("Killing nodes by hand"))
    follow(machine, Page(source, "docs/redis/access.md").commands("Passwords"))
    machine.run("ln -s /usr/bin/annulus build/annulus")  # as after a build
    follow(machine, Page(source, "README.md").commands("Start")[2:])
    machine.stop()

    machine.install_compiler(compiler)
    page = Page(source, "docs/embedding/state-machines.md")
    own = re.sub(r'\[\[proxies\]\][^[]*|, "proxy\d"', "", several)
    own = own.replace("/var/lib/annulus", "/var/lib/seats")
    own += page.file("On several machines")
    (machine.home / "cluster.toml").write_text(own)
    machine.run("cp /usr/share/doc/libannulus-dev/examples/seats.cc .")
    follow(machine, page.commands("State machines"))
    follow(machine, page.commands("On several machines")[2:], own)
    told = machine.run('./seats ask cluster.toml "12 Ada"')
    assert told == "ok: Ada\n", told
    machine.stop()
    deploy_own_program(machine, source)
    return 0


if __name__ == "__main__":
    sys.exit(main())
