#!/usr/bin/env python3
"""Timers survive a repair of the clock, and neither many nor faulty ones lock a service up.

usage: entity_timers.py VERSIONED_EXCHANGE
"""

import json
import re
import resource
import signal
import sys
import time

from clocks import HOUR, LIBRARIES, set_clock
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.servers import SKIPPED
from harness.telemetry import metrics_page
from harness.waiting import eventually


def call(cluster, command):
    return cluster.connect().execute_command("SERVICE.CALL", "exchange", command)


def now(cluster):
    return int(call(cluster, "time T")) / 1000


def has_alarm(cluster):
    page = metrics_page(cluster.directory / "acceptor1.sock")
    return 'annulus_clock_skew_seconds{node="acceptor1"} 0\n' not in page


def restart(cluster, clock_ahead=0):
    env = set_clock(cluster, clock_ahead)
    env["LD_PRELOAD"] += " libstdc++.so.6 libc.so.6"  # jemalloc deadlocks with libfaketime.
    cluster.kill(*cluster.running)
    cluster.start("server1", "--auto", env=env)
    cluster.command("wait")


def a_lag_is_repaired(cluster):
    """The order was placed before the repair, and keeps its remaining time."""
    cluster.init(*hosts(1), "--log-mb", 64, "--memory-mb", 64)
    restart(cluster, -2 * HOUR)
    call(cluster, f"buy A 1 5 {1000 * HOUR}")
    set_clock(cluster, 0)
    eventually("the alarm", lambda: has_alarm(cluster))
    cluster.connect().config_set("cluster-time", "now")
    eventually("the repair", lambda: now(cluster) > time.time() - 5 and not has_alarm(cluster))
    restart(cluster)
    assert call(cluster, "quote A") == "5 0 1"


def the_time_is_current_after_a_pause(cluster):
    """The command is waiting when the server resumes."""
    connection = cluster.connect().connection_pool.get_connection("")
    cluster.running["server1"].send_signal(signal.SIGSTOP)
    time.sleep(2)
    sent_at = time.time()
    connection.send_command("SERVICE.CALL", "exchange", "time T")
    cluster.running["server1"].send_signal(signal.SIGCONT)
    assert int(connection.read_response()) / 1000 > sent_at - 0.11


def a_lead_is_repaired(cluster):
    """Until then it raises an alarm, and timers go on. The order for A keeps its remaining time."""
    before = now(cluster)
    set_clock(cluster, -2 * HOUR)
    eventually("the alarm", lambda: has_alarm(cluster))
    call(cluster, "buy B 1 5 200")
    eventually("the order expires", lambda: call(cluster, "quote B") == "0 0 0")
    time.sleep(1)
    assert now(cluster) > before and has_alarm(cluster)
    cluster.connect().config_set("cluster-time", "now")
    assert abs(now(cluster) - (time.time() - 2 * HOUR)) < 5
    eventually("no alarm", lambda: not has_alarm(cluster))
    call(cluster, "buy B 1 5 200")
    eventually("the order expires", lambda: call(cluster, "quote B") == "0 0 0")
    restart(cluster, -2 * HOUR)
    assert abs(now(cluster) - (time.time() - 2 * HOUR)) < 5
    assert call(cluster, "quote A") == "5 0 1"
    set_clock(cluster, 0)
    eventually("the alarm", lambda: has_alarm(cluster))
    cluster.connect().config_set("cluster-time", "now")
    eventually("no alarm", lambda: not has_alarm(cluster))


def writes_wait_for_many_timers(cluster):
    """They run the timers first, so the client sees no error."""
    client, until = cluster.connect(), time.monotonic() + 0.5
    while time.monotonic() < until:
        client.execute_command("SERVICE.CALL", "exchange", "burst C")


def faulty_timers_are_skipped(cluster):
    """The log names the entity and the entry for `skip`, and other timers stay."""
    original, skipped = cluster.file.read_text(), []
    for fault in ("crash", "loop"):
        call(cluster, f"{fault} A")
        log = cluster.said("server1", "of entity 'A'", "restart them all")
        skipped.append(re.search(r'skip = \["(.*?)"', log)[1])
        cluster.file.write_text(original.replace(
            'name = "exchange"\n', f'name = "exchange"\nskip = {json.dumps(skipped)}\n'))
        restart(cluster)
        assert call(cluster, "shorten A") == "" and call(cluster, "quote A") == "5 0 1"


def a_failing_timer_is_parked(cluster):
    """It fails the check, also after a restart, but holds up neither writes nor `cluster wait`."""
    def has_parked(count):
        page = metrics_page(cluster.directory / "replica1.sock")
        return (f'annulus_parked_timers{{node="replica1"}} {count}\n' in page and
                'annulus_entities_waiting_for_memory{node="replica1"} 0\n' in page and
                ("are parked" in cluster.command("status")) == (count != 0))
    call(cluster, "break P")
    cluster.said("server1", "of entity 'P' with 'broken'", "it is parked")
    restart(cluster)
    eventually("a parked timer", lambda: has_parked(1))
    cluster.command("status", "--check", code=4)
    cluster.command("wait")
    call(cluster, "repair P")
    eventually("the timer has run", lambda: has_parked(0))
    cluster.command("status", "--check")


def the_memory_is_in_the_metrics(cluster):
    """The alert for a full store uses these."""
    page = metrics_page(cluster.directory / "replica1.sock")
    for name in ("used", "limit"):
        assert f'annulus_service_{name}_bytes{{node="replica1",service="exchange"}}' in page


if __name__ == "__main__":
    if not LIBRARIES:
        print("libfaketime is not installed")
        sys.exit(SKIPPED)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    perform(GroupedServers(sys.argv[1]), a_lag_is_repaired, the_time_is_current_after_a_pause,
            a_lead_is_repaired, writes_wait_for_many_timers, faulty_timers_are_skipped,
            a_failing_timer_is_parked, the_memory_is_in_the_metrics)
