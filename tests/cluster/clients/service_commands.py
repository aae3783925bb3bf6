#!/usr/bin/env python3
"""SERVICE.CALL, SERVICE.READ and SERVICE.EVENTS, as in docs/embedding/redis-clients.md.

usage: service_commands.py VERSIONED_EXCHANGE EXCHANGE_CLIENT
"""

import re
import shutil
import sys

import redis

from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.process import run
from harness.telemetry import counter, metrics_page, snapshots
from harness.waiting import eventually

REQUEST_MARK = b"\xff\x00\xc1\x8e\xb5\xf9\xfe"


def ask(client, line, *more):
    """Returns the reply, or the text of the error."""
    try:
        return client.execute_command(*line.split(), *more)
    except redis.ResponseError as error:
        return str(error)


def expect_error(client, text, line, *more):
    reply = ask(client, line, *more)
    assert text in reply, (line, reply)


def trade(client, symbol):
    ask(client, f"SERVICE.CALL exchange sell {symbol} 1 5")
    assert ask(client, f"SERVICE.CALL exchange buy {symbol} 1 5").endswith(" 1")


def block(cluster, client, line):
    connection = client.connection_pool.get_connection("")
    connection.send_command(*line.split())
    eventually("it waits", lambda: cluster.client.info("clients")["blocked_clients"] == 1)
    return connection


def follow(cluster, symbol, cursor):
    return run(sys.argv[2], cluster.file, "follow", symbol, cursor, code=1)


def any_service_can_be_called(cluster):
    """The words of a command are joined or quoted, and a read cannot write."""
    cluster.init(*hosts(1), "--log-mb", 64, "--memory-mb", 64)
    cluster.start_servers(1)
    cluster.wait_until_healthy()
    client = cluster.client = cluster.connect()
    assert run(sys.argv[2], cluster.file, "send", "sell A 10 7 999999999") == "ok: 1 0\n"
    assert ask(client, "SERVICE.CALL exchange", "buy A 4 9") == "2 4"
    expect_error(client, "MALFORMED", "SERVICE.READ exchange buy A 6 9")
    assert ask(client, "SERVICE.READ exchange quote A") == "0 7 1"
    assert ask(client, "SERVICE.CALL exchange quote A") == "0 7 1"
    expect_error(client, "MALFORMED", "SERVICE.READ counter add")
    assert [ask(client, "SERVICE.CALL counter", each) for each in ("", "x" * 200_000)] == ["1", "2"]
    for argument in ("my queue", "", '"a" \0"'):
        assert ask(client, "SERVICE.CALL last", argument, argument) == argument
    pipeline = client.pipeline(transaction=False)
    for price in range(1, 30):
        pipeline.execute_command("SERVICE.CALL", "exchange", "buy", "P", 1, price)
        pipeline.execute_command("SERVICE.READ", "exchange", "quote", "P")
    assert pipeline.execute()[1::2] == [f"{price} 0 {price}" for price in range(1, 30)]


def bad_commands_change_nothing(cluster):
    """Neither built-in services nor the cluster's own requests can be reached."""
    client = cluster.client
    for text, *command in (
            ("NOTFOUND no such order", "SERVICE.CALL exchange cancel A 99"),
            ("MALFORMED use 'buy", "SERVICE.CALL exchange", ""),
            ("argument 2 for 'exchange'", "SERVICE.CALL exchange sell", "A 1000", 1, 99),
            ("TOOLARGE", "SERVICE.CALL exchange buy A", "1" * 2**20),
            ("has 'exchange' 'counter'", "SERVICE.CALL kv x"),
            ("no service ''", "SERVICE.READ", "", "x"),
            ("reserved", "SERVICE.CALL exchange", REQUEST_MARK + b"\x01" * 8 + bytes(13)),
            ("reserved", "SERVICE.READ exchange", REQUEST_MARK + b"\x02" + bytes(20)),
            ("Unknown Redis command", "EVAL", "redis.call('SERVICE.CALL', 'counter', '')", 0),
            ("no entity service", "SERVICE.EVENTS counter A 0"),
            ("at most 255", "SERVICE.EVENTS exchange", "x" * 256, 0),
            ("COUNT", "SERVICE.EVENTS exchange A 0 COUNT 0"),
            ("BLOCK", "SERVICE.EVENTS exchange A 0 BLOCK -1"),
            ("syntax", "SERVICE.EVENTS exchange A 0 BLOCK"),
            *(("invalid cursor", "SERVICE.EVENTS exchange A", cursor)
              for cursor in ("", "1", "1-", "-1", "1-g", f"{2**64 - 1}-0"))):
        expect_error(client, text, *command)
    ask(client, "MULTI")
    expect_error(client, "transaction", "SERVICE.CALL counter x")
    expect_error(client, "discarded", "EXEC")
    client.flushall()
    assert ask(client, "SERVICE.READ exchange quote A") == "0 7 1"


def events_follow_a_cursor(cluster):
    """A subscriber waits for them, and is told if it is too late."""
    client = cluster.client
    first, events = ask(client, "SERVICE.EVENTS exchange A 0")
    assert events == [[first, "fill 1 2 4 7"]] and first.startswith("1-")
    assert ask(client, "SERVICE.EVENTS exchange A $ BLOCK 20") == [first, []]
    waiting = block(cluster, cluster.connect(), "SERVICE.EVENTS exchange A $ BLOCK 0")
    assert ask(client, "SERVICE.CALL exchange buy A 3 1 10") == "3 0"
    second, events = waiting.read_response()
    assert events == [[second, "expired 3 3"]]
    assert ask(client, "SERVICE.EVENTS exchange A 0 COUNT 1")[0] == first
    ask(client, "SERVICE.CALL exchange shorten A")
    for _ in range(3):
        trade(client, "A")
    assert len(ask(client, "SERVICE.EVENTS exchange A -")[1]) == 2
    error = ask(client, f"SERVICE.EVENTS exchange A {first} BLOCK 0")
    assert error == "TOOLATE " + follow(cluster, "A", first).strip()


def events_are_never_stale(cluster):
    """READONLY applies only to SERVICE.READ."""
    client = cluster.connect()
    ask(client, "READONLY")
    for command, count in (("EVENTS exchange A -", 0), ("READ exchange quote A", 1)):
        ask(client, f"SERVICE.{command}")
        proxy = snapshots(cluster.annulus, cluster.directory, "proxy1")["proxy1"]
        assert counter(proxy, "client", "stale_reads", required=True) == count


def counters_are_metrics(cluster):
    """They name the service."""
    wanted = [f'annulus_service_count_total{{node="replica1",service="exchange",name={rest}\n'
              for rest in ('"fills"} 4', '"timers"} 1')]
    eventually(wanted, lambda: all(
        line in metrics_page(cluster.directory / "replica1.sock") for line in wanted))


def permissions_name_the_service(cluster):
    """A user who is limited to some keys has no access without such a rule."""
    commands = ["CALL exchange quote A", "READ exchange quote A", "EVENTS exchange A $",
                "CALL counter x"]
    user = redis.Redis(port=cluster.port, host="127.0.0.1", username="u", password="p",
                       decode_responses=True, socket_timeout=60)
    for rules, allowed in (("+@all ~app:* ~exchange ~A &*", []), ("+service.call", []),
                           ("+@all ~*", [0, 1, 2, 3]), ("+@read ~*", [1, 2]),
                           ("+@all %R~*", [1, 2]), ("+@all %W~*", []),
                           ("+@all ~a +service.call|exchange", [0]),
                           ("+service.call|exchange -@write", []),
                           ("+service.events|exchange", [2])):
        assert ask(cluster.client, f"ACL SETUSER u reset on >p {rules}") == "OK"
        assert allowed == [number for number, command in enumerate(commands)
                           if "no permissions" not in ask(user, f"SERVICE.{command}")], rules
    waiting = block(cluster, user, "SERVICE.EVENTS exchange A $ BLOCK 0")
    ask(cluster.client, "ACL SETUSER u -service.events")
    try:
        raise AssertionError(waiting.read_response())
    except redis.ConnectionError:
        assert cluster.client.info("clients")["blocked_clients"] == 0


def a_restore_is_reported(cluster):
    """Also once the entity has used the number of the cursor again."""
    client, backup = cluster.client, cluster.directory / "backup"
    trade(client, "R")
    kept = ask(client, "SERVICE.EVENTS exchange R $")[0]
    cluster.run("backup", "--config", cluster.file, "--to", backup)
    trade(client, "R")
    lost = ask(client, "SERVICE.EVENTS exchange R $")[0]
    cluster.stop()
    shutil.rmtree(cluster.directory / "data")
    identity = re.search(r"\bid = \S+", cluster.run("backup", "verify", backup))[0]
    cluster.file.write_text(re.sub(r"(?m)^id = \S+", identity, cluster.file.read_text(), count=1))
    cluster.run("restore", "--config", cluster.file, "--name", "server1", "--from", backup)
    cluster.start_servers(1)
    cluster.wait_until_healthy()
    for count in range(3):
        assert len(ask(client, f"SERVICE.EVENTS exchange R {kept}")[1]) == count
        error = ask(client, f"SERVICE.EVENTS exchange R {lost}")
        assert error == "RESTORED " + follow(cluster, "R", lost).strip()
        trade(client, "R")


if __name__ == "__main__":
    perform(GroupedServers(sys.argv[1]), any_service_can_be_called, bad_commands_change_nothing,
            events_follow_a_cursor, events_are_never_stale, counters_are_metrics,
            permissions_name_the_service, a_restore_is_reported)
