#!/usr/bin/env python3
"""Moves keys of every type and encoding from Debian's redis-server to Annulus and back, with the
commands of docs/redis/migrating.md, and with MIGRATE, DUMP and RESTORE. It also tries what can go
wrong.

usage: redis_migration.py ANNULUS
"""

import os
import random
import resource
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from pathlib import Path

from families import parse_reply
from harness import ROOT
from harness.page import Page
from harness.ports import free_port
from harness.process import run as run_command
from harness.servers import SKIPPED, Connection, Server, encode
from harness.waiting import eventually
from redis_tls import running

PAGE = Page(ROOT, "docs/redis/migrating.md")
ANNULUS = os.path.abspath(sys.argv[1])
REDIS_OPTIONS = ["--bind", "127.0.0.1", "--save", "", "--enable-debug-command", "local",
                 "--repl-diskless-sync-delay", "0", "--sanitize-dump-payload", "yes"]
DATABASES = (0, 3, 15)
LARGE = 30_000  # elements, which make several pieces
# Its names are also a label in the reply from which the export takes the code.
LIBRARY = ("#!lua name=library_code\nredis.register_function{function_name='library_code', "
           "description='#!', callback=function() return %d end}")
UNDONE = "The import was undone"


def plain(reply):
    kind, content = reply
    return [plain(part) for part in content] if isinstance(content, list) else (
        b"-" + content if kind == "-" else content)


class Client(Connection):
    def __init__(self, server):
        super().__init__(server.port, timeout=120)
        self.port = server.port

    def __call__(self, *words):
        return plain(parse_reply(self.call(*words)))

    def run_all(self, commands):
        for at in range(0, len(commands), 500):
            self.send(b"".join(encode(*command) for command in commands[at:at + 500]))
            for command in commands[at:at + 500]:
                reply = self.reply()
                assert not reply.startswith(b"-"), (command[:2], reply)

    def key_count(self):
        lines = self("INFO", "keyspace").decode().splitlines()
        return sum(int(line.split("=")[1].split(",")[0]) for line in lines if "keys=" in line)


def collections(name, elements):
    commands = []
    for at in range(0, len(elements), 1_000):
        part = elements[at:at + 1_000]
        scores = ["inf", "-inf", 0, 7, -2.5, 1e300, 0.1]
        scored = [word for i, e in enumerate(part) for word in (scores[i % len(scores)], e)]
        commands += [["RPUSH", f"list:{name}", *part], ["SADD", f"set:{name}", *part],
                     ["HSET", f"hash:{name}", *(word for e in part for word in (e, e))],
                     ["ZADD", f"zset:{name}", *scored]]
    return commands


def stream(key, length):
    """Some of its pending entries are deleted or trimmed, and one consumer has none."""
    commands = [["XADD", key, f"{i * i}-{i % 3 * 2**62}", "field", i, *(["more", "x"] * (i % 2))]
                for i in range(1, length + 1)]
    return commands + [
        ["XGROUP", "CREATE", key, "late", "$"], ["XGROUP", "CREATE", key, "workers", 0],
        ["XGROUP", "CREATECONSUMER", key, "workers", "idle"],
        ["XREADGROUP", "GROUP", "workers", "ann", "COUNT", 3, "STREAMS", key, ">"],
        ["XREADGROUP", "GROUP", "workers", "bob", "COUNT", length // 2, "STREAMS", key, ">"],
        ["XDEL", key, "9-0"], ["XTRIM", key, "MINID", 2]]


def fill(redis):
    noise = random.Random(1).randbytes
    numbers = [sign * 2**bits - 1 for bits in (3, 7, 12, 15, 23, 31, 63) for sign in (1, -1)][:-1]
    strings = [b"", b"\0\r\n", b"abc" * 5_000, noise(70), noise(5_000), noise(600_000), *numbers]
    commands = [["SET", f"string:{i}", value] for i, value in enumerate(strings)]
    commands += [["SET", "", "empty"], ["SET", b"\xff\0", "binary"], ["PFADD", "counted", 1, 2]]
    commands += collections("short", [1, 2, 3]) + collections("numbers", numbers)
    commands += collections("mixed", ["", "a", 5]) + collections("long", strings[:5])
    commands += stream("stream:small", 10) + [["XGROUP", "CREATE", "stream:empty", "g", 0,
                                               "MKSTREAM"]]
    commands += [["EXPIRE", key, 10_000] for key in ("string:1", "hash:short", "stream:small")]
    for database in reversed(DATABASES):
        redis.run_all([["SELECT", database], *commands])
    redis.run_all([["CONFIG", "SET", "list-compress-depth", 1],
                   ["DEBUG", "QUICKLIST-PACKED-THRESHOLD", 10_000],
                   ["RPUSH", "list:plain", "a", strings[2], "b", strings[5], "c"],
                   *collections("large", [f"element:{i:012}" for i in range(LARGE)]),
                   *stream("stream:large", LARGE // 2), ["EXPIRE", "set:large", 10_000],
                   *(["SET", f"many:{i}", i] for i in range(1_500))])


def content(client, key):
    kind = client("TYPE", key)
    if kind == b"stream":
        facts = client("XINFO", "STREAM", key, "FULL", "COUNT", 1)
        for group in facts[-1]:  # Newer sources add active-time.
            group[-1] = [consumer[:8] for consumer in group[-1]]
        return (facts[:2], facts[6:], client("XINFO", "GROUPS", key),
                [entry[:2] + entry[3:] for group in facts[-1]
                 for entry in client("XPENDING", key, group[1], "-", "+", LARGE)],
                client("XRANGE", key, "-", "+", "COUNT", 1_000))
    if kind == b"hash":
        words = client("HGETALL", key)
        return dict(zip(words[::2], words[1::2]))
    if kind == b"set":
        return set(client("SMEMBERS", key))
    query = {b"string": ["GET"], b"list": ["LRANGE", 0, -1],
             b"zset": ["ZRANGE", 0, -1, "WITHSCORES"]}[kind]
    return client(query[0], key, *query[1:])


def everything(client):
    """Large keys and the many small ones are left to DEBUG DIGEST, which does not see groups."""
    found = {}
    for database in reversed(DATABASES):
        client("SELECT", database)
        for key in client("KEYS", "*"):
            if key == b"stream:large" or not (key.endswith(b":large") or key.startswith(b"many:")):
                found[database, key] = content(client, key), client("PEXPIRETIME", key)
    return found


def expect_same(wanted, got):
    assert wanted.keys() == got.keys(), wanted.keys() ^ got.keys()
    for key in wanted:
        assert wanted[key] == got[key], f"{key}:\n{wanted[key]!r:.900}\n{got[key]!r:.900}"


def run(*words, **options):
    return run_command(*words, timeout=300, **options)


def expect(text, *parts):
    assert all(part in text for part in parts), (parts, text)


def typed(command, redis_port, annulus_port):
    replaced = {"annulus": ANNULUS, "6380": str(redis_port), "6379": str(annulus_port)}
    return [replaced.get(word, word) for word in shlex.split(command)]


def clock_ms(client):
    seconds, microseconds = client("TIME")
    return int(seconds) * 1_000 + int(microseconds) // 1_000


def round_trip(redis, annulus):
    fill(redis)
    redis.run_all([["FUNCTION", "LOAD", LIBRARY % 7],
                   ["FUNCTION", "LOAD", LIBRARY.replace("library_code", "second") % 8]])
    wanted, digest, keys = everything(redis), redis("DEBUG", "DIGEST"), redis.key_count()
    redis.run_all([["DEBUG", "SET-ACTIVE-EXPIRE", 0], ["SET", "expired", "v", "PX", 1]])
    expiry = clock_ms(redis) + 1
    fetch, import_ = (typed(line, redis.port, annulus.port) for line in PAGE.commands("Moving in"))
    run(*fetch)
    eventually("the key's time has passed", lambda: clock_ms(annulus) > expiry)
    expect(run(*import_), f"Imported {keys} keys", "skipped 1 key that", "2 function libraries")
    assert [annulus("FCALL", name, 0) for name in ("library_code", "second")] == [b"7", b"8"]
    expect_same(wanted, everything(annulus))
    export, load = (typed(line, "{port}", annulus.port) for line in PAGE.commands("Moving out"))
    expect(run(*export), f"Exported {keys} keys and 2 function libraries")
    with Server(load + REDIS_OPTIONS) as server, Client(server) as loaded:
        assert loaded("DEBUG", "DIGEST") == digest
        assert [loaded("FCALL", name, 0) for name in ("library_code", "second")] == [b"7", b"8"]
        expect_same(wanted, everything(loaded))


def single_keys(redis, annulus):
    redis.run_all([["SELECT", 0], ["SET", "greeting", "hello"]])
    run(*typed(*PAGE.commands("Single keys"), redis.port, annulus.port))
    assert (annulus("GET", "greeting"), redis("EXISTS", "greeting")) == (b"hello", b"0")
    redis("SELECT", 3)
    annulus("SELECT", 7)
    keys = [key for key in redis("KEYS", "*") if key != b"string:5"]
    migrate = ["MIGRATE", "127.0.0.1", annulus.port, "", 7, 60_000, "COPY", "KEYS", *keys]
    assert redis(*migrate) == b"OK"
    assert b"BUSYKEY" in redis(*migrate)
    assert 9_000 < int(annulus("TTL", "hash:short")) <= 10_000
    for key in keys:
        assert redis("RESTORE", "copy", 0, annulus("DUMP", key), "REPLACE") == b"OK", key
        assert content(redis, "copy") == content(annulus, key) == content(redis, key), key
    annulus("SELECT", 0)


def refused_imports(redis, annulus):
    """None of these may change the cluster, even with --replace."""
    keys = annulus.key_count()

    def refused(file, *options, port=annulus.port):
        return run(ANNULUS, "import", file, "--port", port, *options, code=1)

    expect(refused("dump.rdb"), f"already has {keys} keys", "--merge")
    expect(refused("absent.rdb"), "absent.rdb: cannot open")
    expect(refused("dump.rdb", port=free_port()), "cannot connect")
    expect(refused("dump.rdb", "--replace", port=redis.port), "not a proxy of Annulus")
    good = Path("dump.rdb").read_bytes()
    for data, message in [(good[:len(good) // 2], "ends too early"), (b"", "not an RDB file"),
                          (good.replace(b"binary", b"binarx"), "checksum is wrong")]:
        Path("bad.rdb").write_bytes(data)
        expect(refused("bad.rdb", "--replace"), message, "Nothing was written")
    library = "#!lua name=mine\nredis.register_function('f', function() end) --" + "x" * (1 << 20)
    for command, message in [(["SET", "k" * 2_000, "v"], "its name has 2000 bytes"),
                             (["SETRANGE", "huge", 17 << 20, "v"], "key 'huge' in database 3")]:
        redis.run_all([["FLUSHALL"], command, ["CONFIG", "SET", "dbfilename", "bad.rdb"], ["SAVE"]])
        expect(refused("bad.rdb", "--replace"), message, "Nothing was written")
    redis.run_all([["FLUSHALL"], ["FUNCTION", "LOAD", library], ["SAVE"]])
    expect(refused("bad.rdb", "--replace"), "'#!lua name=mine' is refused", UNDONE)
    annulus.run_all([["CONFIG", "SET", "maxmemory", "100kb"]])
    expect(refused("dump.rdb", "--replace"), "memory limit is", "Nothing was written")
    annulus.run_all([["CONFIG", "SET", "maxmemory", "256mb"]])
    expect(refused("dump.rdb", "--replace", "--undo-file", "absent/undo"), "choose another place")
    expect(refused("dump.rdb", "--undo", "--undo-file", "dump.rdb"), "not the undo file")
    expect(refused("dump.rdb", "--undo"), "only an import that has not finished")
    assert annulus.key_count() == keys


class Relay:
    """Forwards connections to a port. The first one ends when so many bytes have passed in one
    direction; with `pauses`, it waits there for `may_resume` instead."""

    def __init__(self, target, bytes_max, pauses=False):
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.port, self.target, self.pauses = self.listener.getsockname()[1], target, pauses
        self.has_paused, self.may_resume = threading.Event(), threading.Event()
        self.accepts_more = True
        threading.Thread(target=self.serve, args=(bytes_max,), daemon=True).start()

    def serve(self, bytes_max):
        while True:
            near = self.listener.accept()[0]
            if bytes_max is None and not self.accepts_more:
                near.close()
                continue
            far = socket.create_connection(("127.0.0.1", self.target))
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self.forward, args=(*ends, bytes_max), daemon=True).start()
            bytes_max = None

    def forward(self, source, sink, bytes_left):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
                if bytes_left is not None and (bytes_left := bytes_left - len(data)) <= 0:
                    if not self.pauses:
                        break
                    self.has_paused.set()
                    self.may_resume.wait()
        for end in (source, sink):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


def failed_exports(annulus):
    before = Path("out.rdb").read_bytes()
    export = [ANNULUS, "export", "out.rdb", "--port"]
    expect(run(*export, annulus.port, code=1,
               preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))),
           "cannot write it", "out.rdb was not written")
    expect(run(*export, Relay(annulus.port, 1 << 20).port, code=1), "closed the connection")
    assert Path("out.rdb").read_bytes() == before and not Path("out.rdb.partial").exists()


def exports_by_users(annulus):
    export = [ANNULUS, "export", "user.rdb", "--port", annulus.port, "--user", "saver"]
    login = {"env": {**os.environ, "ANNULUS_PASSWORD": "secret"}}
    annulus.run_all([["ACL", "SETUSER", "saver", "on", ">secret", "~annulus:*", "+info", "+dump",
                      "+scan", "+function|list"]])
    expect(run(*export, code=1, **login), "may not read all keys", "%R~*")
    annulus.run_all([["ACL", "SETUSER", "saver", "%R~*"]])
    expect(run(*export, **login), f"Exported {annulus.key_count()} key")
    annulus.run_all([["ACL", "DELUSER", "saver"]])


def exports_of_several_groups():
    """The proxy reads from the replica in its process, but another may take the snapshot."""
    with (Server([ANNULUS, "dev", "--port", "{port}", "--partitions", "2"]) as server,
          Client(server) as annulus):
        annulus.run_all([["SET", i, i] for i in range(20)])
        for _ in range(8):
            told = run(ANNULUS, "export", "groups.rdb", "--port", annulus.port)
            assert "Exported 20 keys" in told and "Beginning again" not in told, told


def state(client):
    return everything(client), client("FUNCTION", "LIST", "WITHCODE")


def prepare_failing_import(redis, annulus):
    """The file has 2 MB, overwrites a library and two keys, and adds others. It fits into 3 MiB
    only by the estimate that the import can make beforehand."""
    small = [["SELECT", 0], ["SET", "shared", "new"], ["SET", "added", "new"], ["SELECT", 3]]
    redis.run_all([["FUNCTION", "FLUSH"], ["FLUSHALL"], ["FUNCTION", "LOAD", LIBRARY % 9],
                   ["FUNCTION", "LOAD", LIBRARY.replace("library_code", "added") % 9], *small,
                   *(["SADD", "large", *range(at, at + 5_000)] for at in range(0, 300_000, 5_000)),
                   ["CONFIG", "SET", "dbfilename", "set.rdb"], ["SAVE"]])
    annulus.run_all([["FLUSHALL"], ["SELECT", 3], ["RPUSH", "large", *["x" * 1_000] * 300],
                     ["EXPIRE", "large", 10_000], *stream("stream:small", 10), ["SELECT", 0],
                     ["SET", "shared", "old", "EX", 10_000], ["SET", "other", "v"]])


def imports_that_fill_the_store(annulus):
    annulus.run_all([["CONFIG", "SET", "maxmemory", "3mb"]])
    for is_full in (False, True):
        for size in (50_000, 500, 1) if is_full else ():
            number = 0
            while annulus("SET", f"filler:{size}:{number}", "x" * size) == b"OK":
                number += 1
        before = state(annulus)
        for mode in ("--replace", "--merge"):
            full_at = ("too full for the function libraries" if is_full and mode == "--merge"
                       else "the store is full at key 'large'")
            expect(run(ANNULUS, "import", "set.rdb", "--port", annulus.port, mode, code=1),
                   full_at, "memory_mb", "CONFIG SET maxmemory 0", UNDONE)
            assert state(annulus) == before, (is_full, mode)
    annulus.run_all([["CONFIG", "SET", "maxmemory", 0], ["DEL", *annulus("KEYS", "filler:*")]])


def imports_that_are_cut_off(annulus):
    before = state(annulus)

    def start(relay, mode):
        command = [ANNULUS, "import", "set.rdb", "--port", str(relay.port), mode]
        return command, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                         text=True)

    def expect_failure(process, *parts):
        expect(process.communicate(timeout=300)[0], *parts)
        assert process.returncode == 1

    for mode in ("--replace", "--merge"):
        _, process = start(Relay(annulus.port, 1 << 20), mode)
        expect_failure(process, "closed the connection", UNDONE)
        assert state(annulus) == before, mode
        for stop in (signal.SIGINT, signal.SIGKILL):
            relay = Relay(annulus.port, 1 << 20, pauses=True)
            command, process = start(relay, mode)
            assert relay.has_paused.wait(120)
            expect(run(*command, "--undo", code=1), "another import is using it")
            process.send_signal(stop)
            if stop == signal.SIGINT:
                relay.may_resume.set()
                expect_failure(process, "interrupted", UNDONE)
            else:
                process.communicate()
                expect(run(*command, code=1), "add --undo")
                expect(run(*command, "--undo"), UNDONE)
            assert state(annulus) == before, (mode, stop)
    relay = Relay(annulus.port, 1 << 20)
    relay.accepts_more = False
    command, process = start(relay, "--replace")
    assert any(line.startswith("Connecting again") for line in process.stdout)
    process.send_signal(signal.SIGINT)
    expect_failure(process, "could not be undone", "again with --undo")
    relay.accepts_more = True
    assert state(annulus) != before
    run(*command, "--undo")
    assert state(annulus) == before


def failed_imports(redis, annulus):
    prepare_failing_import(redis, annulus)
    imports_that_fill_the_store(annulus)
    imports_that_are_cut_off(annulus)
    import_ = [ANNULUS, "import", "set.rdb", "--port", annulus.port]
    run(*import_, "--merge")
    assert annulus("MGET", "shared", "added", "other") == [b"new", b"new", b"v"]
    annulus.run_all([["SELECT", 3]])
    assert annulus("SCARD", "large") == b"300000"
    assert not list(Path().glob("*.undo*"))


def libraries_at_the_memory_limit(redis, annulus):
    redis.run_all([["FLUSHALL"], ["FUNCTION", "FLUSH"], ["FUNCTION", "LOAD", LIBRARY % 10],
                   ["CONFIG", "SET", "dbfilename", "library.rdb"], ["SAVE"]])
    import_ = [ANNULUS, "import", "library.rdb", "--port", annulus.port]
    used = annulus("INFO", "memory").split(b"used_memory:")[1].split()[0]
    annulus.run_all([["CONFIG", "SET", "maxmemory", "500kb"]])
    expect(run(*import_, "--replace", code=1), "could not be put back", "Nothing was written")
    annulus.run_all([["CONFIG", "SET", "maxmemory", used]])
    expect(run(*import_, "--merge", code=1), "too full for the function libraries")
    run(*import_, "--replace")
    assert [annulus("FCALL", name, 0) for name in ("library_code", "second")] == [b"10", b"8"]
    expect(run(*import_, code=1), "already exists", "FUNCTION DELETE")
    annulus.run_all([["FUNCTION", "DELETE", "library_code"], ["CONFIG", "SET", "maxmemory", 0]])
    run(*import_)


def piped_snapshot_with_unsupported_keys(redis, annulus):
    library = "#!lua name=long\nredis.register_function('f', function() end) --" + "x" * (1 << 20)
    redis.run_all([["FUNCTION", "FLUSH"], ["FUNCTION", "LOAD", library], ["SELECT", 0],
                   ["SET", "good", "v"], ["SET", "k" * 2_000, "v"],
                   ["RPUSH", "late", *["x" * 1_000] * 600, "y" * (17 << 20)]])
    with open("piped.rdb", "wb") as file:
        subprocess.run(["redis-cli", "-p", str(redis.port), "--rdb", "-"], stdout=file, check=True,
                       stderr=subprocess.DEVNULL, timeout=120)
    import_ = [ANNULUS, "import", "piped.rdb", "--port", annulus.port]
    named = ["key 'late' in database 0: a value has", "its name has 2000 bytes"]
    expect(run(*import_, code=1), *named, "--skip-unsupported", "Nothing was written")
    expect(run(*import_, "--skip-unsupported"), *named, "Imported 1 key ", "2 keys that Annulus",
           "Skipped function library '#!lua name=long'")
    annulus.run_all([["SELECT", 0]])
    assert annulus("KEYS", "*") == [b"good"]


def over_tls(annulus):
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 2".split()
    signed = ["-CA", "ca.crt", "-CAkey", "ca.key"]
    for name, options in [("ca", []), ("stranger", []), ("shop", signed),
                          ("proxy", [*signed, "-addext", "subjectAltName=DNS:localhost"])]:
        run(*new, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", *options)
    port = free_port()
    trust, identity = ["--tls", "--cacert", "ca.crt"], ["--cert", "shop.crt", "--key", "shop.key"]
    with running(f"{ANNULUS} dev --port {port} --tls-cert-file proxy.crt --tls-key-file proxy.key "
                 "--tls-client-ca-file ca.crt"):
        import_ = [ANNULUS, "import", "set.rdb", "--port", port, "--host", "localhost"]
        for options, message in [
                ([], "add --tls"), (["--tls", *identity], "is not trusted"),
                (["--tls", "--cacert", "absent.crt"], "absent.crt: cannot be used"),
                ([*trust, *identity, "--sni", "other"], "is not for 'other'"),
                ([*trust, "--cert", "shop.crt", "--key", "ca.key"], "ca.key: cannot be used"),
                ([*trust, "--cert", "stranger.crt", "--key", "stranger.key"], "--cert and --key"),
                (trust, "--cert and --key")]:
            expect(run(*import_, *options, code=1), message)
        expect(run(*import_, *trust, *identity), "Imported 3 keys")
        export = [ANNULUS, "export", "tls.rdb", "--port", port, *trust, *identity]
        expect(run(*export, code=1), "is not for '127.0.0.1'", "--sni")
        expect(run(*export, "--sni", "localhost"), "Exported 3 keys")
    run(ANNULUS, "import", "tls.rdb", "--port", annulus.port, "--replace")
    annulus.run_all([["SELECT", 3]])
    assert annulus("SCARD", "large") == b"300000"


def main():
    if shutil.which("redis-server") is None:
        print("redis-server is missing: apt-get install redis-server")
        return SKIPPED
    with tempfile.TemporaryDirectory(prefix="annulus-migration-") as directory:
        os.chdir(directory)
        source = ["redis-server", "--port", "{port}", "--dbfilename", "own.rdb", *REDIS_OPTIONS,
                  "--enable-protected-configs", "local"]
        with (Server(source) as first, Client(first) as redis,
              Server([ANNULUS, "dev", "--port", "{port}"]) as second,
              Client(second) as annulus):
            round_trip(redis, annulus)
            single_keys(redis, annulus)
            refused_imports(redis, annulus)
            failed_exports(annulus)
            exports_by_users(annulus)
            failed_imports(redis, annulus)
            libraries_at_the_memory_limit(redis, annulus)
            piped_snapshot_with_unsupported_keys(redis, annulus)
            over_tls(annulus)
        exports_of_several_groups()
    return 0


if __name__ == "__main__":
    sys.exit(main())
