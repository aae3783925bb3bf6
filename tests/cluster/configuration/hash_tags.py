#!/usr/bin/env python3
"""An existing cluster gets `hash_tags` as docs/releases.md says, and every mismatch on
the way is refused. `annulus dev` has the setting only in new directories.

usage: hash_tags.py ANNULUS
"""

import re
import shutil
import sys

from harness import ROOT
from harness.dev import Dev
from harness.file_cluster import FileCluster
from harness.nodes import perform
from harness.process import run, workspace
from harness.redis_clients import expect, require_clients

SETTING = "hash_tags = true\n"
KEYS = [f"{{{tag}}}:{number}" for tag in "ab" for number in range(20)]
LIBRARY = "#!lua name=tags\nredis.register_function('one', function() return 1 end)"


def write_keys(clients):
    expect(clients.cli("MSET", *(word for key in KEYS for word in (key, key))), "OK")


def tags_are_together(clients):
    """KEYS lists one key class after the other."""
    expect(clients.cli(stdin="".join(f"GET {key}\n" for key in KEYS)).split(), KEYS)
    tags = [key[1] for key in clients.cli("KEYS", "{[ab]}:*").split()]
    return sum(one != other for one, other in zip(tags, tags[1:])) == 1


def expect_refusal(cluster, name, *texts):
    cluster.restart(name)
    cluster.said(name, *texts)
    expect(cluster.wait_for_exit(name), 1)


def command(cluster, line, code=0):
    return run(cluster.annulus, *line.split(), "--config", cluster.file, code=code,
               cwd=cluster.directory)


def convert_and_restore(cluster, source, target):
    told = command(cluster, f"backup repartition {source} --to {target}")
    cluster.edit(re.search(r"id = \w+", cluster.file.read_text())[0],
                 re.search(r"id = 0x\w+", told)[0])
    for name in cluster.ports:
        shutil.rmtree(cluster.directory / name, ignore_errors=True)
    assert "backup repartition" in command(cluster, f"restore --from {source}", 1)
    command(cluster, f"restore --from {target}")
    cluster.restart(*cluster.ports)
    cluster.wait_until_ready(*cluster.ports)
    assert tags_are_together(cluster.clients)
    expect([cluster.clients.cli("FCALL", "one", "1", key) for key in "abcdef"], ["1"] * 6)


def editing_the_file_is_refused(cluster):
    """Nodes with data refuse the setting, and an empty replica stops when it hears the others."""
    cluster.bootstrap()
    cluster.wait_until_ready(*cluster.ports)
    write_keys(cluster.clients)
    expect(cluster.clients.cli("FUNCTION", "LOAD", LIBRARY), "tags")
    assert not tags_are_together(cluster.clients)
    command(cluster, "backup --to plain")
    assert "set hash_tags = true" in command(cluster, "backup repartition plain --to tagged", 1)
    cluster.edit("[cluster]\n", "[cluster]\n" + SETTING)
    for name in ("acceptor3", "replica2"):
        expect_refusal(cluster, name, "written without `[cluster] hash_tags", "backup repartition")
    shutil.rmtree(cluster.directory / "replica2")
    expect_refusal(cluster, "replica2", "hash_tags is absent there, and true here", "other results")
    cluster.kill(*cluster.running)


def a_converted_backup_has_tags(cluster):
    """Databases can still be swapped, and the setting cannot be removed again."""
    convert_and_restore(cluster, "plain", "tagged")
    expect(cluster.clients.cli(stdin=f"SWAPDB 0 1\nSELECT 1\nGET {KEYS[0]}\nSWAPDB 0 1\n").split(),
           ["OK", "OK", KEYS[0], "OK"])
    command(cluster, "backup --to later")
    cluster.edit(SETTING, "")
    assert "taken with `[cluster] hash_tags" in command(cluster, "restore --from later", 1)
    expect_refusal(cluster, "replica2", "written with `[cluster] hash_tags")
    (cluster.directory / "replica2/settings").unlink()
    expect_refusal(cluster, "replica2", "replica.state", "'hash_tags'")


def a_client_without_the_setting_works(cluster):
    """A proxy without it reports that, and indexes its batches as earlier releases do."""
    cluster.restart("proxy1")
    cluster.said("proxy1", "hash_tags is true there, and absent here")
    expect(cluster.clients.cli("INCR", "{a}count"), "1")
    assert tags_are_together(cluster.clients)
    cluster.kill(*cluster.running)


def partitions_can_follow(cluster):
    """They imply hash tags."""
    cluster.edit("[cluster]\n", "[cluster]\npartitions = 2\nhash_tags = false\n")
    assert "always places keys" in cluster.run("config", "check", cluster.file, code=1)
    cluster.edit("hash_tags = false\n", SETTING)
    convert_and_restore(cluster, "later", "divided")
    cluster.kill(*cluster.running)


def dev_keeps_the_placement_of_its_directory(cluster):
    """A new directory has hash tags, and that of an earlier release does not get them."""
    for words, is_new in (([], True), (["--processes"], True), ([], False)):
        with workspace() as directory:
            if not is_new:
                run("tar", "-xf", ROOT / "tests/cluster/released/checkpoint_3_partitions_1.tar.xz",
                    "-C", directory)
            for is_first_start in (True, False):
                with Dev(cluster.annulus, "--durability", "disk", "--log-mb", 16, *words,
                         directory=directory).wait_until_ready() as dev:
                    if is_first_start:
                        write_keys(dev.clients)
                    expect(tags_are_together(dev.clients), is_new)


if __name__ == "__main__":
    require_clients()
    sys.exit(perform(FileCluster(sys.argv[1]), editing_the_file_is_refused,
                     a_converted_backup_has_tags, a_client_without_the_setting_works,
                     partitions_can_follow, dev_keeps_the_placement_of_its_directory))
