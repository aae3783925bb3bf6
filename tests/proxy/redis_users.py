#!/usr/bin/env python3
"""Users on three servers: all proxies agree, passwords can be rotated, connections end with their
user, and restarts and backups keep the users.

usage: redis_users.py ANNULUS
"""

import re
import shlex
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT
from harness.config import Literal
from harness.nodes import perform
from harness.page import Page
from harness.servers import Server, encode
from harness.waiting import eventually
from three_proxies import SERVERS, Client, ThreeProxies

PASSWORD = "from the file"


def admins(cluster, password=PASSWORD):
    return [Client(port, password) for port in cluster.redis_ports]


def grant_holds_everywhere(cluster):
    """The proxy's password is the default user's, and a grant holds on all proxies at once."""
    cluster.start_all("--bootstrap")
    Client(cluster.redis_ports[0]).fails("NOAUTH", "GET", "k")
    admin = admins(cluster)[0]
    for line in Page(ROOT, "docs/redis/users.md").commands("Users"):
        reply = admin(*shlex.split(line))
        assert not str(reply).startswith("-"), (line, reply)
    shop = Client(cluster.redis_ports[1], "shop", "second-password")
    shop.fails("WRONGPASS", "AUTH", "shop", "first-password")
    shop.ok("SET", "shop:k", 1)
    shop.fails("NOPERM", "SCRIPT", "BUDGET", "INSTRUCTIONS", 1_000_000)
    for number in range(20):
        shop.fails("NOPERM", "GET", f"other{number}")
        admin.ok("ACL", "SETUSER", "shop", f"%R~other{number}")
        assert shop("GET", f"other{number}") is None


def concurrent_changes_are_all_kept(cluster):
    """Changes through different proxies do not overwrite each other."""
    def create(k, admin):
        for number in range(15):
            admin.ok("ACL", "SETUSER", f"user{k}.{number}")
            admin.ok("ACL", "SETUSER", "common", f"~{k}.{number}")
    with ThreadPoolExecutor() as pool:
        list(pool.map(create, range(3), admins(cluster)))
    for admin in admins(cluster):
        assert sum(name.startswith("user") for name in admin("ACL", "USERS")) == 45
        assert len(admin("ACL", "GETUSER", "common")[7].split()) == 45


def connections_end_with_their_rights(cluster):
    """Deleting a user closes its connections, and narrowing one ends what it may no longer do."""
    admin, port = admins(cluster)[0], cluster.redis_ports[2]
    admin.ok("ACL", "SETUSER", "worker", "on", ">w", "+@all", "~jobs", "~more", "&news", "&sport")
    idle, blocked, patient, listening, queuing = (Client(port, "worker", "w") for _ in range(5))
    blocked.send(encode("BLPOP", "jobs", 0))
    patient.send(encode("BLPOP", "more", 0))
    listening("SUBSCRIBE", "news")
    queuing.ok("MULTI")
    queuing("RPUSH", "jobs", "late")
    eventually("both wait", lambda: "blocked_clients:2" in idle("INFO", "clients"))
    admin.ok("ACL", "SETUSER", "worker", "resetkeys", "~more", "resetchannels", "&sport")
    assert (blocked.next(), listening.next()) == ("closed", "closed")
    queuing.fails("EXECABORT", "EXEC")
    idle("RPUSH", "more", "job")
    assert patient.next() == ["more", "job"]
    idle.fails("ERR The user executing", "EVAL", "return redis.call('llen', 'jobs')", 0)
    assert idle("ACL", "LOG", 1)[0][2:10] == ["reason", "key", "context", "lua", "object", "jobs",
                                              "username", "worker"]
    assert "user=worker" in idle("CLIENT", "INFO")
    assert admin("ACL", "DELUSER", "worker") == 1
    assert idle.next() == "closed"


def limit_is_stated(cluster):
    """Users that would take too much space are refused, and large ones work."""
    admin = admins(cluster)[0]
    admin.fails("ERR the users may take", "ACL", "SETUSER", "huge", "~" + "x" * 1_000_000)
    admin.ok("ACL", "SETUSER", "huge", "on", "nopass", "+@all", "~k", "~" + "x" * 900_000)
    huge = Client(cluster.redis_ports[1], "huge", "")
    assert huge("EVAL", "return redis.call('incr', 'k')", 0) == 1
    assert admin("ACL", "DELUSER", "huge") == 1


def expect_stored_users(cluster):
    for port in cluster.redis_ports:
        Client(port).fails("WRONGPASS", "AUTH", PASSWORD)
        assert Client(port, "shop", "second-password")("GET", "shop:k") == "1"
    admins(cluster, "rotated")


def restart_keeps_users(cluster):
    """A stored default user replaces the file's password, also before a proxy has a quorum."""
    admin = admins(cluster)[0]
    admin.ok("ACL", "SETUSER", "default", ">rotated")
    admins(cluster, "rotated")
    admin.ok("ACL", "SETUSER", "default", "<" + PASSWORD)
    cluster.kill(*SERVERS)
    cluster.start("server1")
    cluster.said("server1", "proxy1: waits for a majority")
    early = Client(cluster.redis_ports[0], PASSWORD)
    early.fails("LOADING", "AUTH", "shop", "second-password")
    early.fails("LOADING", "GET", "shop:k")
    for server in SERVERS[1:]:
        cluster.start(server)
    cluster.said("server1", "the proxy's password is not used")
    early.fails("NOAUTH", "GET", "shop:k")
    cluster.wait_until_healthy()
    expect_stored_users(cluster)


def backup_has_users(cluster):
    """A cluster that is restored from a backup has the users."""
    backup = cluster.directory / "backup"
    cluster.run("backup", "--config", cluster.file, "--to", backup)
    cluster.stop()
    for name in cluster.config.nodes:
        shutil.rmtree(cluster.directory / name, ignore_errors=True)
    refusal = cluster.run("restore", "--config", cluster.file, "--name", "server1",
                          "--from", backup, code=1)
    cluster.config.cluster["id"] = Literal(re.search(r"set id = (\w+)", refusal)[1])
    cluster.write_file()
    for server in SERVERS:
        cluster.run("restore", "--config", cluster.file, "--name", server, "--from", backup)
    cluster.start_all()
    expect_stored_users(cluster)


def lockout_can_be_undone(cluster):
    """With override_default_user, one proxy lets its own password in again."""
    admins(cluster, "rotated")[0].ok("ACL", "SETUSER", "default", "off", "-@all")
    cluster.config.nodes["proxy1"]["override_default_user"] = True
    cluster.write_file()
    cluster.restart("server1")
    cluster.wait_until_ready("server1")
    Client(cluster.redis_ports[0], PASSWORD).ok("ACL", "SETUSER", "default", "on", "+@all")
    assert Client(cluster.redis_ports[1], "rotated")("GET", "shop:k") == "1"


def partitions_have_users(cluster):
    """Users work in a cluster with partitions."""
    with Server([cluster.annulus, "dev", "--partitions", "4", "--port", "{port}"]) as server:
        Client(server.port).ok("ACL", "SETUSER", "u", "on", "nopass", "+@all",
                               "~a", "~" + "x" * 99_000)
        user = Client(server.port, "u", "")
        user.fails("NOPERM", "MSET", "a", 1, "b", 2)
        assert user("EVAL", "return redis.call('incr', KEYS[1])", 1, "a") == 1


def idle_proxy_learns_of_first_change(cluster):
    """A proxy without clients reads the users before it answers its next one."""
    cluster.start_all("--bootstrap")
    Client(cluster.redis_ports[0]).ok("ACL", "SETUSER", "default", "off")
    time.sleep(2)  # A reading stays valid for that long.
    Client(cluster.redis_ports[1]).fails("NOAUTH", "SLOWLOG", "GET")
    Client(cluster.redis_ports[2]).fails("NOAUTH", "HELLO", 2)


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    perform(ThreeProxies(sys.argv[1]), idle_proxy_learns_of_first_change)
    return perform(ThreeProxies(sys.argv[1], PASSWORD), grant_holds_everywhere,
                   concurrent_changes_are_all_kept, connections_end_with_their_rights,
                   limit_is_stated, restart_keeps_users, backup_has_users, lockout_can_be_undone,
                   partitions_have_users)


if __name__ == "__main__":
    sys.exit(main())
