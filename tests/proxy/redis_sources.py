#!/usr/bin/env python3
"""Moves into the reference cluster from different sources: one that gets the random commands of
every family, a replica, a shard, and one that fails over, shuts down or has Sentinels. It also
imports their users.

usage: redis_sources.py ANNULUS [SERVER...]
       Each SERVER is a redis-server or valkey-server of release 7 or later; by default, Debian's.
"""

import os
import shutil
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

from families import Draw
from harness import ROOT
from harness.dev import Dev
from harness.page import Page
from harness.ports import free_port
from harness.process import Process, kill, run, workspace
from harness.servers import SKIPPED, Server, encode
from harness.waiting import eventually
from redis_families import all_families
from redis_following import BOOKMARK, PAGE, PatientClient, catch_up, follow_command, info, typed
from redis_migration import ANNULUS, expect

COMMANDS_PER_FAMILY = 1_500
# The families do not make up these writes, most of which a source replicates in another form.
OTHER_WRITES = """SETEX a 9000 v; PSETEX b 9000000 v; SET c v GET EXAT 4000000000; PEXPIRE c 9000000
    SET d v PXAT 4000000000000 PXAT 4000000000001; SET e v; GETEX e PXAT 1; SET f v; SET f v EXAT 1
    SET g v; EXPIRE g -1; RPUSH l 1 2 3 4 5 6 7; BLPOP l 1; BRPOPLPUSH l m 1; BLMPOP 1 1 l LEFT
    BLMOVE l m LEFT RIGHT 1; ZADD z 1 a 2 b 3 c; BZPOPMIN z 1; BZMPOP 1 1 z MAX; SADD s 1 2 3 4
    SPOP s; SPOP s 2; XADD x MAXLEN ~ 1 LIMIT 5 * f v; XADD x LIMIT 5 MINID ~ 1 * f v
    HINCRBYFLOAT h f 1.5; SELECT 7; SET k v; FLUSHDB ASYNC; SELECT 0; SPUBLISH news m"""


@contextmanager
def source(program, *options):
    command = [program, "--port", "{port}", "--dir", "{directory}", "--bind", "127.0.0.1",
               "--save", "", "--repl-diskless-sync-delay", "0", *map(str, options)]
    with Server(command) as server, PatientClient(server) as redis:
        redis.process = server.process
        yield redis


@contextmanager
def replica_of(program, primary):
    with source(program, "--replicaof", "127.0.0.1", primary.port) as replica:
        catch_up(primary, replica)
        yield replica


@contextmanager
def following(redis, annulus):
    annulus("FLUSHALL")
    with Process(follow_command(redis, annulus.port, "--replace")) as follower:
        follower.said("Loaded")
        yield follower


def cut_over(redis, annulus, *options, code=0):
    output = run(*follow_command(redis, annulus.port, "--cut-over", *options), code=code)
    assert ("Both sides are equal" in output) == (code == 0), output
    return output


def every_family(program, annulus):
    """Each family runs alone, and then all run on the same keys."""
    families, draw = list(all_families().values()), Draw(1)
    with source(program) as redis:
        for chosen in [[family] for family in families] + [families]:
            with following(redis, annulus):
                sent = 0
                while sent < COMMANDS_PER_FAMILY * min(len(chosen), 3):
                    commands = [command for _ in range(50)
                                for command in draw.choice(chosen).commands(draw)]
                    redis.send(b"".join(encode(*command.words) for command in commands))
                    sent += len([redis.read() for _ in commands])
                # The manual says that stored distances differ in their last bits.
                for database in (2, 1, 0):
                    redis("SELECT", database)
                    redis.run_all([["DEL", key] for key in redis("KEYS", "*:distances")])
                cut_over(redis, annulus)
        with following(redis, annulus):
            redis.run_all([line.split() for line in OTHER_WRITES.replace("\n", ";").split(";")])
            redis.run_all([["RESTORE", key * 2, 9_000_000, redis("DUMP", key)] for key in "alzsxh"])
            cut_over(redis, annulus)


def partial_sources(program, annulus):
    with (source(program) as primary, replica_of(program, primary) as replica,
          following(replica, annulus)):
        primary("SET", "order", "paid")
        expect(cut_over(replica, annulus, code=1), "is a replica", f"127.0.0.1:{primary.port}")
        cut_over(primary, annulus)
        assert annulus("GET", "order") == b"paid"
    with source(program, "--cluster-enabled", "yes", "--cluster-port", free_port()) as shard:
        shard("CLUSTER", "ADDSLOTSRANGE", 0, 16_383)
        eventually("the shard serves", lambda: shard("SET", "k", "v") == b"OK")
        with following(shard, annulus):
            shard("CLUSTER", "DELSLOTS", 0)
            expect(cut_over(shard, annulus, code=1), "only a part of the keys")
        expect(run(*follow_command(shard, annulus.port), code=1), "only a part of the keys")


def failover_and_shutdown(program, annulus):
    with source(program, "--shutdown-timeout", 600) as first, following(first, annulus):
        first("SET", "k", "v")
        assert first("WAIT", 1, 60_000) == b"1"
        first.run_all([["FAILOVER"]])
        expect(cut_over(first, annulus, code=1), "is in a FAILOVER")
        assert info(first, "replication")["master_failover_state"] == "waiting-for-sync"
        first.run_all([["FAILOVER", "ABORT"]])
        with replica_of(program, first) as second:
            for old, new in ((first, second), (second, first)):
                old.run_all([["FAILOVER"]])
                eventually("the replica is promoted", lambda: new("ROLE")[0] == b"master")
                catch_up(new, annulus)
                catch_up(new, old)
        first("SET", "last", "write")
        assert first.process.stop() == 0
        assert annulus("GET", "last") == b"write"


def start_sentinel(program, primary):
    """It promotes a replica only when it is told to."""
    port = free_port()
    file = Path(f"sentinel-{port}.conf")
    file.write_text(f"bind 127.0.0.1\nport {port}\nsentinel monitor m 127.0.0.1 {primary.port} 9\n"
                    "sentinel down-after-milliseconds m 600000\n")
    sentinel = Process([program, file, "--sentinel"])
    sentinel.port = port
    return sentinel


def sentinels(program, annulus):
    def wait_until_counted():
        eventually("the follower has seen the Sentinels",
                   lambda: annulus("GET", BOOKMARK).split()[6:] == [b"3"])

    with source(program) as first, replica_of(program, first) as second, ExitStack() as stack:
        watchers = [stack.enter_context(start_sentinel(program, first)) for _ in range(3)]
        with following(first, annulus) as follower:
            wait_until_counted()
            follower.said(f"names '127.0.0.1:{first.port}'")
            expect(run(*typed(*PAGE.commands("Keeping out a forgotten client"), first)), "OK")
            assert first("SET", "late", "v").startswith(b"-NOREPLICAS")
            run(ANNULUS, "import", "--follow", f"redis://localhost:{first.port}", "--port",
                annulus.port, "--cut-over")
        first("CLIENT", "PAUSE", 600_000, "WRITE")
        with following(first, annulus):
            expect(cut_over(first, annulus, code=1), "only 0 of", "CLIENT PAUSE")
            first("ACL", "SETUSER", "default", "-pubsub")
            expect(cut_over(first, annulus, code=1), "NOPERM", "--ignore-sentinels")
            first("ACL", "SETUSER", "default", "+pubsub")
            first("CLIENT", "UNPAUSE")
            wait_until_counted()
            kill(*watchers[1:])
            expect(cut_over(first, annulus, code=1), "only 1 of 3 Sentinels")
            # The Sentinel cannot demote the source then, so both servers are primaries.
            first.run_all([["ACL", "SETUSER", "default", "-slaveof", "-replicaof", "-failover"]])
            with PatientClient(watchers[0]) as sentinel:
                eventually("it fails over", lambda: sentinel("SENTINEL", "FAILOVER", "m") == b"OK")
            watchers[0].said("+promoted-slave")
            expect(cut_over(first, annulus, code=1), f"names '127.0.0.1:{second.port}'")
            cut_over(first, annulus, "--ignore-sentinels")


def import_users(annulus, text, *options, code=0):
    Path("users.acl").write_text(text)
    return run(ANNULUS, "import", "--users", "users.acl", "--port", annulus.port, *options,
               code=code, env={**os.environ, "ANNULUS_PASSWORD": "old"})


def users_of_a_server(program, annulus):
    """A user may name every command and category of the source."""
    Path("admin-password").touch(0o600)
    Path("admin-password").write_text("secret")
    annulus.run_all([["ACL", "SETUSER", "admin", "on", ">secret", "+@all", "~*"],
                     ["ACL", "SETUSER", "shop", "on", ">stale", "+@all", "~*"]])
    with source(program) as redis, PatientClient(annulus) as client:
        names = redis("COMMAND", "LIST") + [b"@" + name for name in redis("ACL", "CAT")]
        redis.run_all([["ACL", "SETUSER", b"no-" + name, "+@all", b"-" + name] for name in names])
        redis.run_all([["ACL", "SETUSER", "shop", "on", ">new", "~shop:*", "+set", "(+get ~*)"]])
        Path("users.acl").write_text("# A comment\r\n\r\nuser user on >p +ping +host: -stralgo\r\n")
        for line in Page(ROOT, "docs/redis/users.md").commands("Importing users"):
            output = run(*typed(line.replace("6379", str(annulus.port)), redis))
            assert output.startswith("Imported"), output
        assert set(annulus("ACL", "USERS")) == {b"admin", b"user", *redis("ACL", "USERS")}
        assert client("AUTH", "shop", "stale").startswith(b"-WRONGPASS")
        client.run_all([["AUTH", "shop", "new"], ["SET", "shop:k", "v"], ["GET", "other"]])
        assert client("SET", "other", "v").startswith(b"-NOPERM")
    annulus("ACL", "DELUSER", *set(annulus("ACL", "USERS")) - {b"default"})


def refused_users(annulus):
    annulus.run_all([["ACL", "SETUSER", "default", ">old"]])
    before = annulus("ACL", "LIST")
    for line, message in [("user default on nopass ~* +@all", "without a password"),
                          ("user guest on nopass ~* +get", "without a password"),
                          ("user default on >new ~* +@all", "locked out"),
                          ("user default off >old ~* +@all", "locked out"),
                          ("user default on >old ~* +@all -@admin", "locked out"),
                          ("user z db=1", "some databases"), ("user z +nope", "line 2, user 'z'"),
                          ("user z user y", "Syntax error"), ("user ann", "same user"),
                          ("requirepass p", "user NAME RULES"), ("user z\0", "null characters"),
                          ("user z ~" + "x" * 1_000_000, "the users may take"),
                          ("#" * 5_000_000, "too large")]:
        expect(import_users(annulus, f"user ann on >p\n{line}", code=1), message, "No user was")
        assert annulus("ACL", "LIST") == before, line
    expect(import_users(annulus, "", code=1), "has no users")
    for path, message in (("absent", "No such file"), (".", "directory"), ("a://b", "--users: ")):
        expect(run(ANNULUS, "import", "--users", path, "--port", annulus.port, code=1), message)
    assert annulus("ACL", "SETUSER", "ann", "user").startswith(b"-ERR")
    expect(import_users(annulus, "user default on >old >new ~* +@all"), "was replaced")
    expect(import_users(annulus, "user default off\nuser z on >p", "--force"), "Warning", "2 users")
    assert annulus("AUTH", "old").startswith(b"-WRONGPASS") and annulus("AUTH", "z", "p") == b"OK"


def main():
    programs = [os.path.abspath(path) for path in sys.argv[2:]] or [shutil.which("redis-server")]
    if programs == [None]:
        print("redis-server is missing: apt-get install redis-server")
        return SKIPPED
    with workspace() as directory:
        os.chdir(directory)
        dev = Dev(ANNULUS, "--processes", "--transport", "memif", "--durability", "disk",
                  "--replicas", 3, "--secret", directory=directory / "cluster").wait_until_ready()
        with PatientClient(dev) as annulus:
            for program in programs:
                for scenario in (every_family, partial_sources, failover_and_shutdown, sentinels,
                                 users_of_a_server):
                    scenario(program, annulus)
                    print(f"{program}: {scenario.__name__}", flush=True)
            refused_users(annulus)
    return 0


if __name__ == "__main__":
    sys.exit(main())
