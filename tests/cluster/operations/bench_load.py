#!/usr/bin/env python3
"""`annulus bench load` measures a running cluster, and leaves its data as it was. No case depends
on how fast the machine is.

usage: bench_load.py ANNULUS init|page|dev|partitions|memif
"""

import json
import os
import re
import shutil
import sys
import time
import tomllib
from contextlib import contextmanager

from harness import ROOT
from harness.dev import Dev
from harness.nodes import Nodes
from harness.page import Page
from harness.ports import free_port
from harness.process import Process, kill, run, workspace
from harness.redis_clients import RedisClients, expect, require_clients
from harness.waiting import eventually

ANNULUS = os.path.abspath(sys.argv[1])
PAGE = Page(ROOT, "docs/operating/load-test.md")
SERVERS = ("server1", "server2", "server3")
BRIEF = ["--keys", 200, "--rate", 200, "--max-rate", 400, "--seconds", 0.5, "--read", 50]
ENDLESS = ["--keys", 200, "--rate", 20, "--seconds", 100]
READING = ["--keys", 200, "--rate", 1, "--read", 100]
# These include the names that other load generators use, and one that resembles those of a run.
USER_DATA = {"user:1": "Ada", "key:00000000": "zero", "annulus:bench:0:00000001": "mine"}


class Store:
    """A cluster with a user's keys in it."""

    def __init__(self, directory, port):
        self.directory, self.cli = directory, RedisClients(port).cli
        for key, value in USER_DATA.items():
            expect(self.cli("SET", key, value), "OK")

    def other_keys(self):
        return sorted(set(self.cli("KEYS", "*").split()) - set(USER_DATA))

    def expect_untouched(self):
        expect(self.other_keys(), [])
        for key, value in USER_DATA.items():
            expect((self.cli("GET", key), self.cli("TTL", key)), (value, "-1"))

    def measure(self, *words):
        """Returns the output of a run, its steps and its conclusion."""
        file = self.directory / "results.json"
        file.unlink(missing_ok=True)
        told = run(ANNULUS, "bench", "load", *words, "--json", file, cwd=self.directory)
        self.expect_untouched()
        *steps, conclusion = map(json.loads, file.read_text().splitlines())
        assert steps and all(step["commands_per_second"] > 0 for step in steps), told
        assert "# up to the median" in told and "have been removed" in told, told
        return told, steps, conclusion["config"]

    def expect_refusal(self, reason, *words, **options):
        told = run(ANNULUS, "bench", "load", *words, code=1, timeout=60, **options)
        assert reason in told and "commands/s" not in told, told

    @contextmanager
    def loaded(self, *words, **options):
        """Yields a run that has written all of its 200 keys, and those keys."""
        with Process([ANNULUS, "bench", "load", *words], **options) as load:
            eventually("the keys are written",
                       lambda: load.has_ended() or len(self.other_keys()) == 200)
            assert not load.has_ended(), load.output()
            yield load, self.other_keys()


def keys_go_after_ctrl_c(store, target):
    with store.loaded(*target, *ENDLESS) as (load, keys):
        assert all(re.fullmatch(r"annulus:bench:[0-9a-f]{16}:\d{8}", key) for key in keys), keys
        assert 500 < int(store.cli("TTL", keys[-1])) <= 601
        expect(load.interrupt(seconds=30), 1)
        load.said("have been removed", "interrupted")
    store.expect_untouched()


def keys_expire_after_a_kill(store, target):
    with store.loaded(*target, *BRIEF[:4], "--seconds", 1.5, "--ttl", 10) as (load, _):
        kill(load)
    eventually("the keys have expired", lambda: store.cli("DBSIZE") == str(len(USER_DATA)))
    store.expect_untouched()


def keys_outlive_a_long_run(store, target):
    with store.loaded(*target, *READING, "--ttl", 12) as (load, keys):
        first = int(store.cli("PEXPIRETIME", keys[0]))
        eventually("the key gets a new TTL", lambda: int(store.cli("PEXPIRETIME", keys[0])) > first,
                   seconds=20)
        load.interrupt()
    store.expect_untouched()


def ttl_is_whole_on_an_idle_cluster(store, target):
    """The store's clock pauses until a proxy sends a command, so none may come before the keys."""
    time.sleep(6)
    started = time.monotonic()
    with Process([ANNULUS, "bench", "load", *target, *READING, "--seconds", 1]) as load:
        load.said("busiest stage")
        ttl = int(store.cli("TTL", store.other_keys()[0]))
        assert 598 - (time.monotonic() - started) <= ttl <= 601, ttl
    store.expect_untouched()


def damaged_key_voids_the_step(store, target):
    """The only step reads hardly any key, so the check of all keys has to notice. To the
    native load, zeros in these bits are the value of an earlier write."""
    for reason, command, *arguments in (("has disappeared", "DEL"),
                                        ("written last", "BITFIELD", "SET", "u32", "64", "0")):
        with store.loaded(*target, *READING, "--max-rate", 1, "--seconds", 8) as (load, keys):
            assert store.cli(command, keys[-1], *arguments).isdigit()
            expect(load.wait(30), 1)
            load.said(reason)
        store.expect_untouched()


def latency_counts_from_the_schedule(store, target, one_in_flight):
    """Each command is sent later than the one before, although its own reply is quick."""
    told, steps, conclusion = store.measure(*target, *one_in_flight, "--keys", 20,
                                            "--rate", 50_000_000, "--seconds", 0.4)
    assert all(0 < step["extra"]["generator_busy_percent"] <= 100 for step in steps), told
    assert not any(step["extra"]["kept_up"] for step in steps), told
    assert max(step["latency_us"]["p50"] for step in steps) > 100_000, told
    assert "fell behind" in told and conclusion["limit"] not in ("unknown", "not_reached"), told


def full_store_is_refused(store, target):
    expect(store.cli("CONFIG", "SET", "maxmemory-policy", "allkeys-random"), "OK")
    store.expect_refusal("could fill the store or cause eviction", *target, "--keys", 5_000_000)
    assert "evicted_keys:0" in store.cli("INFO", "stats")
    expect(store.cli("CONFIG", "SET", "maxmemory-policy", "noeviction"), "OK")
    store.expect_untouched()


def common_cases(store, target, one_in_flight):
    keys_go_after_ctrl_c(store, target)
    damaged_key_voids_the_step(store, target)
    full_store_is_refused(store, target)
    latency_counts_from_the_schedule(store, target, one_in_flight)
    keys_expire_after_a_kill(store, target)


def start_cluster_of_init(directory):
    """Returns its servers, their Redis port and its store."""
    port, servers = free_port(), Nodes(ANNULUS, directory)
    servers.run("init", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--dir", directory, "--data-dir",
                "data", "--log-mb", 16, "--memory-mb", 64, "--port", free_port(), "--redis-port",
                port, "--sentinel-port", port + 1, "--metrics-port", free_port())
    process = f'[process]\nidle = "sleep"\nruntime = "{directory}"\n'
    servers.file.write_text(servers.file.read_text().replace("[process]\n", process))
    for name in SERVERS:
        servers.start(name, "--auto")
    servers.wait_until_healthy()
    os.environ["REDISCLI_AUTH"] = (directory / "redis-password").read_text().strip()
    return servers, port, Store(directory, port)


def init(directory):
    """The manual's commands run on the cluster of `annulus init`."""
    servers, port, store = start_cluster_of_init(directory)
    [redis] = PAGE.commands("Through the Redis port")
    [native] = PAGE.commands("With the native client")
    for command in (redis.replace("10.0.0.1", f"127.0.0.1 --port {port}"), native):
        # No telemetry socket is in that directory, as on another machine.
        told, steps, conclusion = store.measure(*command.split()[3:], *BRIEF, "--dir", "elsewhere")
        assert "transport udp, MTU 1280, durability disk" in told, told
        assert "counters  server1, server2, server3\n" in told, told
        expect((conclusion["value_bytes"], steps[0]["extra"]["offered_per_second"]), ("100", 200))
        assert re.match(r"(acceptor|replica|proxy|server)\d\.", steps[0]["config"]["busiest_stage"])

    store.expect_refusal("the password is missing or wrong", "--port", port,
                         env={**os.environ, "ANNULUS_PASSWORD": "wrong"})
    common_cases(store, ["--config", servers.file], ["--outstanding", 1])
    with store.loaded("--config", servers.file, *ENDLESS) as (load, _):
        servers.kill(*SERVERS)
        expect(load.interrupt(), 1)
        load.said("could not be removed", "they expire within 600 s")
    store.expect_refusal("check that the cluster runs", "--config", servers.file)
    store.expect_refusal("cannot connect", "--port", port)


def take_page(directory):
    """Returns the page, which must stand alone and have nothing of the user's."""
    file = directory / "first-run.html"
    html = file.read_text()
    file.unlink()
    secrets = [word for name in ("cluster.key", "redis-password")
               for line in (directory / name).read_text().splitlines()
               if not line.startswith("#") for word in line.split()]
    assert len(secrets) >= 2 and not re.search(r"<script|src=|href=|url\(", html), html
    for private in (*secrets, *USER_DATA, *USER_DATA.values()):
        assert not re.search(rf"\b{re.escape(private)}\b", html), private
    return html


def page_has_the_conditions_of_its_steps(html):
    assert ", encrypted</td>" in html, html
    # Older traces would be those of the step before.
    assert max(map(int, re.findall(r"(\d+)\s+s\s+ago", html))) <= 3, html


def page_replaces_only_a_page(store, command):
    directory, brief = store.directory, [*command[:-1], "a page.html", *BRIEF]
    (directory / "a page.html").write_text("my notes\n")
    store.expect_refusal("is not a page", *brief, cwd=directory)
    expect((directory / "a page.html").read_text(), "my notes\n")
    (directory / "a page.html").unlink()
    told = run(ANNULUS, "bench", "load", *brief, "--json", "./a page.html", code=1, cwd=directory)
    assert "would replace the results" in told, told
    for _ in range(2):
        store.measure(*brief)
        expect((directory / "a page.html").read_text().count("<h1>"), 1)


def full_disk_fails_the_run(store, command):
    told = run(ANNULUS, "bench", "load", *command[:-1], "/dev/full", *BRIEF, code=1,
               cwd=store.directory)
    assert "cannot write '/dev/full'" in told and "Open " not in told, told
    store.expect_untouched()


def page_reports_keys_that_stay(store, port):
    expect(store.cli("ACL", "SETUSER", "bench", "on", ">word", "~*", "+@all"), "OK")
    with store.loaded("--port", port, "--user", "bench", "--keys", 200, "--rates", 20, "--seconds",
                      5, "--page", store.directory / "first-run.html",
                      env={**os.environ, "ANNULUS_PASSWORD": "word"}) as (load, keys):
        expect(store.cli("ACL", "SETUSER", "bench", "-del"), "OK")
        expect(load.wait(60), 1)
    expect(store.cli("DEL", *keys), "200")
    html = take_page(store.directory)
    assert "could not be removed" in html and "ended early" not in html, html


def page_admits_that_servers_were_not_asked(store, servers, command):
    port = str(tomllib.loads(servers.file.read_text())["process"]["metrics"]).split(":")[-1]
    store.measure(*command, *BRIEF, "--dir", "elsewhere", "--metrics", f"127.0.0.1:{port}")
    html = take_page(store.directory)
    assert "only 1 of the 3 servers" in html, html
    assert "no card and no disk" in html and "acceptor1: disk" not in html, html


def page_after_a_death_and_ctrl_c(store, servers, command):
    """The server has answered in every step that is on the page."""
    with Process([ANNULUS, "bench", "load", *command, "--keys", 200, "--rates", "100,20,20",
                  "--seconds", 4], cwd=store.directory) as load:
        load.said("busiest stage")
        servers.kill("server3")
        expect(load.interrupt(), 1)
    html = take_page(store.directory)
    for part in "ended early: interrupted", "<tr><td>100</td>", "No answer came from server3.":
        assert part in html, (part, html)


def page(directory):
    """One command writes the page of a first run, also if a server is down or the run fails."""
    servers, port, store = start_cluster_of_init(directory)
    rates = ["--keys", 200, "--rates", "100,300", "--seconds", 2]
    native, redis = (
        command.replace("10.0.0.1", f"127.0.0.1 --port {port}").split()[3:] for command
        in Page(ROOT, "docs/operating/first-run.md").commands("A first run on your hardware"))
    for command in native, redis:
        told, steps, _ = store.measure(*command, *rates)
        expect([step["extra"]["offered_per_second"] for step in steps], [100, 300])
        html = take_page(directory)
        for part in ("<polyline", "<tr><td>300</td>", "durability disk", "encrypted", "TYPICAL",
                     "SLOW 1", "replica3.worker", "<td>server2</td><td>kernel UDP</td><td>1280",
                     "<td>acceptor1: disk</td>", "has checked server1, server2, server3."):
            assert part in html, (part, html)
        assert "No answer came" not in html, html
        page_has_the_conditions_of_its_steps(html)

    page_replaces_only_a_page(store, native)
    full_disk_fails_the_run(store, native)
    page_reports_keys_that_stay(store, port)
    page_admits_that_servers_were_not_asked(store, servers, native)
    store.expect_refusal("name another file with --page", *native[:-1], "missing/page.html",
                         cwd=directory)
    store.expect_refusal("excludes", *native, *rates, "--rate", 5, cwd=directory)
    (directory / "commands").write_text("user:1 Ada\n")
    store.expect_refusal("'user:1 Ada' failed", *native, "--service", "kv", "--writes", "commands",
                         cwd=directory)
    assert "ended early" in take_page(directory)

    page_after_a_death_and_ctrl_c(store, servers, native)
    eventually("the others serve", lambda: store.cli("SET", "user:1", "Ada") == "OK")
    # No telemetry socket is in that directory, as on another machine.
    store.measure(*native, *rates, "--dir", "elsewhere")
    html = take_page(directory)
    for part in "No answer came from server3.", "replica2.worker", "SLOW 1", "no card and no disk":
        assert part in html, (part, html)


def restricted_user(store, target):
    rules = re.search(r"the rules `(.*?)`", PAGE.sections["Through the Redis port"])[1].split()
    expect(store.cli("ACL", "SETUSER", "bench", "on", ">word", *rules), "OK")
    file = store.directory / "password"
    file.touch(0o600)
    file.write_text("word\n")
    login = [*target, *BRIEF, "--user", "bench", "--password-file", file]
    store.measure(*login)
    expect(store.cli("ACL", "SETUSER", "bench", "-del"), "OK")
    store.expect_refusal("DEL failed: NOPERM", *login)
    store.expect_untouched()


def tls(directory):
    certificate, key = directory / "proxy.crt", directory / "proxy.key"
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
        "-subj", "/CN=proxy", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out",
        certificate)
    with Dev(ANNULUS, "--runtime", directory, "--tls-cert-file", certificate, "--tls-key-file",
             key).wait_until_ready() as cluster:
        load = [ANNULUS, "bench", "load", "--port", cluster.port, *BRIEF]
        assert "add --tls" in run(*load, code=1)
        assert "is not trusted" in run(*load, "--tls", code=1)
        assert "with TLS" in run(*load, "--tls", "--cacert", certificate)


def dev(directory):
    """A cluster within one process is reached by its Redis port alone."""
    with Dev(ANNULUS, "--runtime", directory).wait_until_ready() as cluster:
        store, target = Store(directory, cluster.port), ["--port", cluster.port]
        plot = ["--plot", "load.png"] if shutil.which("gnuplot") else []
        told, *_ = store.measure(*target, *BRIEF, *plot)
        assert f"counters  dev-{cluster.port}\n" in told and "durability memory" in told, told
        assert not plot or (directory / "load.png").read_bytes().startswith(b"\x89PNG")
        common_cases(store, target, ["--connections", 1, "--pipeline", 1])
        keys_outlive_a_long_run(store, target)
        restricted_user(store, target)
        for reason, words in (("--batch is for the native client", ["--batch", 4]),
                              ("must not exceed --max-rate", ["--rate", 9, "--max-rate", 8]),
                              ("make --ttl at least", ["--ttl", 5]),
                              ("raise --keys", ["--keys", 10]),
                              ("--metrics: ", ["--metrics", "no port"])):
            store.expect_refusal(reason, *target, *words)
        with store.loaded(*target, *ENDLESS) as (load, _):
            kill(cluster)
            expect(load.wait(60), 1)
            load.said("closed the connection", "they expire within 600 s")
    tls(directory)


def partitions(directory):
    """Both clients reach every partition, and ignore another cluster on the same machine."""
    with Dev(ANNULUS, "--processes", "--partitions", 2, "--replicas", 1,
             directory=directory).wait_until_ready() as cluster:
        store, config = Store(directory, cluster.port), ["--config", directory / "cluster.toml"]
        ttl_is_whole_on_an_idle_cluster(store, config)
        with Dev(ANNULUS, "--runtime", directory).wait_until_ready():
            for target in (config, ["--port", cluster.port]):
                told, *_ = store.measure(*target, *BRIEF)
                assert re.search(r"counters  server\d(, server\d)+\n", told), told
        keys_go_after_ctrl_c(store, config)
        store.expect_refusal("--value-bytes up to", *config, "--value-bytes", 100_000)
        store.expect_refusal("omit --device", *config, "--device", "net_null0")


def memif(directory):
    """The hub has no spare port, so the client gets that of a server that the cluster can lose."""
    with Dev(ANNULUS, "--processes", "--transport", "memif",
             directory=directory).wait_until_ready() as cluster:
        store, file = Store(directory, cluster.port), directory / "cluster.toml"
        store.expect_refusal("give --device and --address", "--config", file)
        config = tomllib.loads(file.read_text())
        spare = next(server for server in config["servers"] if "proxy1" not in server["nodes"])
        host = config["acceptors"][0]["address"].rsplit(".", 1)[0]
        kill(cluster.pids()[spare["name"]])
        told, _, conclusion = store.measure("--config", file, *BRIEF, "--device", spare["device"],
                                            "--address", f"{host}.9:4000")
        expect(conclusion["transport"], "dpdk")
        assert f"No counters came from {spare['name']};" in told, told


if __name__ == "__main__":
    require_clients()
    with workspace() as folder:
        os.environ["RUNTIME_DIRECTORY"] = str(folder)
        cases = {"init": init, "page": page, "dev": dev, "partitions": partitions, "memif": memif}
        cases[sys.argv[2]](folder)
