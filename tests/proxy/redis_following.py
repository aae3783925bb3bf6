#!/usr/bin/env python3
"""Follows Debian's redis-server into three servers with the commands of docs/redis/following.md,
under load and through failures of both sides and of the follower, and cuts over. It also runs an
import and an export through a proxy that is not ready.

usage: redis_following.py ANNULUS
"""

import os
import random
import shutil
import signal
import socket
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

from harness import ROOT
from harness.config import Config
from harness.nodes import Nodes, perform
from harness.page import Page
from harness.ports import free_port
from harness.process import Process, kill
from harness.servers import SKIPPED, Connection, Server, encode, reply_end
from harness.waiting import eventually
from redis_migration import (ANNULUS, LIBRARY, REDIS_OPTIONS, Client, clock_ms, content, expect,
                             expect_same, fill, run)
from redis_tls import running

REFUSALS = (b"-LOADING", b"-UNAVAILABLE")
PAGE = Page(ROOT, "docs/redis/following.md")
BOOKMARK = b"annulus:follow:bookmark"
SERVERS = ("server1", "server2", "server3")
SCRIPT = """
local count = redis.call('INCR', KEYS[1])
redis.call('RPUSH', KEYS[2], count .. ':' .. redis.call('TIME')[2])
redis.call('SELECT', 5)
redis.call('HINCRBY', 'script:totals', count % 7, count)"""


class Cluster(Nodes):
    def __init__(self):
        super().__init__(ANNULUS)
        config = Config(self.directory, log_mb=128, process={"idle": "sleep"}, durability="disk",
                        mtu=9000)
        for k, server in enumerate(SERVERS, 1):
            config.add_node(f"acceptor{k}")
            config.add_node(f"replica{k}")
            config.add_node(f"proxy{k}", command_deadline_ms=60_000)
            config.add_server(server, [f"acceptor{k}", f"replica{k}", f"proxy{k}"])
        self.file.write_text(config.text())
        self.ports = dict(zip(SERVERS, config.redis_ports.values()))
        for server in SERVERS:
            self.start(server, "--bootstrap")

    def client(self):
        """The third server is never killed."""
        return PatientClient(SimpleNamespace(port=self.ports["server3"]))


class PatientClient(Client):
    """Repeats a refused command, because on a busy machine a proxy may be unready for a moment. It
    reads a long reply in one pass."""

    def __init__(self, server):
        super().__init__(server)
        self.input = self.socket.makefile("rb")

    def read(self):
        line = self.input.readline()[:-2]
        kind, rest = line[:1], line[1:]
        assert kind, "the server closed the connection"
        if kind in b"$*" and int(rest) >= 0:
            return (self.input.read(int(rest) + 2)[:-2] if kind == b"$" else
                    [self.read() for _ in range(int(rest))])
        return line if kind == b"-" else rest

    def __call__(self, *words):
        def attempt():
            self.send(encode(*words))
            reply = self.read()
            return not (isinstance(reply, bytes) and reply.startswith(REFUSALS)) and [reply]
        return eventually(f"{words[0]} is executed", attempt)[0]

    def key_count(self):
        """A proxy that is not ready answers INFO without that section."""
        text = eventually("INFO counts the keys",
                          lambda: b"# Keyspace" in (told := self("INFO", "keyspace")) and told)
        return sum(int(part.split(b",")[0]) for part in text.split(b"keys=")[1:])


@contextmanager
def source(*options):
    command = ["redis-server", "--port", "{port}", "--dir", "{directory}", *REDIS_OPTIONS, *options]
    with Server(command) as server, PatientClient(server) as redis:
        yield redis


def typed(line, redis, ports=()):
    """Returns a command of the page for a shell, with the ports of this test."""
    replaced = {"annulus import": f"exec {ANNULUS} import", ":6380": f":{redis.port}",
                "-p 6380": f"-p {redis.port}"}
    for k, port in enumerate(ports, 1):
        replaced[f"10.0.0.{k}:6379"] = f"127.0.0.1:{port}"
    for old, new in replaced.items():
        line = line.replace(old, new)
    return ["bash", "-c", line]


def follow_command(redis, port, *options):
    return [ANNULUS, "import", "--follow", f"redis://127.0.0.1:{redis.port}", "--port", port,
            *options]


def info(client, section):
    lines = client("INFO", section).decode().splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def catch_up(redis, annulus):
    token = random.randbytes(8).hex().encode()
    redis.run_all([["SELECT", 0], ["SET", "token", token]])
    annulus("SELECT", 0)
    eventually("the follower has caught up", lambda: annulus("GET", "token") == token)


def said_times(process, text, times):
    process.wait_for(f"'{text}' {times} times", lambda output: output.count(text) >= times)


def full_content(client, key):
    if client("TYPE", key) != b"stream":
        return content(client, key)
    groups = client("XINFO", "GROUPS", key)
    return (groups, client("XRANGE", key, "-", "+", "COUNT", 1_000), client("XLEN", key),
            [entry[:2] + entry[3:] for group in groups
             for entry in client("XPENDING", key, group[1], "-", "+", 1_000)])


def everything(client):
    """Reads with ordinary commands, so it shares nothing with the comparison of the cut-over."""
    found = {"libraries": sorted(library[-1] for library in client("FUNCTION", "LIST", "WITHCODE"))}
    for database in reversed(range(16)):
        client("SELECT", database)
        keys = client("KEYS", "*")
        if many := sorted(key for key in keys if key.startswith(b"many:")):
            found[database, "many"] = many, client("MGET", *many)
        for key in set(keys) - set(many):
            value = client("PFCOUNT", key) if key == b"visitors" else full_content(client, key)
            found[database, key] = value, client("PEXPIRETIME", key)
    return found


def mixed_writes(chance, number):
    """Most of these would leave a trace if they were lost, repeated or reordered."""
    def key(kind):
        return f"{kind}:{chance.randrange(4)}"
    events, lease = key("events"), key("lease")
    return [
        ["SELECT", chance.choice((0, 3, 9))], ["INCR", key("counter")],
        ["APPEND", key("log"), f"{number},"], ["INCRBYFLOAT", key("float"), 0.1],
        ["SETBIT", key("bits"), chance.randrange(999), 1], ["PFADD", "visitors", number],
        ["PFCOUNT", "visitors"], ["GEOADD", key("places"), number % 180, number % 80, number % 9],
        ["RPUSH", "queue", number, -number], ["BLMOVE", "queue", key("done"), "LEFT", "RIGHT", 1],
        ["HINCRBY", key("hash"), number % 50, 1], ["SADD", "pool", number, -number],
        ["SPOP", "pool"], ["SMOVE", "pool", key("set"), number],
        ["ZINCRBY", key("scores"), 1.5, number % 50], ["ZPOPMIN", key("scores")],
        ["ZUNIONSTORE", "ranking", 2, "scores:0", "scores:1"], ["COPY", "pool", "copy", "REPLACE"],
        ["XADD", events, "MAXLEN", "~", 150, "*", "number", number],
        ["XREADGROUP", "GROUP", "g", key("reader"), "COUNT", 1, "STREAMS", events, ">"],
        ["SET", f"brief:{number}", "v", "PX", chance.randrange(1, 200)],
        ["SETEX", key("session"), 10_000, number], ["EXPIRE", key("hash"), 10_000],
        ["MULTI"], ["SET", lease, number, "PX", 20], ["APPEND", lease, "+"],
        chance.choice([["PERSIST", lease], ["GETEX", lease, "EX", 10_000]]),
        ["DECRBY", "account:a", 3], ["INCRBY", "account:b", 3], ["EXEC"],
        ["EVAL", SCRIPT, 2, "script:count", key("script:log")], ["PUBLISH", "news", number]]


class Load(threading.Thread):
    def __init__(self, redis):
        super().__init__(daemon=True)
        self.client, self.rounds, self.stopping = Client(redis), 0, threading.Event()
        for database in (0, 3, 9):
            self.client.run_all([["SELECT", database], *(
                ["XGROUP", "CREATE", f"events:{k}", "g", 0, "MKSTREAM"] for k in range(4))])
        self.start()

    def run(self):
        chance = random.Random(1)
        while not self.stopping.wait(0.003):
            self.client.run_all(mixed_writes(chance, self.rounds + 1))
            self.rounds += 1

    def advance(self):
        wanted = self.rounds + 60
        eventually("the load goes on", lambda: self.rounds >= wanted)

    def stop(self):
        assert self.is_alive()
        self.stopping.set()
        self.join()


def survive_failures(cluster, redis, annulus, load, follow):
    """Returns the follower that runs at the end."""
    follower = Process(follow, Path("first-follower.log"))
    follower.said("Loaded", "following:", "lag")
    new_id = [["MULTI"], ["REPLICAOF", "127.0.0.1", free_port()], ["REPLICAOF", "NO", "ONE"],
              ["EXEC"]]
    for resumed, cut in enumerate([[["CLIENT", "KILL", "TYPE", "replica"]], new_id], 1):
        load.advance()
        redis.run_all(cut)
        said_times(follower, "has resumed its stream", resumed)
    assert info(redis, "replication")["master_replid2"].strip("0")
    load.advance()
    cluster.kill("server1")
    follower.said("Connected to the cluster at")
    load.advance()
    catch_up(redis, annulus)
    kill(follower)
    # These times pass before the cluster learns that the source has prolonged them.
    redis.run_all([["MULTI"], ["SET", "persisted", "v", "PX", 50], ["PERSIST", "persisted"],
                   ["RPUSH", "prolonged", "v"], ["PEXPIRE", "prolonged", 50],
                   ["EXPIRE", "prolonged", 10_000], ["EXEC"], ["SWAPDB", 0, 3],
                   ["FUNCTION", "LOAD", LIBRARY.replace("library_code", "second") % 8]])
    load.advance()
    follower = Process(follow, Path("follower.log"))
    catch_up(redis, annulus)
    assert annulus("EXISTS", "persisted", "prolonged") == b"0", "SWAPDB has moved them"
    annulus("SELECT", 3)
    assert annulus("EXISTS", "persisted", "prolonged") == b"2"
    assert info(redis, "stats")["sync_full"] == "1", "a second snapshot would hide lost writes"
    return follower


def find_planted_differences(redis, annulus, cut_over):
    redis.run_all([["SELECT", 0], ["HSET", "cart:7", "apples", 2], ["EXPIRE", "cart:7", 10_000]])
    catch_up(redis, annulus)
    plants = [(0, ["HSET", "cart:7", "apples", 3], "has another value"),
              (0, ["PERSIST", "session:1"], "has another expiry time"),
              (0, ["SET", "queue", "text"], "has another type"),
              (3, ["LSET", "list:large", -2, "changed"], "has another value"),
              (15, ["XACK", "stream:small", "workers", "25-9223372036854775808"],
               "has another value"),
              (15, ["DEL", "string:1"], "is missing in the cluster"),
              (7, ["SET", "stray", "v"], "is only in the cluster")]
    for database, command, _ in plants:
        annulus("SELECT", database)
        assert annulus(*command) in (b"OK", b"1") or command[0] == "HSET", command
    assert annulus("FUNCTION", "DELETE", "second") == b"OK"
    expect(run(*cut_over, code=1), f"have {len(plants) + 1} differences", "has not begun",
           "'#!lua name=second' is only in the source",
           *(f"key '{command[1]}' in database {database} {text}"
             for database, command, text in plants))
    annulus("DEL", "stray")
    redis.run_all([["FUNCTION", "LOAD", "REPLACE", LIBRARY.replace("library_code", "second") % 8]])
    repair, = PAGE.commands("If the two sides differ")
    for database, command, _ in plants[:-1]:
        run(*typed(repair.replace("cart:7", command[1]).replace("EVAL", f"-n {database} EVAL"),
                   redis))


def move_under_load(cluster):
    """A source under a mixed load is followed through failures, and both sides end up equal."""
    cluster.wait_until_ready(*SERVERS)
    cluster.settle()
    with source("--repl-diskless-sync", "yes") as redis, cluster.client() as annulus:
        fill(redis)
        redis.run_all([["FUNCTION", "LOAD", LIBRARY % 7]])
        for line in PAGE.commands("1. Prepare the source"):
            expect(run(*typed(line, redis)), "OK")
        follow, cut_over = (typed(line, redis, cluster.ports.values())
                            for line in PAGE.commands("2. Follow") + PAGE.commands("3. Cut over"))
        expect(run(*cut_over, code=1), "follows no source")
        load = Load(redis)
        follower = survive_failures(cluster, redis, annulus, load, follow)
        expect(run(*cut_over, code=1), "still writing")
        load.stop()
        find_planted_differences(redis, annulus, cut_over)
        # These expire during the cut-over.
        redis.run_all([["SET", f"brief:last:{i}", "v", "PX", 10 * i] for i in range(1, 150)])
        last_expiry = clock_ms(redis) + 1_600
        expect(run(*cut_over), "Both sides are equal", "The cut-over is complete")
        assert follower.wait(60) == 0, follower.output()
        eventually("the brief keys have expired", lambda: clock_ms(annulus) > last_expiry)
        expect_same(everything(redis), everything(annulus))
        expect(run(*follow, code=1), "already has", "--replace")
        print(f"{load.rounds} rounds of writes")


class HoldingRelay:
    """Forwards one connection to a proxy, and holds back the tenth command of a name until
    `may_resume`. All earlier commands are answered by then, so none waits in the cluster."""

    def __init__(self, target, name):
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.port, self.target = self.listener.getsockname()[1], target
        self.has_paused, self.may_resume = threading.Event(), threading.Event()
        threading.Thread(target=self.serve, args=(name,), daemon=True).start()

    def serve(self, name):
        unread, seen = b"", 0
        with self.listener.accept()[0] as near, Connection(self.target, timeout=120) as far:
            while data := near.recv(1 << 20):
                unread += data
                while end := reply_end(unread, 0):
                    command, unread = unread[:end], unread[end:]
                    seen += command.split(b"\r\n", 3)[2] == name
                    if seen == 10:
                        self.has_paused.set()
                        self.may_resume.wait()
                        return self.forward(near, far.socket, command + unread)
                    near.sendall(self.execute(far, command))

    @staticmethod
    def execute(far, command):
        """The client is to see no refusal before the one that the test causes."""
        def attempt():
            far.send(command)
            return not (reply := far.reply()).startswith(REFUSALS) and reply
        return eventually("the command is executed", attempt)

    @staticmethod
    def forward(near, far, held):
        def copy(source, sink):
            with suppress(OSError):
                while data := source.recv(1 << 16):
                    sink.sendall(data)
        threading.Thread(target=copy, args=(far, near), daemon=True).start()
        far.sendall(held)
        copy(near, far)
        far.shutdown(socket.SHUT_RDWR)


def import_and_export_while_unready(cluster):
    """An export and an import repeat the commands that a proxy refuses."""
    with cluster.client() as annulus, Client(annulus) as impatient:
        for command, sent, done in (("export", b"DUMP.NEXT", "Exported"),
                                    ("import", b"RESTORE", "Imported")):
            relay = HoldingRelay(annulus.port, sent)
            process = Process([ANNULUS, command, "all.rdb", "--port", relay.port])
            assert relay.has_paused.wait(120)
            cluster.running["server2"].send_signal(signal.SIGSTOP)
            try:
                eventually("the proxy is unready", lambda: impatient("PING").startswith(b"-LOAD"))
                before = process.output().count("is not ready")
                relay.may_resume.set()
                said_times(process, "is not ready", before + 1)
            finally:
                cluster.running["server2"].send_signal(signal.SIGCONT)
            assert process.wait(120) == 0, process.output()
            assert f"{done} {annulus.key_count()} keys" in process.output()
            annulus("FLUSHALL")
            annulus("FUNCTION", "FLUSH")


class UnreliableLink:
    """Forwards connections to a proxy. It disturbs the first request that names one of three keys:
    it delays one until `may_resume`, loses the reply to one, and keeps one for deliver_late()."""

    def __init__(self, target):
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.port, self.target = self.listener.getsockname()[1], target
        self.keys, self.late = {b"key:delayed", b"key:unanswered", b"key:late"}, None
        self.may_resume = threading.Event()
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            near = self.listener.accept()[0]
            far = socket.create_connection(("127.0.0.1", self.target))
            link = SimpleNamespace(near=near, far=far, is_cut=False, replies=b"")
            for forward in (self.forward_requests, self.forward_replies):
                threading.Thread(target=forward, args=(link,), daemon=True).start()

    def forward_requests(self, link):
        with suppress(OSError):
            while data := link.near.recv(1 << 16):
                key = next((key for key in self.keys if key in data), None)
                self.keys.discard(key)
                link.is_cut = key in (b"key:unanswered", b"key:late")
                if key == b"key:delayed":
                    self.may_resume.wait()
                if key == b"key:late":
                    self.late = link, data
                else:
                    link.far.sendall(data)
                if key == b"key:unanswered":
                    eventually("EXEC is answered", lambda: b"\r\n*" in link.replies)
                if link.is_cut:
                    return link.near.shutdown(socket.SHUT_RDWR)

    @staticmethod
    def forward_replies(link):
        with suppress(OSError):
            while data := link.far.recv(1 << 16):
                if link.is_cut:
                    link.replies += data
                else:
                    link.near.sendall(data)

    def deliver_late(self):
        link, data = self.late
        link.far.sendall(data)
        eventually("the late transaction is aborted", lambda: b"\r\n*-1\r\n" in link.replies)


def buffered_bytes(redis):
    return int(redis("CLIENT", "LIST", "TYPE", "replica").split(b" omem=")[1].split()[0])


def unknown_outcomes(cluster):
    """A stalled load does not burden the source, and lost or late transactions take effect once."""
    with (source("--client-output-buffer-limit", "replica", "2mb", "0", "0") as redis,
          cluster.client() as annulus):
        link = UnreliableLink(annulus.port)
        redis.run_all([["SET", "key:delayed", "v"]])
        follower = Process(follow_command(redis, link.port), Path("follower.log"))
        eventually("the load is stalled", lambda: b"key:delayed" not in link.keys)
        expect(run(*follow_command(redis, annulus.port, "--cut-over"), code=1),
               "lacks a complete snapshot")
        for _ in range(50):
            eventually("the source's output buffer drains", lambda: buffered_bytes(redis) < 1 << 20)
            redis.run_all([["SET", "wide", "x" * 400_000]])
        link.may_resume.set()
        for key in ("key:unanswered", "key:late"):
            catch_up(redis, annulus)
            redis.run_all([["INCR", key]])
            assert redis("WAIT", 1, 60_000) == b"1"
            assert annulus("GET", key) == b"1"
        link.deliver_late()
        assert annulus("MGET", "key:unanswered", "key:late") == [b"1", b"1"]
        assert info(redis, "stats")["sync_full"] == "1"
        successor = Process(follow_command(redis, annulus.port), Path("successor.log"))
        assert follower.wait(60) == 1
        expect(follower.output(), "another process has taken over")
        successor.said("has resumed its stream")
        kill(successor)
        annulus("FLUSHALL")


def backlog_of_short_commands(cluster):
    """A backlog with more commands than a transaction may have is applied exactly once."""
    with source() as redis, cluster.client() as annulus:
        follower = Process(follow_command(redis, annulus.port), Path("follower.log"))
        catch_up(redis, annulus)
        follower.send_signal(signal.SIGSTOP)
        try:
            redis.run_all([["EVAL", "for i = 1, 1000 do redis.call('INCR', 'n') end", 0]] * 300)
        finally:
            follower.send_signal(signal.SIGCONT)
        catch_up(redis, annulus)
        assert annulus("GET", "n") == b"300000"
        assert info(redis, "stats")["sync_full"] == "1"
        kill(follower)
        annulus("FLUSHALL")


def source_that_loses_its_data(cluster):
    """The cluster keeps the last copy if the source comes back empty, or with an older file."""
    port = free_port()
    command = ["redis-server", "--port", port, "--dbfilename", "crashing.rdb", *REDIS_OPTIONS]

    def start_source():
        process = Process(command, Path("crashing.log"))
        process.said("Ready to accept connections")
        return process, PatientClient(SimpleNamespace(port=port))

    with cluster.client() as annulus:
        for saves, complaint in ((False, "this one has restarted"), (True, "lacks the latest")):
            server, redis = start_source()
            with redis:
                follow = follow_command(redis, annulus.port)
                follower = Process([*follow, "--replace"], Path("follower.log"))
                catch_up(redis, annulus)
                eventually("the source has ended the follower's snapshot",
                           lambda: b"rdb_bgsave_in_progress:0" in redis("INFO", "persistence"))
                redis.run_all([["SAVE"]] * saves + [["SET", "order", "paid"]])
                catch_up(redis, annulus)
            kill(server)
            server, redis = start_source()
            with redis:
                assert follower.wait(60) == 1
                expect(follower.output(), complaint, "--skip-comparison")
                expect(run(*follow, code=1), complaint)
            kill(server)
            assert annulus("GET", "order") == b"paid"
        expect(run(*follow, "--cut-over", "--skip-comparison"))
        assert annulus("GET", "order") == b"paid"
        annulus("FLUSHALL")


def refused_commands(cluster):
    """A command that the cluster refuses stops the follower, and the next one recovers."""
    with source("--databases", "32") as redis, cluster.client() as annulus:
        follow = follow_command(redis, annulus.port)

        def start(*options):
            follower = Process([*follow, *options], Path("follower.log"))
            catch_up(redis, annulus)
            return follower

        def stops(follower, commands, *texts):
            redis.run_all(commands)
            assert follower.wait(60) == 1
            expect(follower.output(), *texts)

        annulus("SET", "old", "v")
        follower = start("--replace")
        annulus("SET", "list", "text")
        stops(follower, [["RPUSH", "list", 1]], "'RPUSH' on 'list'", "WRONGTYPE", "new snapshot")
        stops(start(), [["PFADD", "visitors", 1], ["PFDEBUG", "TODENSE", "visitors"]],
              "Loaded", "'PFDEBUG'", "unknown command")
        stops(start(), [["SELECT", 20], ["SET", "far", "v"]], "databases 0 to 15")
        expect(run(*follow, code=1), "key 'far' in database 20")
        redis.run_all([["FLUSHDB"]])
        # The snapshot now names database 20 as the selected one.
        follower = Process(follow, Path("follower.log"))
        follower.said("Loaded")
        catch_up(redis, annulus)
        annulus("CONFIG", "SET", "maxmemory", "1mb")
        stops(follower, [["SET", f"wide:{i}", "x" * 100_000] for i in range(12)],
              "the store is full at the command 'SET' on 'wide:")
        annulus("CONFIG", "SET", "maxmemory", 0)
        follower = start()
        assert "Loaded" not in follower.output()
        assert annulus("EXISTS", "old", *(f"wide:{i}" for i in range(12))) == b"12"
        annulus("BT.INSERT", 1, "kept")
        redis.run_all([["FLUSHALL"], ["SET", "session", "v", "EX", 10_000],
                       ["EVAL", "for i = 1, 40000 do redis.call('INCR', 'long') end", 0]])
        catch_up(redis, annulus)
        follower.said("is split")
        wanted = everything(redis)
    expect(run(*follow, "--cut-over", "--skip-comparison"), "The cut-over is complete")
    kill(follower)
    with cluster.client() as annulus:
        expect_same(wanted, everything(annulus))
        assert annulus("BT.COUNT", 0, 9) == b"1"


def mistakes_around_the_cut_over(cluster):
    """No late write passes a cut-over, and no mistaken follower replaces a running one."""
    with source() as redis, source() as other, cluster.client() as annulus:
        annulus("FLUSHALL")
        follow = follow_command(redis, annulus.port)
        redis.run_all([["SET", "key:delayed", "v", "EX", 10_000], *[["INCR", "count"]] * 20,
                       ["ACL", "SETUSER", "weak", "on", ">w", "+@all", "-replconf"]])
        follower = Process(follow, Path("follower.log"))
        catch_up(redis, annulus)
        expect(run(*follow_command(other, annulus.port), code=1), "followed another server")
        expect(run(*(str(word).replace("//", "//weak:w@") for word in follow), code=1), "NOPERM")
        redis.run_all([["PUBLISH", "c" * 2_000, "m"]])
        catch_up(redis, annulus)

        # A save resets the source's count of changes.
        link = UnreliableLink(annulus.port)
        cut_over = Process(follow_command(redis, link.port, "--cut-over"), Path("cut-over.log"))
        eventually("the comparison is stalled", lambda: b"key:delayed" not in link.keys)
        redis.run_all([["SET", "late", "v", "EX", 10_000], ["DEL", "late"]])
        eventually("the source has saved", lambda: redis("SAVE") == b"OK")
        link.may_resume.set()
        assert cut_over.wait(60) == 1
        expect(cut_over.output(), "still writing", "has not begun")

        redis.run_all([["PFADD", "visitors", 1], ["PFDEBUG", "TODENSE", "visitors"]])
        assert follower.wait(60) == 1
        expect(run(*follow, "--cut-over", code=1), "could not apply")
        expect(run(*follow, "--cut-over", "--skip-comparison"), "The cut-over is complete")
        assert int(annulus("TTL", "key:delayed")) <= 10_000
        annulus("SET", BOOKMARK, "1 0 C ? 0 0")
        expect(run(*follow, "--cut-over", code=1), "was interrupted", "--skip-comparison")
        expect(run(*follow, "--cut-over", "--skip-comparison"), "The cut-over is complete")


def wrong_input(cluster):
    """Wrong options and servers are refused with advice, and leave the cluster as it is."""
    with source() as redis, cluster.client() as annulus:
        annulus("FLUSHALL")
        url, port = f"redis://127.0.0.1:{redis.port}", ["--port", annulus.port]
        redis.run_all([["SET", "k" * 2_000, "v"]])
        for words, message in [
                (port, "name the RDB file"), (["file.rdb", "--follow", url], "excludes"),
                (["--cut-over"], "requires --follow"), (["--follow", "host:1"], "the URL must be"),
                (["--follow", url, "--proxies", "a:b"], "is not HOST:PORT"),
                (["--follow", url, "--source-cacert", "ca.crt"], "rediss://"),
                (["--follow", url, "--spool-dir", "absent"], "--spool-dir"),
                (["--follow", url, "--port", redis.port], "not a proxy of Annulus"),
                (["--follow", url, "--port", free_port()], "cannot connect"),
                (["--follow", f"redis://127.0.0.1:{free_port()}", *port], "check the URL"),
                (["--follow", f"redis://127.0.0.1:{annulus.port}", *port], "accepts no replica"),
                (["--follow", url, *port], "its name has 2000 bytes")]:
            expect(run(ANNULUS, "import", *words, code=None), message)
        assert annulus.key_count() == 0
        annulus("SET", BOOKMARK, "mine")
        expect(run(*follow_command(redis, annulus.port), code=1), "not written by this program")


def partitions(_):
    """A cluster with partitions follows exactly once, and notices a partly executed transaction."""
    def write(rounds):
        for number in range(rounds):
            redis.run_all([["MULTI"], *(["INCR", f"counter:{k}"] for k in range(12)), ["EXEC"],
                           ["MSET", "a", number, "b", number, "c", number], ["DEL", "a", "b"],
                           ["RPUSH", "{q}:new", number], ["RPOPLPUSH", "{q}:new", "{q}:done"],
                           ["SETEX", f"session:{number}", 10_000, "v"]])

    with Server([ANNULUS, "dev", "--port", "{port}", "--partitions", "3"]) as server, \
            source("--repl-diskless-sync-delay", "0") as redis, PatientClient(server) as annulus:
        follow = follow_command(redis, annulus.port)
        redis.run_all([["FUNCTION", "LOAD", LIBRARY % 7]])
        write(20)
        first = Process(follow, Path("first-of-partitions.log"))
        first.said("Loaded")
        copies = annulus("KEYS", BOOKMARK + b":*")
        assert len(copies) == 3
        annulus("APPEND", copies[0], "0")
        write(1)
        first.said("partitions")
        assert first.wait(60) == 1
        second = Process(follow, Path("second-of-partitions.log"))
        second.said("Loaded")
        catch_up(redis, annulus)
        # A follower that was replaced while it was frozen must not repeat these writes.
        second.send_signal(signal.SIGSTOP)
        write(20)
        third = Process(follow, Path("third-of-partitions.log"))
        catch_up(redis, annulus)
        second.send_signal(signal.SIGCONT)
        second.said("has taken over")
        assert info(redis, "stats")["sync_full"] == "2"
        expect(run(*follow, "--cut-over"), "Both sides are equal")
        assert third.wait(60) == 0, third.output()
        expect_same(everything(redis), everything(annulus))


def create_secrets():
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 2".split()
    run(*new, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt")
    run(*new, "-subj", "/CN=server", "-keyout", "server.key", "-out", "server.crt", "-CA", "ca.crt",
        "-CAkey", "ca.key", "-addext", "subjectAltName=DNS:localhost")
    for name in ("password", "source-password", "wrong-password"):
        Path(name).touch(0o600)
        Path(name).write_text(f"hidden-{name}\n")


def tls_and_a_second_snapshot(cluster):
    """With TLS and users on both sides, a lost backlog leads to a new snapshot."""
    cluster.stop()
    create_secrets()
    port, tls_port, here = free_port(), free_port(), Path.cwd()
    options = (f"--tls-port {tls_port} --tls-cert-file {here}/server.crt --tls-auth-clients no "
               f"--tls-key-file {here}/server.key --repl-diskless-sync no --repl-backlog-size 16kb")
    with (source(*options.split()) as redis,
          running(f"env ANNULUS_PASSWORD=hidden-password {ANNULUS} dev --port {port} "
                  "--tls-cert-file server.crt --tls-key-file server.key")):
        add_user, follow = PAGE.commands("TLS and passwords")
        follow = follow.replace(":6381", f":{tls_port}").replace("port 6379", f"port {port}")
        expect(run(*typed(add_user, redis)), "OK")
        redis.run_all([["SET", "dropped", "v"], ["ACL", "SETUSER", "default", "resetpass", ">x"]])
        for old, new, message in [
                ("file source-password", "file wrong-password", "refused the login (WRONGPASS)"),
                ("file password", "file wrong-password", "the user or the password is wrong"),
                ("--source-cacert ca.crt", "", "with --source-cacert"),
                ("@localhost", "@127.0.0.1", "--source-sni")]:
            output = run(*typed(follow.replace(old, new), redis), code=1)
            assert message in output and "hidden" not in output, output
        follower = Process(typed(follow, redis), Path("follower.log"))
        follower.said("Loaded 1 key ")
        # The follower cannot log in again until the backlog has moved on.
        redis.run_all([["ACL", "SETUSER", "mover", "off"], ["CLIENT", "KILL", "TYPE", "replica"],
                       ["DEL", "dropped"], ["SET", "kept", "v", "EX", 10_000],
                       *[["SET", "wide", "x" * 100_000]] * 4, ["ACL", "SETUSER", "mover", "on"]])
        follower.said("cannot resume its stream", "Loaded 2 keys")
        redis.run_all([["APPEND", "kept", "w"]])
        by_variable = follow.replace("--source-password-file source-password", "--cut-over")
        output = run(*typed(by_variable, redis),
                     env={**os.environ, "ANNULUS_SOURCE_PASSWORD": "hidden-source-password"})
        assert follower.wait(60) == 0 and "hidden" not in output + follower.output()
        replies = run("redis-cli", "-h", "localhost", "-p", port, "--tls", "--cacert", "ca.crt",
                      input="AUTH hidden-password\nDBSIZE\nGET kept\nPEXPIRETIME kept\n")
        assert replies.split() == ["OK", "2", "vw", redis("PEXPIRETIME", "kept").decode()], replies


def main():
    if shutil.which("redis-server") is None:
        print("redis-server is missing: apt-get install redis-server")
        return SKIPPED
    cluster = Cluster()
    os.chdir(cluster.directory)
    return perform(cluster, move_under_load, import_and_export_while_unready, unknown_outcomes,
                   backlog_of_short_commands, source_that_loses_its_data, refused_commands,
                   mistakes_around_the_cut_over, wrong_input, partitions,
                   tls_and_a_second_snapshot)


if __name__ == "__main__":
    sys.exit(main())
