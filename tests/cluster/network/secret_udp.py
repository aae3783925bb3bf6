#!/usr/bin/env python3
"""Follows docs/operating/security.md with docs/examples/servers-udp.toml on loopback, and makes the
mistakes that an operator can make with a secret.

usage: secret_udp.py ANNULUS KV_CLIENT
"""

import re
import socket
import subprocess
import sys
import tomllib

from harness.example_file import small_example_in_memory
from harness.nodes import perform
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import ask
from harness.waiting import eventually
from harness.wire import GREETING_ANSWER, frame_of_version
from secret_cluster import (PAGE, SERVERS, SecretCluster, backup_needs_the_secret,
                            key_is_rotated_under_load, servers_start)

SECRET_LINE = r"(?m)^secret_file = .*\n"
STATUS = "annulus cluster status --config cluster.toml"


class Loopback(SecretCluster):
    def __init__(self, annulus, kv_client):
        text, port = small_example_in_memory()
        self.kv_client, self.clients = kv_client, RedisClients(port)
        super().__init__(annulus, text + "command_deadline_ms = 60000\nwait_while_unready = true\n"
                         '[[services]]\nname = "kv"')

    def connect(self):
        return socket.create_connection(("127.0.0.1", int(self.clients.port)), timeout=100)

    def restart_with(self, server, text):
        self.kill(server)
        self.path(server).write_text(text)
        self.start(server)


def bad_files_are_refused(cluster):
    """The check of the configuration and the node name the file and the fix."""
    assert "exists already" in cluster.type("annulus keygen cluster.key", status=1)
    secret = cluster.secret("server1")
    for spoil, fix in ((lambda: secret.chmod(0o644), "chmod"), (secret.unlink, "keygen"),
                       (lambda: secret.write_text("password"), "line 1 is not")):
        spoil()
        for command in ("config check cluster.toml", "node --config cluster.toml --name server1"):
            told = cluster.type(f"annulus {command}", "server1", status=1)
            assert str(secret) in told and fix in told, told
        cluster.copy_secret("server1")


def native_client_has_the_secret(cluster):
    """It takes the secret from the configuration."""
    told = subprocess.check_output([cluster.kv_client, cluster.path("admin")], timeout=120)
    expect(told, b"greeting: hello\nincrements: 1000\n")


def strangers_are_told_why(cluster):
    """A tool without the secret, with another one or of another cluster learns only the reason."""
    elsewhere = cluster.text.replace(f'"{cluster.directory}"', f'"{cluster.directory}/none"')
    for text, own_key, reason, logged in (
            (re.sub(SECRET_LINE, "", elsewhere), False, "has a cluster secret", "has no cluster"),
            (elsewhere, True, "does not have key", "uses key"),
            (elsewhere.replace("id = 7311", "id = 7312"), False, "belongs to cluster 0x1c8f",
             "cannot verify")):
        cluster.stranger(text, own_key)
        eventually(reason, lambda: reason in cluster.type(STATUS, "stranger", status=None))
        cluster.said("server1", logged)


def other_release_is_told(cluster):
    """It gets an answer that it recognizes, and the node says so too."""
    host, port = tomllib.loads(cluster.text)["acceptors"][0]["address"].split(":")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.settimeout(30)
        other.sendto(frame_of_version(7), (host, int(port)))
        answer = other.recv(2000)
    assert len(answer) >= 80 and answer[:4] == b"ANNU" and answer[5] == GREETING_ANSWER, answer
    cluster.said("server1", f"uses wire version 7, but this release uses {answer[4]}")


def changes_need_the_secret(cluster):
    """The socket alone does not remove a member."""
    remove = "annulus cluster remove replica2 --config cluster.toml"
    epoch = ask(cluster.directory, "acceptor1", "/members")["epoch"]
    cluster.stranger(re.sub(SECRET_LINE, "", cluster.text))
    assert "needs the cluster's secret" in cluster.type(remove, "stranger", status=1)
    cluster.stranger(cluster.text, own_key=True)
    assert "not made with the secret" in cluster.type(remove, "stranger", status=1)
    cluster.secret("stranger").unlink()
    assert "secret cannot be read" in cluster.type(remove, "stranger", status=1)
    expect(ask(cluster.directory, "acceptor1", "/members")["epoch"], epoch)


def damaged_file_changes_nothing(cluster):
    """A running node keeps its keys."""
    cluster.secret("server3").write_text("")
    cluster.said("server3", "it has no current key", "This process keeps its current key")
    expect(cluster.clients.cli("SET", "k", "v"), "OK")
    cluster.copy_secret("server3")


def server_without_the_secret_stays_out(cluster):
    """Both sides say so, and the others serve."""
    cluster.restart_with("server2", re.sub(SECRET_LINE, "", cluster.text))
    cluster.said("server2", "has a cluster secret, but this process has none")
    eventually("server1 names acceptor2", lambda: re.search(
        "acceptor2 at .* has no cluster secret", cluster.log("server1").read_text()))
    expect(cluster.clients.cli("GET", "k"), "v")


def encryption_is_turned_on(cluster):
    """A rolling restart turns it off, and another with the default turns it on."""
    for server in ("server2", "server1", "server3"):
        cluster.restart_with(server, re.sub(SECRET_LINE, r"\g<0>encrypt = false\n", cluster.text))
        cluster.said(server, "\nready\n", seconds=100)
        cluster.is_healthy()
    for server in ("server2", "server1", "server3"):
        cluster.restart_with(server, re.sub(SECRET_LINE, PAGE.file("Setting up"), cluster.text))
        cluster.said(server, "\nready\n", seconds=100)
        cluster.is_healthy()
    assert cluster.count("server2", "accepted_unencrypted") > 0
    before = [cluster.count(server, "accepted_unencrypted") for server in SERVERS]
    expect(cluster.clients.cli("GET", "greeting"), "hello")
    expect(cluster.clients.cli("SET", "long", "v" * 40_000), "OK")
    expect([cluster.count(server, "accepted_unencrypted") for server in SERVERS], before)


def holder_changes_the_members(cluster):
    """With the secret, the same request is carried out."""
    cluster.type("annulus cluster remove replica2 --config cluster.toml --seconds 100")
    cluster.said("server2", "replica2: was removed")


def main():
    require_clients()
    return perform(Loopback(*sys.argv[1:3]), bad_files_are_refused, servers_start,
                   native_client_has_the_secret, strangers_are_told_why, other_release_is_told,
                   changes_need_the_secret, backup_needs_the_secret, key_is_rotated_under_load,
                   damaged_file_changes_nothing, server_without_the_secret_stays_out,
                   encryption_is_turned_on, holder_changes_the_members)


if __name__ == "__main__":
    sys.exit(main())
