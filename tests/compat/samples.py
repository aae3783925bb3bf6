#!/usr/bin/env python3
"""Every sample of a release's stored data opens whole, takes a write, and survives a crash.

usage: samples.py ANNULUS [FOLDER]

The folder, by default ../shared/compat beside the checkout, is only read. It holds:

  dev-disk-COMMIT[-pN].tar.xz  a directory of `annulus dev --durability disk`, with N partitions
  backup-COMMIT.tar.xz         a directory of `annulus backup`
  split-COMMIT.tar.xz          a cluster of two groups with its continuous backup
  samples_growth.py            it starts and checks that cluster
  the scripts in RELEASES      they wrote the data, and `SCRIPT check PORT` compares it
"""

import re
import sys
from functools import partial
from pathlib import Path

from cluster.storage import released_log
from harness import ROOT
from harness.config import ACCEPTORS, REPLICAS, WITH_PROXY, Config, Literal
from harness.dev import Dev
from harness.nodes import Nodes, wait_for_files
from harness.process import run, workspace
from harness.redis_clients import RedisClients, expect, require_clients
from harness.servers import SKIPPED
from harness.telemetry import counter, expect_equal_replicas, snapshots, states_agree
from harness.waiting import eventually
from releases import FIRST_RELEASE, RELEASES

# The scripts do not check this setting, because only some samples of a release have it.
WITH_EXPIRY_EVENTS = {"dev-disk-c91cf31-p1.tar.xz", "backup-c91cf31.tar.xz"}
WITH_HASH_TAGS = {"backup-1d09a289.tar.xz"}  # `annulus dev` reads the setting from its directory.
GROWTH_SCRIPT = "samples_growth.py"


def expect_contents(sample, commit, clients, is_restart):
    """Also writes a key after the first start, which must be there after the restart."""
    expect(clients.cli("DEL", "written later"), str(int(is_restart)))
    if commit == FIRST_RELEASE:
        released_log.whole(clients)
    else:
        assert RELEASES[commit], f"RELEASES names no script that checks {sample.name}"
    for script in RELEASES[commit]:
        run(sys.executable, "-B", sample.parent / script, "check", clients.port)
    if sample.name in WITH_EXPIRY_EVENTS:
        expect(clients.cli("CONFIG", "GET", "notify-keyspace-events").split()[1:], ["xE"])
    expect(clients.cli("SET", "written later", "1"), "OK")


def directory_opens(sample, commit, partitions, annulus, directory):
    run("tar", "-xf", sample, "-C", directory)
    nodes = [path.name for path in directory.iterdir()]
    sizes = [] if commit == FIRST_RELEASE else ["--log-mb", 16, "--memory-mb", 64]
    for is_restart in (False, True):
        dev = Dev(annulus, "--durability", "disk", "--partitions", partitions, *sizes,
                  "--runtime", directory, directory=directory).wait_until_ready()
        expect_contents(sample, commit, dev.clients, is_restart)
        expect_equal_replicas(annulus, directory)
        dev.kill_all()
        wait_for_files(directory, nodes)


def backup_opens(sample, commit, annulus, directory):
    backup = directory / "backup"
    backup.mkdir()
    run("tar", "-xf", sample, "-C", backup)
    cluster = Nodes(annulus, directory)
    new_id = re.search(r"id = (0x\w+)", cluster.run("backup", "verify", backup))[1]
    config = Config(directory, WITH_PROXY, id=Literal(new_id), durability="disk", log_mb=16,
                    hash_tags=sample.name in WITH_HASH_TAGS or None)
    cluster.file.write_text(config.text())
    for name in (*ACCEPTORS, *REPLICAS):
        cluster.run("restore", "--config", cluster.file, "--name", name, "--from", backup)
    for is_restart in (False, True):
        cluster.restart(*WITH_PROXY)
        cluster.wait_until_ready(*WITH_PROXY)
        cluster.wait_until_healthy()
        expect_contents(sample, commit, RedisClients(config.redis_ports["proxy1"]), is_restart)
        eventually("the replicas agree", lambda: states_agree(annulus, directory, REPLICAS))
        found = snapshots(annulus, directory, *REPLICAS)
        for name in REPLICAS:  # Each has read its own files, and not fetched the other's state.
            expect(counter(found[name], "state_receiver", "installed", required=True), 0)


def split_cluster_opens(sample, annulus, directory):
    run("tar", "-xf", sample, "-C", directory)
    run(sys.executable, "-B", sample.parent / GROWTH_SCRIPT, "check", annulus, directory,
        timeout=600)


def check_for(sample):
    """Returns the function that checks this sample, given the program and an empty directory."""
    commits = "|".join(RELEASES)
    if match := re.fullmatch(rf"dev-disk-({commits})(?:-p(\d+))?\.tar\.xz", sample.name):
        return partial(directory_opens, sample, match[1], match[2] or 1)
    if match := re.fullmatch(rf"backup-({commits})\.tar\.xz", sample.name):
        return partial(backup_opens, sample, match[1])
    if re.fullmatch(rf"split-({commits})\.tar\.xz", sample.name):
        return partial(split_cluster_opens, sample)
    sys.exit(f"{sample} is of an unknown kind or release; add it to samples.py or releases.py in "
             "tests/compat")


def main():
    folder = Path(sys.argv[2]) if len(sys.argv) > 2 else ROOT.parent / "shared/compat"
    if not folder.exists():
        print(f"there are no samples, because {folder} does not exist")
        sys.exit(SKIPPED)
    require_clients()
    not_samples = {"README.md", "__pycache__", GROWTH_SCRIPT}.union(*RELEASES.values())
    checks = {path.name: check_for(path) for path in sorted(folder.iterdir())
              if path.name not in not_samples}
    assert checks, f"{folder} has no samples"
    for name, check in checks.items():
        print(f"opening {name}", flush=True)
        with workspace() as directory:
            check(sys.argv[1], directory)
    print(f"{len(checks)} samples are whole")


if __name__ == "__main__":
    main()
