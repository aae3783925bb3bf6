#!/usr/bin/env python3
"""`annulus bench emulate` runs every load, and obeys the links and disks that it is given. The
limits here are far below what a core can do, so the speed of the machine does not matter.

usage: emulation.py ANNULUS
"""

import json
import sys
import tempfile
from pathlib import Path

from harness.process import run

UPDATE_BYTES = 1_032


def emulate(options):
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "results")
        run(sys.argv[1], "bench", "emulate", "--keys", 2_000, "--rounds", 1, "--json", path,
            *options.split())
        return [json.loads(line) for line in path.read_text().splitlines()]


def every_load_is_answered():
    loads = "updates-64,ranges,scripts,exchange,redis-set,redis-get"
    results = emulate(f"--load {loads} --cores 16 --clients 3 --warmup 0.01 --seconds 0.03")
    assert [each["label"] for each in results] == [f"{n}, emulated" for n in loads.split(",")]
    assert all(each["commands_per_second"] > 0 for each in results), results


def clients_share_machines_when_dpdk_has_too_few_ports():
    """Each client must have opened its sessions before the first round."""
    [result] = emulate("--load ranges --cores 4 --clients 31 --warmup 0.01 --seconds 0.03")
    assert result["config"]["clients"] == "31" and result["commands_per_second"] > 0, result


def a_slow_link_is_the_limit():
    """The coordinator sends each update to two other servers."""
    [result] = emulate("--load updates-1k --cores 4 --clients 1 --gbits 0.5 --durability memory")
    assert result["config"]["limit"] == "the link from server1", result
    assert 0.7 < result["commands_per_second"] * 2 * UPDATE_BYTES * 8 / 0.5e9 < 1, result


def a_slow_disk_is_the_limit():
    [result] = emulate("--load updates-1k --cores 4 --clients 1 --disk-mb-per-second 30 "
                       "--seconds 0.5")
    assert result["config"]["limit"].endswith("'s disk"), result
    assert 0.4 < result["commands_per_second"] * UPDATE_BYTES / 30e6 < 1.1, result


def too_few_clients_leave_a_window_as_the_limit():
    [result] = emulate("--load updates-64 --cores 4 --clients 1 --round-trip-us 10000 "
                       "--warmup 0.5 --seconds 0.5")
    assert result["config"]["limit"] == "a window", result


def a_second_disk_takes_the_checkpoints():
    [result] = emulate("--load updates-1k --cores 4 --clients 1 --disk-mb-per-second 30 "
                       "--seconds 1 --state-disk own")
    assert 0.8 < result["commands_per_second"] * UPDATE_BYTES / 30e6 < 1.1, result


def a_restarted_replica_loads_at_the_rate_of_its_disk():
    [result] = emulate("--load updates-1k --cores 4 --clients 1 --disk-mb-per-second 30 --restart")
    megabytes = result["extra"]["loaded_bytes"] / 1e6
    seconds = result["extra"]["load_ms"] / 1000
    assert megabytes > 2 and 0.8 < seconds * 30 / megabytes < 2, result


def a_lone_command_takes_two_round_trips_and_a_write():
    [result] = emulate("--load one-at-a-time --cores 4 --round-trip-us 2000 --disk-latency-us 3000 "
                       "--seconds 0.5")
    assert result["config"]["limit"] == "the round trip", result
    assert 7_000 <= 1e6 / result["commands_per_second"] < 8_500, result


def an_open_loop_keeps_its_rates_and_waits_for_the_disks():
    results = emulate("--cores 16 --rates 10000,20000 --warmup 0.02 --disk-latency-us 1000")
    for rate, result in zip((10_000, 20_000), results, strict=True):
        assert 0.85 < result["commands_per_second"] / rate < 1.15, result
        assert 1_000 < result["latency_us"]["p50"] < 3_000, result


def real_threads_run_the_same_cluster():
    results = emulate("--compare-with-real --pairs 1 --load updates-288")
    assert [each["label"] for each in results] == ["updates-288, real", "updates-288, emulated"]


if __name__ == "__main__":
    for check in (every_load_is_answered, clients_share_machines_when_dpdk_has_too_few_ports,
                  a_slow_link_is_the_limit, a_slow_disk_is_the_limit,
                  too_few_clients_leave_a_window_as_the_limit, a_second_disk_takes_the_checkpoints,
                  a_restarted_replica_loads_at_the_rate_of_its_disk,
                  a_lone_command_takes_two_round_trips_and_a_write,
                  an_open_loop_keeps_its_rates_and_waits_for_the_disks,
                  real_threads_run_the_same_cluster):
        check()
        print(check.__name__, flush=True)
