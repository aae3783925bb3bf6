#!/usr/bin/env python3
"""What many, slow, broken and vanishing clients may and may not do to each other.

Usage: redis_connections.py COMMAND... (starts the proxy's server; {port} is replaced)
"""

import os
import re
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.servers import Connection, encode, proxy_server

MANY = 2_000
CHECKS = []


def check(function):
    CHECKS.append(function)
    return function


def expect(got, wanted):
    if got != wanted:
        raise AssertionError(f"got {got[:300]!r}, wanted {wanted[:300]!r}")


def counters(port):
    with Connection(port) as connection:
        text = connection.call("INFO", "annulus").decode()
    return {name: int(value) for name, value in
            (line.split(":") for line in text.split("\r\n") if line.count(":") == 1 and
             line.split(":")[1].isdigit())}


@check
def many_connections_beside_a_slow_reader(port):
    """2,000 clients in lock step, while one asks for much and reads nothing."""
    value = b"v" * 40_000
    with Connection(port) as slow:
        expect(slow.call("SET", "big", value), b"+OK\r\n")
        # Fills its own buffers and stops being read; must not grow without bound, nor be closed.
        slow.socket.setblocking(False)
        asked = 0
        request = encode("GET", "big") * 50
        for _ in range(200):
            try:
                slow.socket.send(request)
                asked += 1
            except BlockingIOError:
                break
            time.sleep(0.002)
        connections = [Connection(port) for _ in range(MANY)]
        for turn in range(3):
            for i, connection in enumerate(connections):
                connection.send(encode("SET", f"m{i}", turn) + encode("GET", f"m{i}"))
            for i, connection in enumerate(connections):
                expect(connection.reply(), b"+OK\r\n")
                expect(connection.reply(), b"$1\r\n%d\r\n" % turn)
        for connection in connections:
            connection.socket.close()
        # The slow one still gets what it asked for, once it reads.
        slow.socket.setblocking(True)
        for _ in range(100):
            expect(slow.reply(), b"$40000\r\n" + value + b"\r\n")
    if counters(port)["close_output_full"]:
        raise AssertionError("a paused reader was closed")


@check
def half_closed_connections_are_served_then_closed(port):
    with Connection(port) as connection:
        connection.send(encode("SET", "h", "1") + encode("INCR", "h") * 500 + b"*2\r\n$3\r\nGE")
        connection.socket.shutdown(socket.SHUT_WR)
        data = connection.until_closed()
    wanted = b"+OK\r\n" + b"".join(b":%d\r\n" % n for n in range(2, 502))
    expect(data, wanted)


@check
def transactions_are_atomic(port):
    """Two keys written together are never seen apart, nor is a transaction's middle."""
    def write(worker):
        with Connection(port) as connection:
            for n in range(300):
                value = f"{worker}-{n}"
                connection.send(encode("MULTI") + encode("SET", "left", "middle") +
                                encode("SET", "left", value) + encode("SET", "right", value) +
                                encode("EXEC"))
                for _ in range(4):
                    connection.reply()
                expect(connection.reply(), b"*3\r\n+OK\r\n+OK\r\n+OK\r\n")

    def read(writers):
        """Returns the values that it has seen."""
        seen = set()
        with Connection(port) as connection:
            while not all(writer.done() for writer in writers):
                plain = connection.call("MGET", "left", "right")
                connection.send(encode("MULTI") + encode("GET", "left") + encode("GET", "right") +
                                encode("EXEC"))
                for _ in range(3):
                    connection.reply()
                for pair in (plain, connection.reply()):
                    equal = re.fullmatch(rb"\*2\r\n(\$\d+\r\n[\d-]+\r\n)\1", pair)
                    assert equal, f"not two equal values: {pair!r}"
                    seen.add(equal[1])
        return seen

    with Connection(port) as connection:
        expect(connection.call("MSET", "left", "0", "right", "0"), b"+OK\r\n")
    with ThreadPoolExecutor(5) as pool:
        writers = [pool.submit(write, worker) for worker in range(3)]
        readers = [pool.submit(read, writers) for _ in range(2)]
    for writer in writers:
        writer.result()
    seen = set().union(*(reader.result() for reader in readers))
    assert len(seen) > 10, f"the reads did not overlap with the writes: {seen}"


@check
def increments_of_many_connections_add_up(port):
    with Connection(port) as connection:
        connection.call("DEL", "sum")
    connections = [Connection(port) for _ in range(100)]
    for connection in connections:
        connection.send(encode("INCR", "sum") * 100)
    seen = [connection.reply() for connection in connections for _ in range(100)]
    numbers = sorted(int(reply[1:]) for reply in seen)
    if numbers != list(range(1, 10_001)):
        raise AssertionError("an increment was lost or repeated")
    for connection in connections:
        connection.socket.close()


@check
def oversized_commands_are_refused_and_the_stream_goes_on(port):
    with Connection(port) as connection:
        for words in (["SET", "k", "v" * 16_842_753], ["SET", "k", "v" * 40_000_000],
                      ["DEL"] + ["k"] * 1_048_576):
            reply = connection.call(*words)
            if not reply.startswith(b"-ERR command is too large"):
                raise AssertionError(f"got {reply!r}")
        expect(connection.call("SET", "k", "v" * 16_777_217),
               b"-ERR value is too large: 16777217 bytes, at most 16777216; keep it in several "
               b"keys\r\n")
        expect(connection.call("SET", "k" * 1_025, "v"),
               b"-ERR key is too long: 1025 bytes, at most 1024\r\n")
        expect(connection.call("MULTI"), b"+OK\r\n")
        connection.call("SET", "k", "v" * 16_842_753)
        reply = connection.call("EXEC")
        if not reply.startswith(b"-EXECABORT"):
            raise AssertionError(f"got {reply!r}")
        expect(connection.call("SET", "k" * 1_024, "v" * 1_048_576), b"+OK\r\n")
        expect(connection.call("STRLEN", "k" * 1_024), b":1048576\r\n")


@check
def a_pipeline_of_the_longest_values_is_answered(port):
    value = os.urandom(1 << 20)
    count = 60
    with Connection(port) as connection:
        stream = b"".join(encode("SET", f"long:{i}", value) for i in range(count))
        sender = threading.Thread(target=connection.send, args=(stream,))
        sender.start()
        for _ in range(count):
            expect(connection.reply(), b"+OK\r\n")
        sender.join()
        connection.send(b"".join(encode("GET", f"long:{i}") for i in range(count)))
        for _ in range(count):
            if connection.reply() != b"$1048576\r\n" + value + b"\r\n":
                raise AssertionError("not the value that was written")
        connection.call("DEL", *(f"long:{i}" for i in range(count)))


@check
def the_btree_keeps_its_own_keys(port):
    with Connection(port) as connection:
        for key in (7, 5, 18446744073709551615, 6):
            expect(connection.call("BT.INSERT", key, f"v{key}"), b":1\r\n")
        expect(connection.call("BT.INSERT", 5, "five"), b":0\r\n")
        expect(connection.call("BT.RANGE", 5, 6), b"*4\r\n$1\r\n5\r\n$4\r\nfive\r\n$1\r\n6\r\n"
                                                  b"$2\r\nv6\r\n")
        expect(connection.call("BT.RANGE", "-", "+", "LIMIT", 1),
               b"*2\r\n$1\r\n5\r\n$4\r\nfive\r\n")
        expect(connection.call("BT.COUNT", 6, "+"), b":3\r\n")
        expect(connection.call("BT.DELETE", 6), b":1\r\n")
        expect(connection.call("BT.DELETE", 6), b":0\r\n")
        expect(connection.call("BT.INSERT", "x", "v"),
               b"-ERR value is not an integer or out of range\r\n")
        expect(connection.call("GET", 5), b"$-1\r\n")
        connection.send(encode("MULTI") + encode("BT.INSERT", 9, "n") + encode("SET", "n", "9") +
                        encode("BT.COUNT", 9, 9) + encode("EXEC"))
        for _ in range(4):
            connection.reply()
        expect(connection.reply(), b"*3\r\n:1\r\n+OK\r\n:1\r\n")
        connection.call("HELLO", "3")
        expect(connection.call("BT.RANGE", 5, 5), b"*1\r\n*2\r\n$1\r\n5\r\n$4\r\nfive\r\n")


@check
def vanishing_clients_give_their_places_back(port):
    for round_ in range(20):
        connections = [Connection(port) for _ in range(50)]
        for i, connection in enumerate(connections):
            connection.send(encode("SET", f"g{i}", "v" * 1_000) * 20 + b"*3\r\n$3\r\nSET\r\n$9")
            if i % 2 == 0:  # a reset instead of an orderly end
                connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER,
                                             struct.pack("ii", 1, 0))
            connection.socket.close()
    deadline = time.monotonic() + 10
    while counters(port)["connections_open"] > 1:
        if time.monotonic() > deadline:
            raise AssertionError(f"still open: {counters(port)}")
        time.sleep(0.05)


@check
def a_pipeline_far_ahead_of_its_reader_is_answered_whole(port):
    """A client that sends and reads at once, with far more under way than the proxy holds."""
    count = 30_000
    stream = encode("SET", "p", "x" * 500) + encode("GET", "p") * count
    wanted = b"+OK\r\n" + (b"$500\r\n" + b"x" * 500 + b"\r\n") * count
    with Connection(port) as connection:
        raw = connection.socket
        raw.setblocking(False)
        sent = 0
        got = bytearray()
        while len(got) < len(wanted):
            want_write = [raw] if sent < len(stream) else []
            readable, writable, _ = select.select([raw], want_write, [], 20)
            if not readable and not writable:
                raise AssertionError(f"stuck: {sent} sent, {len(got)} of {len(wanted)} received")
            if writable:
                sent += raw.send(stream[sent:sent + 65_536])
            if readable:
                data = raw.recv(1 << 18)
                if not data:
                    raise AssertionError("closed")
                got += data
        if got != wanted:
            raise AssertionError("a reply is missing or out of place")


@check
def the_body_of_an_http_request_is_not_executed(port):
    """Any web page can make a browser post to a port of its own machine."""
    with Connection(port) as reader:
        reader.call("DEL", "web")
        for head in (b"POST / HTTP/1.1\r\nHost: localhost\r\n",
                     b"PUT / HTTP/1.1\r\nHost: localhost\r\n"):
            with Connection(port) as page:
                page.send(head + b"Content-Length: 16\r\n\r\nSET web written\r\n")
                page.until_closed()
        expect(reader.call("EXISTS", "web"), b":0\r\n")
    if counters(port)["close_http"] != 2:
        raise AssertionError("connections ended for another reason")


@check
def a_pipeline_may_be_sent_whole_before_its_replies_are_read(port):
    count, value = 20_000, b"v" * 1_000
    with Connection(port) as connection:
        connection.call("SET", "unread", value)
        connection.send(encode("GETSET", "unread", value) * count)
        for _ in range(count):
            expect(connection.reply(), b"$1000\r\n" + value + b"\r\n")


@check
def pipelines_of_long_replies_are_answered_whole(port):
    """Nothing tells how long replies are before the first ones come: 300 MB in all."""
    count, keys = 60, [f"long{i}" for i in range(20)]
    connections = [Connection(port) for _ in range(5)]
    for key in keys:
        connections[0].call("SET", key, "v" * 49_000)
    for connection in connections:
        connection.send(encode("MGET", *keys) * count)
    for connection in connections:
        for _ in range(count):
            expect(connection.reply()[:5], b"*20\r\n")
        connection.socket.close()


@check
def a_writer_that_wants_no_replies_may_leave_when_it_has_sent(port):
    count = 300_000
    with Connection(port) as reader:
        reader.call("DEL", "silent")
        with Connection(port) as writer:
            writer.send(encode("CLIENT", "REPLY", "OFF") + encode("INCR", "silent") * count)
        deadline = time.monotonic() + 30
        while reader.call("GET", "silent").split(b"\r\n")[1] != b"%d" % count:
            if time.monotonic() > deadline:
                raise AssertionError(f"executed: {reader.call('GET', 'silent')!r} of {count}")
            time.sleep(0.05)


@check
def what_is_missing_here_spoils_the_whole_transaction(port):
    """Redis would execute these: to drop one and run the others would break all or nothing."""
    missing = [["CLIENT", "TRACKING", "ON"], ["SET", "t", "v" * 16_777_217],
               ["SETRANGE", "t", 16_777_216, "x"], ["INCR", "k" * 1_025]]
    with Connection(port) as connection:
        connection.call("DEL", "t", "u")
        for words in missing:
            expect(connection.call("MULTI"), b"+OK\r\n")
            expect(connection.call("SET", "u", "1"), b"+QUEUED\r\n")
            expect(connection.call(*words)[:4], b"-ERR")
            expect(connection.call("EXEC")[:10], b"-EXECABORT")
            expect(connection.call("EXISTS", "t", "u"), b":0\r\n")


@check
def a_transaction_that_is_too_large_says_so_twice(port):
    """Libraries show the error of a queued command, or the answer to EXEC."""
    with Connection(port) as connection:
        connection.call("MULTI")
        replies = [connection.call("SET", f"t{i}", "v" * 49_000) for i in range(700)]
        refused = [reply for reply in replies if reply != b"+QUEUED\r\n"]
        if len(refused) != 1:
            raise AssertionError(f"{len(refused)} of {len(replies)} commands were refused")
        refused.append(connection.call("EXEC"))
    for reply in refused:
        for part in (b"too large", b"at most", b"several transactions"):
            if part not in reply:
                raise AssertionError(f"{part} is missing in {reply!r}")


@check
def long_transactions_are_whole_and_in_their_place(port):
    """Libraries make a transaction of every pipeline: these fit no value of the order."""
    with Connection(port) as connection, Connection(port) as other:
        connection.call("FLUSHALL")
        for commands, size in ((1_000, 100), (300, 40_000), (100_000, 3)):
            expect(connection.call("SET", "long:0", "before"), b"+OK\r\n")
            stream = encode("MULTI")
            for i in range(commands):
                stream += encode("SET", f"long:{i}", f"{i:0{size}d}")
            # What follows must see all of it, without waiting for the answer.
            stream += encode("EXEC") + encode("GET", "long:0") + encode("INCR", "done")
            sender = threading.Thread(target=connection.send, args=(stream,))
            sender.start()
            wanted = (b"+OK\r\n" + b"+QUEUED\r\n" * commands + b"*%d\r\n" % commands +
                      b"+OK\r\n" * commands)
            got = bytearray()
            while len(got) < len(wanted) and (more := connection.received()):
                got += more
            sender.join()
            expect(bytes(got[:len(wanted)]), wanted)
            connection.unread = bytes(got[len(wanted):])
            expect(connection.reply().split(b"\r\n")[1], f"{0:0{size}d}".encode())
            expect(connection.reply()[:1], b":")
            expect(other.call("GET", f"long:{commands - 1}").split(b"\r\n")[1],
                   f"{commands - 1:0{size}d}".encode())


@check
def limits_in_config_are_those_that_hold(port):
    with Connection(port) as connection:
        limit = int(connection.call("CONFIG", "GET", "proto-max-bulk-len").split(b"\r\n")[-2])
        expect(connection.call("SET", "limit", "v" * limit), b"+OK\r\n")
        expect(connection.call("APPEND", "limit", "v")[:4], b"-ERR")


@check
def maxmemory_is_the_limit_of_the_store(port):
    with Connection(port) as connection:
        expect(connection.call("CONFIG", "GET", "maxmemory").split(b"\r\n")[2::2],
               [b"maxmemory", b"%d" % (512 << 20)])


@check
def redis_cli_shows_statistics(port):
    """What --stat prints of fields it does not find is the least integer there is."""
    with Connection(port) as connection:
        connection.call("FLUSHALL")
        connection.call("MSET", "a", "1", "b", "2", "c", "3")
        connection.send(encode("MULTI") + encode("DEL", "a") + encode("INFO", "keyspace") +
                        encode("EXEC"))
        connection.reply(), connection.reply(), connection.reply()
        if b"db0:keys=2," not in connection.reply():
            raise AssertionError("INFO in a transaction does not see what that changed")
    with subprocess.Popen(["redis-cli", "-p", str(port), "--stat", "-i", "0.01"], text=True,
                          stdout=subprocess.PIPE) as stat:
        lines = [stat.stdout.readline() for _ in range(3)]
        stat.terminate()
    fields = lines[2].split()
    if fields[0] != "2" or not re.fullmatch(r"\d+(\.\d+)?[BKMG]", fields[1]) or "-" in lines[2]:
        raise AssertionError(f"{lines!r}")


@check
def clients_are_listed_by_their_ids(port):
    with Connection(port) as one, Connection(port) as other:
        one.call("CLIENT", "SETINFO", "LIB-NAME", "mine")
        ids = [connection.call("CLIENT", "ID")[1:-2] for connection in (one, other)]
        listed = other.call("CLIENT", "LIST", "ID", ids[1], ids[0]).split(b"\r\n", 1)[1]
        lines = listed.strip().split(b"\n")
        expect([re.match(rb"id=(\d+) ", line)[1] for line in lines], ids[::-1])
        if b"lib-name=mine" not in lines[1]:
            raise AssertionError(f"{lines[1]!r}")


def main():
    failed = 0
    with proxy_server(sys.argv[1:]) as server:
        for function in CHECKS:
            started = time.monotonic()
            try:
                function(server.port)
                verdict = "ok"
            except (AssertionError, OSError) as error:
                verdict = f"FAILED: {error}"
                failed += 1
            print(f"{function.__name__}: {verdict} ({time.monotonic() - started:.1f} s)",
                  flush=True)
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
