#!/usr/bin/env python3
"""Checks what the proxy tells clients about its commands. Flags and key positions must be those of
redis-server, and the documented arguments must fit the arities and have all of Redis's options.

usage: redis_introspection.py ANNULUS
"""

import sys
import time

from harness.process import run
from harness.servers import Server, redis_server
from harness.waiting import eventually
from redis_permissions import command_table
from three_proxies import Client

FLAGS = {"write", "readonly", "denyoom", "admin", "pubsub", "blocking", "fast", "no_auth",
         "no_mandatory_keys", "movablekeys"}
# These refuse or ignore Redis's options.
WITHOUT_OPTIONS = {"bgsave", "shutdown", "script|debug", "lolwut", "quit", "command"}


def as_dict(words):
    return dict(zip(words[::2], words[1::2]))


def documented_arguments(reply):
    found = {}
    for name, fields in as_dict(reply).items():
        found[name] = as_dict(fields).get("arguments", [])
        found |= documented_arguments(as_dict(fields).get("subcommands", []))
    return found


def all_nodes(arguments):
    for node in map(as_dict, arguments):
        yield node
        yield from all_nodes(node.get("arguments", []))


def fewest_words(argument):
    node = as_dict(argument)
    if "optional" in node.get("flags", []):
        return 0
    inner = list(map(fewest_words, node.get("arguments", []))) or [node["type"] != "pure-token"]
    return ("token" in node) + (min if node["type"] == "oneof" else sum)(inner)


def tokens(arguments):
    return {node["token"] for node in all_nodes(arguments) if "token" in node}


def key_searches(row):
    """Patterns of SORT and the option STORE are left to COMMAND GETKEYS."""
    searches = [(spec["begin_search"], spec["find_keys"]) for spec in map(as_dict, row[8])]
    return searches[:1] if row[0].startswith(("sort", "georadius")) else searches


def comparisons(redis, annulus):
    """Yields a command's name, what it should have, and what it has."""
    their_rows, our_rows = map(command_table, (redis, annulus))
    theirs, ours = (documented_arguments(each("COMMAND", "DOCS")) for each in (redis, annulus))
    assert len(their_rows.keys() & our_rows.keys()) > 300
    for name, row in our_rows.items():
        nodes = list(all_nodes(ours[name]))
        yield name, len(ours[name]), len({as_dict(each)["name"] for each in ours[name]})
        if not row[9] and name not in WITHOUT_OPTIONS:
            words = len(name.split("|")) + sum(map(fewest_words, ours[name]))
            yield name, row[1], -words if any("flags" in node for node in nodes) else words
        if "pubsub" not in row[2]:
            yield (name, list(range(len(row[8]))),
                   [node["key_spec_index"] for node in nodes if node["type"] == "key"])
        if name not in their_rows:
            continue
        yield name, FLAGS & set(their_rows[name][2]), FLAGS & set(row[2])
        yield name, their_rows[name][3:6], row[3:6]
        if name != "lcs":  # Redis has one specification for both keys.
            yield name, key_searches(their_rows[name]), key_searches(row)
        if name not in WITHOUT_OPTIONS:
            yield name, set(), tokens(theirs[name]) - tokens(ours[name]) - {"SLAVE"}


def check_answers(redis, annulus, port):
    for line in ("LATENCY HISTORY x", "LATENCY GRAPH x", "LATENCY RESET", "MEMORY PURGE",
                 "COMMAND GETKEYSANDFLAGS EVAL x 2 a b", "COMMAND GETKEYSANDFLAGS MGET a b",
                 "COMMAND GETKEYSANDFLAGS SET k v GET", "COMMAND GETKEYSANDFLAGS ECHO x"):
        assert annulus(*line.split()) == redis(*line.split()), line
    assert "GETRANGE key first last" in run("redis-cli", "-p", port, "help", "getrange").replace(
        "\x1b[0m", "").replace("\x1b[90m", "")
    assert "SETNAME name" in annulus("CLIENT", "HELP")
    annulus.ok("SET", "k", "v")
    assert as_dict(annulus("MEMORY", "STATS"))["keys.count"] == 1
    assert as_dict(annulus("HELLO"))["version"] == "7.4.0" and "7.4.0" in annulus("LOLWUT")
    annulus.ok("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
    eventually("scripts see the policy",
               lambda: "policy:allkeys-lfu" in annulus("EVAL", "return redis.call('INFO')", 0))


def check_clients(annulus, port):
    watcher, subscriber = Client(port), Client(port)
    watcher.ok("WATCH", "a", "b")
    subscriber("SUBSCRIBE", "news")
    counts = "pubsub_clients:{}\r\nwatching_clients:{}\r\ntotal_watched_keys:{}\r\n"
    assert counts.format(1, 1, 2) in annulus("INFO", "clients")
    annulus.fails("ERR maxage should be greater", "CLIENT", "KILL", "MAXAGE", 0)
    annulus.fails("ERR maxage is not an integer", "CLIENT", "KILL", "MAXAGE", "old")
    for seconds in (3_600, 2**63 - 1):
        assert annulus("CLIENT", "KILL", "MAXAGE", seconds) == 0
    eventually("both are old enough", lambda: " age=0 " not in annulus("CLIENT", "LIST"))
    assert annulus("CLIENT", "KILL", "MAXAGE", 1) == 2
    eventually("they are gone", lambda: counts.format(0, 0, 0) in annulus("INFO", "clients"))


def check_logins(annulus):
    annulus.ok("ACL", "SETUSER", "ann", "on", "nopass", "+@all")
    annulus.fails("ERR Syntax", "HELLO", 2, "AUTH", "ann", "p", "NOPE")
    assert annulus("ACL", "WHOAMI") == "default"
    for user in ("first", "second", "first"):
        annulus.fails("WRONGPASS", "AUTH", user, "p")
    first, second = map(as_dict, annulus("ACL", "LOG"))
    assert (first["entry-id"], second["entry-id"]) == (0, 1)
    assert abs(first["timestamp-created"] / 1_000 - time.time()) < 100
    assert (first["timestamp-created"] <= second["timestamp-created"] <=
            first["timestamp-last-updated"])
    assert "denied_auth:3\r\nacl_access_denied_cmd:0" in annulus("INFO", "stats")
    annulus.ok("CONFIG", "RESETSTAT")
    assert "denied_auth:0" in annulus("INFO", "stats")
    annulus.ok("CLIENT", "NO-EVICT", "ON")
    annulus("RESET")
    assert " flags=N " in annulus("CLIENT", "INFO")


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with redis_server() as reference, Server([sys.argv[1], "dev", "--replicas", "1", "--port",
                                              "{port}"]) as server:
        redis, annulus = Client(reference.port), Client(server.port)
        wrong = [f"{name}: wanted {wanted}, got {got}"
                 for name, wanted, got in comparisons(redis, annulus) if wanted != got]
        assert not wrong, "\n".join(wrong)
        check_answers(redis, annulus, server.port)
        check_clients(annulus, server.port)
        check_logins(annulus)


if __name__ == "__main__":
    main()
