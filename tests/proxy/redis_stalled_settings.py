#!/usr/bin/env python3
"""A setting holds on every server once it is answered, also on one that was stalled meanwhile.

usage: redis_stalled_settings.py ANNULUS [THREADS]
"""

import signal
import sys
from contextlib import contextmanager

from harness.nodes import perform
from harness.servers import encode
from three_proxies import Client, ThreeProxies

ALL_RIGHTS = ("reset", "on", ">pw", "~*", "&*", "+@all")


@contextmanager
def stalled(cluster):
    """The third server stands still. What is sent to it meanwhile is the first that it sees."""
    process = cluster.running["server3"]
    process.send_signal(signal.SIGSTOP)
    try:
        yield Client(cluster.redis_ports[0])
    finally:
        process.send_signal(signal.SIGCONT)


def user(cluster, name, count=1):
    Client(cluster.redis_ports[0]).ok("ACL", "SETUSER", name, *ALL_RIGHTS)
    return [Client(cluster.redis_ports[2], name, "pw") for _ in range(count)]


def last_reply(client, count=1):
    try:
        return [client.next() for _ in range(count)][-1]
    except ConnectionError:
        return "closed"


def is_refusal(reply):
    return str(reply).startswith(("closed", "-NOPERM", "-EXECABORT", "-WRONGPASS", "-NOAUTH"))


def lost_rights_hold(cluster):
    """A user who is deleted or loses rights gets nothing done. Other users notice nothing."""
    cluster.start_all("--bootstrap")
    pipelines = [[("GET", "secret")], [("SET", "planted", 1)], [("SET", "planted", "x" * 200_000)],
                 [("SET", "planted", 1), ("GET", "secret")], [("BLPOP", "jobs", 0)],
                 [("EVAL", "return redis.call('set', 'planted', 1)", 0)],
                 [("MULTI",), ("SET", "planted", 1), ("EXEC",)], [("SLOWLOG", "GET")],
                 [("ACL", "SETUSER", "planted", "on")], [("CONFIG", "SET", "maxmemory", 1 << 20)]]
    for change in (("DELUSER", "leaver"), ("SETUSER", "leaver", "-@all", "resetchannels")):
        *leavers, subscriber, blocked, monitor = user(cluster, "leaver", len(pipelines) + 3)
        stayer, listener = user(cluster, "stayer", 2)
        for client in subscriber, listener:
            client("SUBSCRIBE", "news")
        stayer("DEL", "count", "jobs")
        monitor.ok("MONITOR")
        blocked.send(encode("BLPOP", "jobs", 0))
        with stalled(cluster) as admin:
            assert admin("ACL", *change) in (1, "OK")
            admin.ok("SET", "secret", "later")
            admin("PUBLISH", "news", "later")
            admin("RPUSH", "jobs", "later")
            stayer.send(encode("INCR", "count") * 2 + encode("GET", "secret"))
            for leaver, commands in zip(leavers, pipelines):
                leaver.send(b"".join(encode(*words) for words in commands))
        for leaver, commands in zip(leavers, pipelines):
            reply = last_reply(leaver, len(commands))
            assert is_refusal(reply), (change, commands[0][:2], reply)
        assert [stayer.next() for _ in range(3)] == [1, 2, "later"]
        assert listener.next() == ["message", "news", "later"]
        for client in subscriber, blocked:
            assert is_refusal(reply := last_reply(client)), (change, reply)
        assert not any("secret" in line for line in iter(lambda: last_reply(monitor), "closed"))
        assert admin("GET", "planted") is None and admin("LLEN", "jobs") == 1
        assert "planted" not in admin("ACL", "USERS")


def old_password_fails(cluster):
    """A removed password logs nobody in, and the connections that have used it stay."""
    (earlier,) = user(cluster, "rotated")
    late = Client(cluster.redis_ports[2])
    late("PING")
    with stalled(cluster) as admin:
        admin.ok("ACL", "SETUSER", "rotated", ">new", "<pw")
        late.send(encode("AUTH", "rotated", "pw"))
        earlier.send(encode("SET", "k", 1))
    assert late.next().startswith("-WRONGPASS")
    assert earlier.next() == "OK"


def events_follow_at_once(cluster):
    """Writes have the events of the last CONFIG SET, and CONFIG GET shows them."""
    subscriber = Client(cluster.redis_ports[0])
    subscriber("PSUBSCRIBE", "__keyevent@0__:*")
    writer, reader = user(cluster, "writer", 2)
    for letters, wanted in ("E$l", ["text", "list"]), ("El", ["list"]), ("", []), ("E$", ["text"]):
        with stalled(cluster) as admin:
            admin.ok("CONFIG", "SET", "notify-keyspace-events", letters)
            writer.send(encode("SET", "text", 1) + encode("RPUSH", "list", 1))
            reader.send(encode("CONFIG", "GET", "notify-keyspace-events"))
        assert last_reply(writer, 2) > 0
        assert sorted(reader.next()[1]) == sorted(letters)
        admin("PUBLISH", "__keyevent@0__:end", "end")
        assert list(iter(lambda: subscriber.next()[3], "end")) == wanted, letters


def eviction_follows_at_once(cluster):
    """A full store takes a write as soon as it may evict."""
    (writer,) = user(cluster, "writer")
    writer.ok("CONFIG", "SET", "maxmemory", 4 << 20)
    value = "x" * 10_000
    assert any(writer("SET", f"fill{number}", value) != "OK" for number in range(1_000))
    with stalled(cluster) as admin:
        admin.ok("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        writer.send(encode("SET", "more", value))
    assert writer.next() == "OK"


def first_password_holds(cluster):
    """Once the default user has a password, no new connection does without it."""
    late = Client(cluster.redis_ports[2])
    with stalled(cluster) as admin:
        admin.ok("ACL", "SETUSER", "default", ">first")
        late.send(encode("SET", "planted", 1))
    assert is_refusal(last_reply(late))
    assert admin("GET", "planted") is None


def main():
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    threads = int(sys.argv[2]) if sys.argv[2:] else None
    cluster = ThreeProxies(sys.argv[1], process={"idle": "sleep", "proxy_threads": threads})
    return perform(cluster, lost_rights_hold, old_password_fails, events_follow_at_once,
                   eviction_follows_at_once, first_password_holds)


if __name__ == "__main__":
    sys.exit(main())
