#!/usr/bin/env python3
"""Replays the continuous backups of a cluster that was founded with partitions, also with damaged
files, and of a program with a service of its own.

usage: replay.py ANNULUS ACCOUNTS
"""

import re
import sys
from contextlib import contextmanager
from pathlib import Path

from harness.continuous_backup import ContinuousBackup
from harness.dev import Dev
from harness.process import run, workspace
from harness.redis_clients import expect, require_clients

ON_DISK = ["--durability", "disk", "--log-mb", 32, "--idle", "sleep"]


@contextmanager
def spoiled(path, is_missing):
    content = path.read_bytes()
    middle = len(content) // 2
    path.unlink()
    if not is_missing:
        path.write_bytes(content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1:])
    yield
    path.write_bytes(content)


def record_partitions(backup):
    """Each start of the recorder begins a file, and the third one a full backup too. Returns the
    state of a replica within each of the four runs."""
    samples = []
    with Dev(backup.program, "--processes", "--partitions", 2, "--replicas", 1, *ON_DISK,
             directory=backup.directory).wait_until_ready() as dev:
        for number in range(4):
            if number % 2 == 0:
                backup.start(*["--full-every", "1s"] * (number // 2))
            else:
                backup.resume()
            dev.cli("MSET", *(word for i in range(10) for word in (f"key{i}", str(number))))
            dev.cli("-n", "5", "INCR", "runs")
            samples.append(backup.sample(f"replica{number % 2 + 1}"))
            backup.catch_up()
            backup.recorder.stop()
    return samples


def partitions_are_replayed(backup, samples):
    expect(len(backup.find("--key", "runs", "--database", 5)), 4)
    expect(backup.find("--key", "runs"), [])
    for sample in samples:
        backup.expect_state(sample)
    with Dev(backup.program, "--backup", backup.extracted).wait_until_ready() as dev:
        expect(dev.cli("MGET", *(f"key{i}" for i in range(10))).split(), ["3"] * 10)


def bad_files_are_named(backup, samples, is_missing):
    log = sorted(backup.path.glob("log/*"))[1]
    last_change = backup.find("--key", "key0")[-1]
    second_full = re.search(r"instance = (\d+)", (backup.fulls()[1] / "manifest").read_text())[1]
    with spoiled(log, is_missing):
        told = backup.extract("--before", f"{second_full}.0", code=1)
        assert log.name[:11] in told and not (backup.extracted / "manifest").exists(), told
        (last_time, last), (first_time, first) = re.findall(r"(\S+Z) \(--before (\S+)\)", told)
        for words in (("--time", last_time), ("--before", last), ("--time", first_time),
                      ("--before", first)):
            backup.extract(*words)
        backup.extract("--before", f"{int(last[:-2]) + 1}.0", code=1)
        expect(backup.find("--key", "key0", code=1)[-1], last_change)
    data = max(backup.fulls()[-1].glob("*.data"))
    with spoiled(data, is_missing):
        assert str(data) in backup.expect_state(samples[-1])


def damage_is_not_taken_for_the_end(backup):
    """No full backup follows the last file, so nothing else shows that the log went on."""
    log = max(backup.path.glob("log/*"))
    with spoiled(log, is_missing=False):
        assert log.name in backup.extract("--latest", code=1)


def mistakes_are_refused(backup):
    def refusal(*words):
        return run(backup.program, *words, code=1)
    period = re.search(r"restore (\S+) to (\S+)",
                       run(backup.program, "backup", "verify", backup.path))
    for end in (*period.groups(), "@" + backup.fulls()[0].name):
        backup.extract("--time", end)
    backup.extract("--latest")
    assert "holds a backup already" in refusal("backup", "extract", backup.path, "--latest",
                                               "--to", backup.extracted)
    assert "`backup extract` first" in refusal(
        "restore", "--config", backup.directory / "cluster.toml", "--from", backup.path,
        "--to", backup.directory / "restored")
    assert "begins at" in refusal("backup", "find", backup.path, "--until", "2000-01-01T00:00:00Z")
    told = refusal("backup", "find", backup.path, "--since", "2200-01-01T00:00:00Z")
    expect(backup.find("--since", re.search(r"(\S+Z) \(--before", told)[1]), [])


def own_service_is_replayed(backup, annulus):
    """The amount of the mistaken transfer has the bytes of "Z"."""
    def transfer(directory, amount):
        return run(backup.program, "transfer", directory / "cluster.toml", 1, 2, amount)
    with Dev(backup.program, *ON_DISK, directory=backup.directory, redis=False).wait_until_ready():
        transfer(backup.directory, 1)
        backup.start()
        balances = transfer(backup.directory, 5)
        transfer(backup.directory, ord("Z"))
        sample = backup.sample("replica1")
        backup.catch_up()
        backup.recorder.stop()
    backup.expect_state(sample)
    assert "service 'accounts'" in run(annulus, "backup", "find", backup.path, code=1)
    mistake, = backup.find("--containing", "Z")
    backup.extract("--before", mistake.position)
    with Dev(backup.program, "--backup", backup.extracted, directory=backup.directory / "past",
             redis=False).wait_until_ready():
        expect(transfer(backup.directory / "past", 0), balances)


def main(annulus, accounts):
    with workspace() as directory:
        backup = ContinuousBackup(annulus, Path(directory))
        samples = record_partitions(backup)
        partitions_are_replayed(backup, samples)
        for is_missing in (False, True):
            bad_files_are_named(backup, samples, is_missing)
        damage_is_not_taken_for_the_end(backup)
        mistakes_are_refused(backup)
    with workspace() as directory:
        own_service_is_replayed(ContinuousBackup(accounts, Path(directory)), annulus)


if __name__ == "__main__":
    require_clients()
    main(*sys.argv[1:])
