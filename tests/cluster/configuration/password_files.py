#!/usr/bin/env python3
"""Password files are replaced while the proxies run.

usage: password_files.py ANNULUS
"""

import shutil
import subprocess
import sys

from harness import ROOT
from harness.nodes import ConfiguredNodes, perform
from harness.page import Page
from harness.ports import free_port
from harness.servers import SKIPPED, Connection
from harness.waiting import eventually

NODES = ("acceptor1", "replica1")
PROXIES = ("proxy1", "proxy2")


def takes(port, password):
    with Connection(port) as connection:
        return connection.call("AUTH", password) == b"+OK\r\n"


class Guarded(ConfiguredNodes):
    def __init__(self, annulus):
        super().__init__(annulus, NODES, process={"idle": "sleep"})
        self.sentinel_port = free_port()
        self.password_file = self.replace("redis-password", "first")
        self.config.add_node("proxy1", password_file=str(self.password_file),
                             sentinel_listen=f"127.0.0.1:{self.sentinel_port}",
                             sentinel_password_file=str(self.replace("sentinel-password", "one")))
        self.config.add_node("proxy2", password_file=str(self.password_file))
        self.configure_all()
        self.redis_ports = [self.config.redis_ports[name] for name in PROXIES]

    def replace(self, name, password, mode=0o600):
        draft = self.directory / "draft"
        draft.write_text(password + "\n")
        draft.chmod(mode)
        return draft.replace(self.directory / name)

    def all_take(self, password, but_not):
        eventually(f"all proxies take {password}, but not {but_not}", lambda: all(
            takes(port, password) and not takes(port, but_not) for port in self.redis_ports))


def new_password_is_loaded(cluster):
    """Running and restarted proxies agree, and open connections stay logged in."""
    cluster.bootstrap()
    cluster.wait_until_ready(*PROXIES)
    with Connection(cluster.redis_ports[0]) as old:
        assert old.call("AUTH", "first") == b"+OK\r\n"
        cluster.replace("redis-password", "second")
        cluster.all_take("second", but_not="first")
        assert old.call("SET", "k", "v") == b"+OK\r\n"
        assert b"second" in old.call("CONFIG", "GET", "requirepass")
    assert "second" not in cluster.said("proxy1", "the password was reloaded")
    cluster.restart("proxy2")
    cluster.wait_until_ready("proxy2")
    cluster.all_take("second", but_not="first")


def sentinel_password_is_loaded(cluster):
    """The Sentinel port follows its own file."""
    assert takes(cluster.sentinel_port, "one")
    cluster.replace("sentinel-password", "two")
    eventually("the new password works", lambda: takes(cluster.sentinel_port, "two"))
    assert not takes(cluster.sentinel_port, "one")


def unusable_file_changes_nothing(cluster):
    """The log and the status warn of it."""
    for spoil, reason in ((lambda: cluster.replace("redis-password", ""), "is empty"),
                          (lambda: cluster.replace("redis-password", "open", 0o644), "chmod o="),
                          (cluster.password_file.unlink, "cannot be read")):
        spoil()
        cluster.said("proxy1", "the previous password stays in use", reason)
        cluster.all_take("second", but_not="open")
    cluster.status_says("warning: proxy1: a password file cannot be used")
    cluster.replace("redis-password", "second")
    eventually("the warning ends", lambda: not cluster.report()["warnings"])


def recipe_of_the_manual_works(cluster):
    """Both passwords work until its last step."""
    def type_in(*commands):
        script = "\n".join(commands).replace("-h 10.0.0.1", f"-p {cluster.redis_ports[0]}")
        subprocess.run(["bash", "-ec", script], cwd=cluster.directory, check=True)

    *add, overwrite, remove = Page(ROOT, "docs/redis/access.md").commands("Rotating the password")
    type_in(*add, overwrite)
    new = cluster.password_file.read_text().strip()
    for password in ("second", new):
        cluster.all_take(password, but_not="first")
    type_in("export REDISCLI_AUTH=second", remove)
    cluster.all_take(new, but_not="second")
    cluster.replace("redis-password", "ignored")
    cluster.said("proxy1", "the proxy's password is not used")
    cluster.all_take(new, but_not="ignored")


if __name__ == "__main__":
    if not shutil.which("redis-cli"):
        print("redis-cli is missing: apt-get install redis-tools")
        sys.exit(SKIPPED)
    sys.exit(perform(Guarded(sys.argv[1]), new_password_is_loaded, sentinel_password_is_loaded,
                     unusable_file_changes_nothing, recipe_of_the_manual_works))
