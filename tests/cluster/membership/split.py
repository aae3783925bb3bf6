#!/usr/bin/env python3
"""`cluster split`, `cluster merge` and `init --groups`, as docs/operating/growing.md has them.

usage: split.py ANNULUS slices|groups|partitions
"""

import re
import shlex
import sys

import redis

from harness import ROOT
from harness.grouped_servers import GroupedServers, hosts
from harness.nodes import perform
from harness.page import Page
from harness.waiting import eventually

PAGE = Page(ROOT, "docs/operating/growing.md")
INIT, SPLIT, MERGE = (commands[0].replace("10.0.0.", "127.0.0.").split()[2:] for commands in (
    PAGE.commands("Beginning with several groups"), PAGE.commands("Splitting a group"),
    PAGE.commands("Merging groups")))
SIZES = ["--log-mb", 64, "--memory-mb", 128]
DATA = {f"key:{n}": f"{n:20000}" for n in range(300)}


def fill(cluster):
    cluster.wait_until_healthy()
    client = cluster.connect()
    for key, value in DATA.items():
        client.set(key, value)


def expect_data(cluster, server):
    cluster.wait_until_healthy()
    client = cluster.connect(server)
    assert all(client.get(key) == value for key, value in DATA.items())


def expect_refusal(cluster, reason, *words):
    def state():
        return cluster.file.read_text(), cluster.report()["members"]["replicas"]
    before = state()
    output = cluster.command(*words, code=1)
    assert reason in output, output
    assert state() == before


def expect_sentinel_lists(cluster, *numbers):
    sentinel = redis.Redis("127.0.0.1", cluster.sentinel_port, decode_responses=True)
    eventually(f"server1 knows the Sentinels {numbers}", lambda: hosts(*numbers) == sorted(
        each["ip"] for each in sentinel.sentinel_sentinels("annulus")))


def restart_all(cluster):
    cluster.stop()
    cluster.start_servers(*cluster.listed())


def an_impossible_split_changes_nothing(cluster):
    """It is refused with the reason."""
    cluster.init(*hosts(1, 2, 3), *SIZES)
    cluster.start_servers(1, 2, 3)
    fill(cluster)
    text = cluster.file.read_text()
    assert "8-15 to server4, server5, server6" in cluster.command(*SPLIT, "--dry-run")
    assert cluster.file.read_text() == text
    expect_refusal(cluster, "not the host", "split", "127.0.0.4", "127.0.0.5:1")
    expect_refusal(cluster, "not a new server", "split", "server2")
    expect_refusal(cluster, "at most 16", "split", *hosts(*range(4, 18)))
    expect_refusal(cluster, "no server 'east'", *SPLIT, "--group", "east")
    expect_refusal(cluster, "only one group", "merge", "server1")
    cluster.file.write_text(text.replace("memory_mb = 128", "memory_mb = 2"))
    expect_refusal(cluster, "memory_mb = 2", *SPLIT)
    cluster.file.write_text(text)
    cluster.kill("server3")
    expect_refusal(cluster, "server3 executes no commands", *SPLIT)
    cluster.start_servers(3)
    cluster.wait_until_healthy()


def a_server_with_too_little_memory_is_not_admitted(cluster):
    """Only its own copy of the file shows that."""
    assert "--name server6 --auto" in cluster.command(*SPLIT, "--seconds", 0, code=3)
    text = cluster.file.read_text()
    cluster.file.write_text(text.replace("memory_mb = 128", "memory_mb = 2"))
    cluster.start_servers(5)
    cluster.said("server5", "waits to be admitted")
    cluster.file.write_text(text)
    expect_refusal(cluster, "server5 first copies", *SPLIT)
    cluster.kill("server5")


def tag_rules_are_changed_as_in_the_manual(cluster):
    """Its commands leave one rule."""
    for line in PAGE.commands("Tag rules"):
        cluster.command(*shlex.split(line)[2:])
    assert re.fullmatch(r"broker: .*database 1\n", cluster.command("tags", "list"))
    cluster.command("tags", "remove", "broker")


def rename_letters(cluster):
    client = cluster.connect()
    for number in range(20):
        assert client.set(f"inbox:{number}", 1) and client.rename(f"inbox:{number}", "archive")


def combined_keys_stop_a_split(cluster):
    """A dry run adds no tag rule."""
    rename_letters(cluster)
    eventually("the keys are recorded",
               lambda: "inbox:*" in cluster.command(*SPLIT, "--dry-run", code=None))
    expect_refusal(cluster, "repeat the command with --keep-together", *SPLIT)
    cluster.command(*SPLIT, "--keep-together", "--dry-run")
    assert "no tag rules" in cluster.command("tags", "list")


def an_interrupted_split_continues(cluster):
    """A finished one is not done again, and the new servers do not vote."""
    splitting = cluster.begin(*SPLIT, "--keep-together")
    splitting.said("adding replica5")
    splitting.interrupt()
    eventually("single steps finish the split", lambda: "has 2 groups" in cluster.command(
        *SPLIT, "--seconds", 0, code=None), 180)
    assert "already" in cluster.command(*SPLIT)
    assert cluster.groups() == {"0-7": [1, 2, 3], "8-15": [4, 5, 6]}
    assert len(cluster.report()["members"]["acceptors"]) == 3
    expect_refusal(cluster, "server6 is already in", "split", *hosts(6, 7))
    expect_refusal(cluster, "server4 is already in", "split", *hosts(4, 5))
    expect_data(cluster, 5)
    rename_letters(cluster)
    expect_sentinel_lists(cluster, 2, 3, 4, 5, 6)


def servers_come_back(cluster):
    """One has lost its disk, and then all are restarted."""
    cluster.discard(4)
    cluster.start_servers(4)
    expect_data(cluster, 4)
    restart_all(cluster)
    expect_data(cluster, 6)


def servers_are_exchanged_within_their_groups(cluster):
    """Only those of the first group get an acceptor."""
    cluster.discard(6)
    cluster.grow("replace", "server6", "server7", "--host", *hosts(7))
    cluster.command("remove", "server5")
    cluster.discard(5)
    cluster.grow("add", "server8", "--host", *hosts(8), "--group", "server4")
    cluster.grow("add", "server9", "--host", *hosts(9))
    expect_data(cluster, 8)
    assert cluster.groups() == {"0-7": [1, 2, 3, 9], "8-15": [4, 7, 8]}
    assert len(cluster.report()["members"]["acceptors"]) == 4
    for number in 7, 8, 9:
        cluster.command("remove", f"server{number}")
        cluster.discard(number)
    expect_refusal(cluster, "cannot be removed", "remove", "server4")
    expect_sentinel_lists(cluster, 2, 3, 4)


def the_fullest_group_is_split(cluster):
    """--group names another."""
    client = cluster.connect()
    for key in list(DATA)[:100]:
        try:  # A script without keys runs in the first group.
            client.eval("return redis.call('EXISTS', ARGV[1])", 0, key)
        except redis.ResponseError:
            client.set(f"{{{key}}}ballast", "x" * 60_000)
    has_tag_rules = "partitions = 16" not in cluster.file.read_text()
    advice = "with --keep-together" if has_tag_rules else "--force alone"
    eventually("the script is recorded", lambda: advice in cluster.command(
        "split", *hosts(5), "--dry-run", code=None))
    if not has_tag_rules:
        expect_refusal(cluster, advice, "split", *hosts(5), "--keep-together")
    plan = cluster.command("split", *hosts(5), "--group", "server2", "--dry-run", "--force")
    assert "gives partitions 4-7 to server5" in plan, plan
    cluster.grow("split", *hosts(5), "--keep-together" if has_tag_rules else "--force")
    assert cluster.groups() == {"0-7": [1, 2, 3], "8-11": [4], "12-15": [5]}
    if has_tag_rules:
        assert all(client.eval("return redis.call('EXISTS', ARGV[1])", 0, key) for key in DATA)
        rule = re.search(r"^(\S+): .*key:", cluster.command("tags", "list"), re.M)[1]
        cluster.command("tags", "remove", rule, "--force")
    expect_data(cluster, 5)


def an_impossible_merge_changes_nothing(cluster):
    """It is refused with the reason."""
    expect_refusal(cluster, "name a server", "merge")
    expect_refusal(cluster, "runs an acceptor", "merge", "server1")
    expect_refusal(cluster, "consecutive", "merge", "server5", "--into", "server1")
    assert re.search("keys to server5 .*\n.*remove server4", cluster.command(*MERGE, "--dry-run"))
    cluster.connect().config_set("maxmemory", 4 << 20)
    eventually("the replicas report the limit",
               lambda: "limit is 4 MiB" in cluster.command(*MERGE, "--dry-run", code=None))
    expect_refusal(cluster, "limit is 4 MiB", *MERGE)
    cluster.connect().config_set("maxmemory", 0)
    eventually("the replicas report no limit",
               lambda: "would remove" in cluster.command(*MERGE, "--dry-run", code=None))


def merges_remove_the_emptied_servers(cluster):
    """The first command ends before the cluster has finished."""
    cluster.command(*MERGE, "--seconds", 0, code=3)
    eventually("the groups merge", lambda: cluster.groups() == {"0-7": [1, 2, 3], "8-15": [5]})
    assert "server4 is no longer a member" in cluster.command(*MERGE)
    assert cluster.listed() == [1, 2, 3, 5]
    cluster.discard(4)
    cluster.wait_until_healthy()
    for _ in range(2):
        assert "has 1 group:" in cluster.command("merge")
    assert cluster.listed() == [1, 2, 3]
    restart_all(cluster)
    expect_data(cluster, 1)


def a_merged_cluster_is_split_again(cluster):
    """server5 refuses the state that it gave away, and the split waits until that is deleted."""
    DATA.update({key: value + "!" for key, value in DATA.items()})
    fill(cluster)
    splitting = cluster.begin("split", *hosts(4, 5), "--force")
    cluster.said("server5", "holds the state of replica", seconds=120)
    cluster.discard(5)
    cluster.start_servers(5)
    assert splitting.wait(180) == 0, splitting.output()
    assert cluster.groups() == {"0-7": [1, 2, 3], "8-15": [4, 5]}
    expect_data(cluster, 5)


def init_makes_several_groups(cluster):
    """Only the first has acceptors."""
    assert "do not make 2 groups" in cluster.run("init", *INIT[1:], "--dir", cluster.directory,
                                                 code=1)
    cluster.init(*INIT, *SIZES)
    cluster.start_servers(*cluster.listed())
    cluster.command("wait")
    assert [node["told"].get("partitions") for node in cluster.report()["nodes"]
            if node["kind"] == "replica"] == [0x00ff] * 3 + [0xff00] * 3
    fill(cluster)
    assert cluster.groups() == {"0-7": [1, 2, 3], "8-15": [4, 5, 6]}
    assert len(cluster.report()["members"]["acceptors"]) == 3


def a_cluster_is_founded_with_partitions(cluster):
    """Scripts of one transaction may read in several groups, unless the operator refuses that."""
    def spread_scripts(command, call):
        transaction = cluster.connect().pipeline()
        for number in range(20):
            transaction.execute_command(command, f"return redis.call('{call}', KEYS[1])", 1,
                                        f"counter:{number}")
        try:
            return transaction.execute()
        except redis.ResponseError as error:
            return str(error)

    cluster.init(*INIT, *SIZES)
    text = cluster.file.read_text().replace("[cluster]\n", "[cluster]\npartitions = 16\n")
    text = text.replace("founding_group = 2", f"partitions = {list(range(8, 16))}")
    text = re.sub(r'name = "server[123]"', rf"\g<0>\npartitions = {list(range(8))}", text)
    cluster.file.write_text(text)
    cluster.start_servers(*cluster.listed())
    fill(cluster)
    assert cluster.connect().mset({f"counter:{number}": 1 for number in range(20)})
    assert "writes in several groups" in spread_scripts("EVAL", "INCR")
    assert spread_scripts("EVAL_RO", "GET") == ["1"] * 20
    cluster.file.write_text(
        text.replace("[cluster]\n", "[cluster]\nscripts_across_groups = false\n"))
    cluster.kill("server1")
    cluster.start_servers(1)
    expect_data(cluster, 1)
    error = spread_scripts("EVAL_RO", "GET")
    assert "different groups" in error and "tags add" not in error, error
    assert {cluster.connect().getdel(f"counter:{number}") for number in range(20)} == {"1"}


BEGINNINGS = {
    "slices": [an_impossible_split_changes_nothing, a_server_with_too_little_memory_is_not_admitted,
               tag_rules_are_changed_as_in_the_manual, combined_keys_stop_a_split,
               an_interrupted_split_continues],
    "groups": [init_makes_several_groups, tag_rules_are_changed_as_in_the_manual],
    "partitions": [a_cluster_is_founded_with_partitions],
}

if __name__ == "__main__":
    sys.exit(perform(GroupedServers(sys.argv[1]), *BEGINNINGS[sys.argv[2]], servers_come_back,
                     servers_are_exchanged_within_their_groups, the_fullest_group_is_split,
                     an_impossible_merge_changes_nothing, merges_remove_the_emptied_servers,
                     a_merged_cluster_is_split_again))
