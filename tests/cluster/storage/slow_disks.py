#!/usr/bin/env python3
"""All disks of the reference cluster suddenly become slow. Writes slow down and get no errors, and
no polling thread waits for a disk. The test needs root.

usage: slow_disks.py ANNULUS FAULTY_FILE
"""

import re
import statistics
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from harness.dev import Dev
from harness.faulty_file import use_private_mounts
from harness.process import Process, run, workspace
from harness.redis_clients import expect
from harness.redis_nodes import Client
from harness.slow_disk import SlowDisk

FLUSH_SECONDS = 0.4
PHASE_SECONDS = 6
SAMPLE_SECONDS = 0.02
COMMIT_OFTEN = 'while touch "$0/activity"; do sync "$0/activity" & sleep 0.15; done'
POLLING_THREAD = re.compile(r"\((server\d/cpu|acceptor|learner|storage|worker|proxy)\d*\) (\w)")


def increment(port, until, pause):
    """Returns how many flushes each write took."""
    flushes = []
    with Client(port) as client:
        while (began := time.monotonic()) < until:
            expect(client("INCR", f"{port}:{until}"), len(flushes) + 1)
            flushes.append(round((time.monotonic() - began) / FLUSH_SECONDS, 1))
            time.sleep(pause)
    return flushes


def read_beside_writers(dev):
    """Returns the median seconds of a read of keys that are being written."""
    until = time.monotonic() + 3
    seconds = []
    with ThreadPoolExecutor(2) as pool, Client(dev.port) as client:
        writers = [pool.submit(increment, dev.port + i, until, 0) for i in range(2)]
        while (began := time.monotonic()) < until:
            assert (client("GET", f"{dev.port + len(seconds) % 2}:{until}") or "0").isdigit()
            seconds.append(time.monotonic() - began)
            time.sleep(0.01)
    assert all(writer.result() for writer in writers)
    print(f"the median of {len(seconds)} reads: {1e3 * statistics.median(seconds):.2f} ms")
    return statistics.median(seconds)


def polling_threads(dev):
    for pid in dev.pids().values():
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):  # Other threads come and go.
                if POLLING_THREAD.search((thread / "stat").read_text()):
                    yield thread


def expect_no_blocking(threads, until):
    """It goes by the threads' states, because a busy machine also makes their turns long."""
    assert len(threads) >= 3, threads
    seconds = Counter()
    while time.monotonic() < until:
        for thread in threads:
            is_blocked = POLLING_THREAD.search((thread / "stat").read_text())[2] == "D"
            seconds[thread] = seconds[thread] + SAMPLE_SECONDS if is_blocked else 0
            assert seconds[thread] < FLUSH_SECONDS / 2, (thread / "stack").read_text()
        time.sleep(SAMPLE_SECONDS)


def write_for_a_while(dev, pauses):
    """Runs a client for each pause between writes, and returns the median number of flushes."""
    until = time.monotonic() + PHASE_SECONDS
    with ThreadPoolExecutor(len(pauses)) as pool:
        clients = [pool.submit(increment, dev.port + i, until, pause)
                   for i, pause in enumerate(pauses)]
        expect_no_blocking(list(polling_threads(dev)), until)
    flushes = sorted(each for client in clients for each in client.result())
    print("flushes for each write:", *flushes)
    return statistics.median(flushes)


def main():
    use_private_mounts()
    with workspace() as home, ExitStack() as stack:
        disks = [stack.enter_context(SlowDisk(sys.argv[2], home / f"disk{i}"))
                 for i in (1, 2, 3)]
        (home / "dev").mkdir()
        for i, disk in enumerate(disks, 1):
            for node in (f"acceptor{i}", f"replica{i}"):
                run("mkdir", disk.directory / node)
                (home / "dev" / node).symlink_to(disk.directory / node)
        # The cores share this file while they doze, and it must not be a link.
        run("touch", disks[0].directory / "activity", home / "dev/activity")
        run("mount", "--bind", disks[0].directory / "activity", home / "dev/activity")
        stack.callback(run, "umount", "--lazy", home / "dev/activity")
        dev = stack.enter_context(Dev(
            sys.argv[1], "--processes", "--transport", "memif", "--durability", "disk", "--secret",
            "--replicas", 3, "--log-mb", 16, directory=home / "dev")).wait_until_ready()
        for disk in disks:
            disk.delay_syncs(0.1)
        assert read_beside_writers(dev) < 0.025, "reads wait for flushes"
        for disk in disks:
            disk.delay_syncs(FLUSH_SECONDS)
        assert 1 <= write_for_a_while(dev, pauses=(0.01, 0.01, 0.01)) < 3
        # Writes now arrive at all times, while another program has the journals committed.
        for disk in disks:
            stack.enter_context(Process(["sh", "-c", COMMIT_OFTEN, disk.directory]))
        write_for_a_while(dev, pauses=(0.01, 0.05, 0.1))
        for disk in disks:
            disk.delay_syncs(0)
    return 0


if __name__ == "__main__":
    sys.exit(main())
