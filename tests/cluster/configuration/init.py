#!/usr/bin/env python3
"""`annulus init` writes a complete folder or nothing. runbooks.py runs a cluster from one.

usage: init.py ANNULUS
"""

import os
import re
import sys
import tomllib

from harness.process import run, workspace
from harness.redis_clients import expect

HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


def contents(folder):
    return {path.name: path.read_text() for path in folder.iterdir()}


def long_form(annulus, folder):
    return tomllib.loads(run(annulus, "config", "show", folder / "cluster.toml"))


def choices_are_safe(annulus, folder):
    told = run(annulus, "init", *HOSTS, "--dir", folder)
    assert "annulus@server3" in told and "warning" not in told, told
    files = contents(folder)
    assert sum(not line.startswith("#") for line in files["cluster.toml"].splitlines()) <= 32
    for secret in ("cluster.key", "redis-password"):
        expect((folder / secret).stat().st_mode & 0o777, 0o600)
    shown = long_form(annulus, folder)
    expect([shown["cluster"][key] for key in ("durability", "dissemination", "hash_tags")],
           ["disk", "fanout", True])
    expect(shown["cluster"]["secret_file"], str(folder / "cluster.key"))
    expect([shown["process"][key] for key in ("proxy_threads", "metrics")],
           ["auto", "0.0.0.0:9464"])
    expect([(proxy["sentinel_listen"], proxy["password_file"]) for proxy in shown["proxies"]],
           [(f"{host}:26379", str(folder / "redis-password")) for host in HOSTS])
    run(annulus, "init", *HOSTS, "--dir", folder / "second")
    expect(files.items() & contents(folder / "second").items(), set())


def a_shell_reads_the_printed_paths(annulus, folder):
    for name in ("R&D", "ada's cluster", "prod$HOME", "cluster(2)"):
        told = run(annulus, "init", *["127.0.0.1"] * 3, "--dir", folder / name)
        word = re.search(r"node --config (.*) --name server1", told)[1]
        expect(run("sh", "-c", f"printf %s {word}"), str(folder / name / "cluster.toml"))


def memory_limit_is_written_and_printed(annulus, folder):
    def limit(name, *words):
        told = run(annulus, "init", *words, "--dir", folder / name)
        kv, btree = tomllib.loads(contents(folder / name)["cluster.toml"])["services"]
        expect((kv["name"], btree["name"]), ("kv", "btree"))
        assert f"limited to {kv['memory_mb']} MiB" in told, told
        needed, present = map(int, re.search(r"up to (\d+) MiB .* has (\d+) MiB", told).groups())
        assert "--memory-mb" in words or present * 0.9 < needed <= present, told
        return kv["memory_mb"]

    expect(limit("given", *HOSTS, "--memory-mb", 100), 100)
    expect(limit("for_larger", *HOSTS, "--memory-mb", 131_072), 131_072)
    shown = long_form(annulus, folder / "for_larger")
    expect((shown["services"][1]["memory_mb"], shown["limits"]["retain_mb"]), (512, 128))
    installed_mb = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") >> 20
    assert (limit("shared", *["127.0.0.1"] * 3) < limit("chosen", *HOSTS) <= installed_mb / 4)
    chosen = limit("large", "127.0.0.1", "--data-dir", "data")
    file = folder / "large/cluster.toml"
    assert "memory_mb" not in run(annulus, "config", "check", file)
    # `config check` uses the sum of `init`, so it warns of a limit that is one step higher.
    file.write_text(file.read_text().replace(f'"kv"\nmemory_mb = {chosen}\n',
                                             f'"kv"\nmemory_mb = {chosen + 16}\n'))
    assert "before writes are refused" in run(annulus, "config", "check", file)


def package_file_is_the_default(annulus, _):
    """install/units.py uses that file. Here the commands only show their help."""
    for command in ("node", "proxy", "prepare", "doctor", "config check", "config show", "backup",
                    "backup repartition", "restore", "cluster status", "cluster wait",
                    "cluster add", "cluster remove", "cluster replace", "cluster move",
                    "cluster upgrade", "cluster recover"):
        told = run(annulus, *command.split(), "--help")
        assert re.search(r"--config TEXT ?[=\[]/etc/annulus/cluster.toml", told), told
    assert "--name is required" in run(annulus, "node", code=1)


def devices_and_names(annulus, folder):
    device = "0000:01:00.0,port=1"
    run(annulus, "init", "--device", device, "--client-hosts", "db1,db2,db3", *HOSTS,
        "--dir", folder / "named")
    assert '\nbind = "0.0.0.0"' in contents(folder / "named")["cluster.toml"]
    run(annulus, "init", "--device", device, "--client-hosts", "10.1.0.1,10.1.0.2,10.1.0.2",
        f"east={HOSTS[0]}", *HOSTS[1:], "--dir", folder)
    shown = long_form(annulus, folder)
    expect([(server["name"], server["device"]) for server in shown["servers"]],
           [("east", device), ("server2", device), ("server3", device)])
    expect([proxy["listen"] for proxy in shown["proxies"]],
           ["10.1.0.1:6379", "10.1.0.2:6379", "10.1.0.2:6380"])


def nothing_is_overwritten(annulus, folder):
    for name in ("cluster.toml", "cluster.key", "redis-password"):
        (folder / name).write_text("old")
        assert "exists already" in run(annulus, "init", *HOSTS, "--dir", folder, code=1)
        expect(contents(folder), {name: "old"})
        (folder / name).unlink()


def bad_input_writes_nothing(annulus, folder):
    for words, advice in (([], "name 3 hosts"), ([HOSTS[0]], "its own machine"),
                          (["10.0.0.3:4000"], "without a port"), (["0.0.0.0"], "not the host"),
                          ([""], "not the host"), (['a"b=10.0.0.3'], "not a server name"),
                          (["server1=10.0.0.3"], "used twice"), (["127.0.0.1"], "loopback"),
                          ([HOSTS[2], "--device", "eth0"], "eth0"),
                          ([HOSTS[2], "--client-hosts", "a,b"], "one host for each"),
                          ([HOSTS[2], "--data-dir", ""], "is empty"),
                          ([HOSTS[2], "--memory-mb", "0"], "--memory-mb"),
                          ([HOSTS[2], "--metrics-port", "6379"], "--metrics-port"),
                          ([HOSTS[2], "--redis-port", "26379"], "are the same")):
        told = run(annulus, "init", "--dir", folder / "new", *HOSTS[:2], *words, code=1)
        assert advice in told and not contents(folder), (words, told)


if __name__ == "__main__":
    for case in (choices_are_safe, a_shell_reads_the_printed_paths,
                 memory_limit_is_written_and_printed, package_file_is_the_default,
                 devices_and_names, nothing_is_overwritten, bad_input_writes_nothing):
        with workspace() as directory:
            case(sys.argv[1], directory)
