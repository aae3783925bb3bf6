#!/usr/bin/env python3
"""Values of 16 MiB, replies of 64 MiB and commands with a million arguments, byte for byte.

Usage: redis_large.py COMMAND... (starts the proxy's server; {port} is replaced)
"""

import os
import sys
import time

from harness.servers import Connection, encode, proxy_server

MIB = 1 << 20
VALUE = os.urandom(16 * MIB)
# These are in different key classes, so workers and partitions each answer a part.
KEYS = ["one", "two", "three", "four"]
VALUES = [VALUE[i:] + VALUE[:i] for i in range(len(KEYS))]
CHECKS = []


def check(function):
    CHECKS.append(function)
    return function


def bulk(value):
    return b"$%d\r\n%s\r\n" % (len(value), value)


def array(values):
    return b"*%d\r\n" % len(values) + b"".join(map(bulk, values))


def receive(connection, wanted):
    """Compares as the bytes come, because Connection.reply() takes quadratic time."""
    view = memoryview(wanted)
    at = 0
    while at < len(wanted):
        got = connection.socket.recv(min(MIB, len(wanted) - at))
        if not got or not wanted.startswith(got, at):
            raise AssertionError(f"at byte {at} of {len(wanted)}: got {got[:200]!r}, "
                                 f"wanted {bytes(view[at:at + 40])!r}")
        at += len(got)


def ask(connection, words, wanted):
    connection.send(encode(*words))
    receive(connection, wanted)


def refused(connection, words, text):
    reply = connection.call(*words)
    if not reply.startswith(b"-") or text not in reply:
        raise AssertionError(f"got {reply[:300]!r}, wanted an error with {text!r}")


@check
def values_have_up_to_16_mib(connection, _):
    for key, value in zip(KEYS, VALUES):
        ask(connection, ["SET", key, value], b"+OK\r\n")
    ask(connection, ["GET", "two"], bulk(VALUES[1]))
    refused(connection, ["SET", "k", VALUE + b"x"], b"16777217 bytes, at most 16777216")
    refused(connection, ["APPEND", "one", "x"], b"a value 16777216")


@check
def a_reply_has_up_to_64_mib(connection, _):
    ask(connection, ["MGET", *KEYS], array(VALUES))
    refused(connection, ["MGET", *KEYS, "one"], b"a reply 67112960")


@check
def transactions_have_long_commands_and_replies(connection, _):
    connection.send(encode("MULTI") + encode("SET", "{one}copy", VALUE) +
                    encode("GETDEL", "{one}copy") + encode("GET", "one") + encode("EXEC"))
    receive(connection,
            b"+OK\r\n" + b"+QUEUED\r\n" * 3 + b"*3\r\n+OK\r\n" + bulk(VALUE) + bulk(VALUES[0]))


@check
def a_transaction_without_room_for_its_replies_is_refused_whole(connection, _):
    ask(connection, ["RPUSH", "{one}queue", "first", VALUE[:MIB], "next"], b":3\r\n")
    connection.send(encode("MULTI") + encode("GET", "one") * 4 +
                    encode("LPOP", "{one}queue") * 2 + encode("LLEN", "{one}queue") +
                    encode("EXEC"))
    receive(connection, b"+OK\r\n" + b"+QUEUED\r\n" * 7)
    assert connection.reply().startswith(b"-EXECABORT")
    ask(connection, ["LLEN", "{one}queue"], b":3\r\n")


@check
def a_transaction_that_only_reads_says_which_replies_had_no_room(connection, _):
    connection.send(encode("MULTI") + encode("GET", "one") * 4 +
                    encode("LINDEX", "{one}queue", 1) + encode("LLEN", "{one}queue") +
                    encode("EXEC"))
    receive(connection, b"+OK\r\n" + b"+QUEUED\r\n" * 6 + b"*6\r\n" + bulk(VALUES[0]) * 4)
    assert connection.reply().startswith(b"-ERR executed, but its reply is no longer held")
    assert connection.reply() == b":3\r\n"


@check
def a_million_elements_are_pushed_at_once_and_popped_once(connection, _):
    elements = [b"%07d" % i for i in range(1_000_000)]
    ask(connection, ["RPUSH", "list", *elements], b":1000000\r\n")
    ask(connection, ["LPOP", "list", 400_000], array(elements[:400_000]))
    ask(connection, ["LRANGE", "list", 0, -1], array(elements[400_000:]))
    ask(connection, ["DEL", "list"], b":1\r\n")


@check
def a_pipeline_that_is_read_late_holds_nobody_else_up(connection, port):
    """Its replies are more than the proxy may hold for one client."""
    rounds = 5
    connection.send(b"".join(encode("GET", key) + encode("PING") for key in KEYS) * rounds)
    with Connection(port) as other:
        for i in range(1, 201):
            ask(other, ["INCR", "counter"], b":%d\r\n" % i)
        ask(other, ["GET", "three"], bulk(VALUES[2]))
    for value in VALUES * rounds:
        receive(connection, bulk(value) + b"+PONG\r\n")


@check
def clients_may_vanish_in_the_middle_of_a_long_command_or_reply(connection, port):
    with Connection(port) as reader, Connection(port) as writer:
        reader.send(encode("GET", "one"))
        writer.send(encode("SET", "one", VALUE)[:5 * MIB])
    ask(connection, ["GET", "one"], bulk(VALUES[0]))


def main():
    with proxy_server(sys.argv[1:]) as server, Connection(server.port, timeout=60) as connection:
        for function in CHECKS:
            started = time.monotonic()
            function(connection, server.port)
            print(f"{function.__name__}: ok ({time.monotonic() - started:.1f} s)", flush=True)


if __name__ == "__main__":
    main()
