#!/usr/bin/env python3
"""The judgement of a second site, and promotions with what a disaster has left.

usage: promotion.py ANNULUS [SCENARIO...]
"""

import os
import re
import resource
import signal
import sys
import time

from harness.grouped_servers import hosts
from harness.nodes import perform
from harness.numbered_writes import NumberedWrites
from harness.redis_clients import expect
from harness.standby_sites import StandbySites
from harness.telemetry import metrics_page
from harness.waiting import eventually

VALUES = {f"key{number}": str(number) * 1_000 for number in range(100)}


def begin(cluster, listed=1, running=1):
    cluster.found(1)
    for number in range(1, listed + 1):
        cluster.list_standby(number)
    for number in range(listed, listed - running, -1):
        cluster.start_standby(number)
    cluster.connect().mset(VALUES)
    cluster.await_position(listed)


def expect_values(cluster, server):
    expect(cluster.connect(server).mget(list(VALUES)), list(VALUES.values()))


def promotable_partitions(cluster):
    page = metrics_page(cluster.second / "standby1-replica.sock")
    return len(re.findall(r'(?m)^annulus_standby_promotable\{.*partition="\d+"\} 1$', page))


def add_server(cluster, number):
    cluster.grow("add", f"server{number}", "--host", *hosts(number))
    cluster.wait_until_ready(f"server{number}")


def one_judgement(cluster):
    """The check, the JSON, the metric and the promotion agree, and `cluster wait` ignores them."""
    begin(cluster)
    assert "the second site could take over" in cluster.command("status", "--check")
    assert cluster.report()["second_site"]["can_take_over"]
    expect(promotable_partitions(cluster), 16)
    for count, step in enumerate(("add", "switch", "drop"), 1):
        told = cluster.run("keygen", "--rotate", step, cluster.directory / "cluster.key")
        assert ("warning: the second site" in told) == (step != "add"), told
        eventually("it is reloaded", lambda: cluster.said("server1").count("reloaded") == count)
    eventually("the metric falls", lambda: promotable_partitions(cluster) == 0)
    assert "cannot take over" in cluster.command("status", "--check", code=6)
    report = cluster.report()
    assert report["healthy"] and not report["second_site"]["standbys"][0]["promotable"], report
    cluster.command("wait")
    assert " s behind" in cluster.rehearse(code=1)
    assert "acceptor1 is running" in cluster.promote(code=1)
    cluster.copy_to_second_site("cluster.key")
    cluster.wait_until_healthy()
    cluster.kill("standby1")
    assert "standby1-replica does not answer" in cluster.command("status", "--check", code=6)


def files_are_checked_first(cluster):
    """A rehearsal finds them before it copies, and a core map loses the nodes that are gone."""
    begin(cluster)
    file, cpu = cluster.second / "cluster.toml", min(os.sched_getaffinity(0))
    original = file.read_text()
    file.write_text(original + 'tls_cert_file = "absent.crt"\ntls_key_file = "absent.key"\n')
    told = cluster.rehearse(code=1)
    assert "absent.crt" in told and "reading instance" not in told, told
    defaults = re.search(r"(?s)\[server_defaults\]\n(.*?)(?=\n\[)", original)
    keys = ", ".join(re.findall(r'(?m)^\w+ = (?:"[^"]*"|\w+)', defaults[1]))
    file.write_text(f"server_defaults = {{{keys}}}\n" + original.replace(defaults[0], ""))
    assert "cannot be converted" in cluster.run("cluster", "status", "--check", "--config", file,
                                                code=6)
    told = cluster.rehearse(code=1)
    assert "has no header" in told and "reading instance" not in told, told
    kept = f'"standby1-replica.worker" = "{cpu}"\n'
    file.write_text(f'{original}[cores]\n"replica1.worker" = "{cpu}"\n{kept}')
    cluster.rehearse()
    cluster.kill_first_site()
    assert "Kept: everything" in cluster.rehearse()
    cluster.promote()
    cluster.start_promoted(1)
    assert cluster.file.read_text().endswith(f"[cores]\n{kept}")
    expect_values(cluster, 11)


def full_disk(cluster):
    """The state comes from memory, and the standby writes to its disk again after a rehearsal."""
    begin(cluster)
    pid, client = cluster.running["standby1"].pid, cluster.connect()
    for rehearses in True, False:
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (20_000, -1))
        client.incr("rounds")
        cluster.await_position(1)
        if rehearses:
            cluster.rehearse()
            eventually("a write has failed", lambda: "cannot_write" in cluster.standby_status(1))
            client.incr("rounds")
            resource.prlimit(pid, resource.RLIMIT_FSIZE, (-1, -1))
            eventually("it writes again", lambda: "cannot_write" not in cluster.standby_status(1))
            cluster.kill("standby1")
            cluster.start_standby(1)
            pid = cluster.running["standby1"].pid
    cluster.kill_first_site()
    eventually("its last checkpoint fails", lambda: "cannot_write" in cluster.standby_status(1))
    cluster.promote()
    cluster.start_promoted(1)
    expect_values(cluster, 11)
    expect(cluster.connect(11).get("rounds"), "3")


def one_of_three_is_dead(cluster):
    """The other two serve, and the third joins when it is back."""
    begin(cluster, listed=3, running=2)
    cluster.kill_first_site()
    assert "standby1-replica does not answer" in cluster.promote()
    cluster.start_promoted(2, 3)
    cluster.connect(12).set("later", 1)
    cluster.start("standby1", "--auto")
    assert "3 of 3 acceptors and 3 of 3 replicas" in cluster.command("wait")
    expect_values(cluster, 11)
    expect(cluster.connect(11).get("later"), "1")


def one_is_left_and_grows(cluster):
    """It becomes a cluster by itself, and gets two more servers without any alarm."""
    begin(cluster, listed=3, running=1)
    cluster.kill_first_site()
    expect(cluster.promote().count("leaves it out"), 2)
    cluster.start_promoted(3)
    before = cluster.file.read_text()
    told = cluster.command("replace", "standby3", "server5", "--host", *hosts(5), code=1)
    assert "`cluster add`" in told and cluster.file.read_text() == before, told
    add_server(cluster, 5)
    add_server(cluster, 6)
    assert "3 of 3 acceptors and 3 of 3 replicas" in cluster.command("wait")
    expect_values(cluster, 6)
    for name in cluster.running:
        assert not re.search("error|lost", cluster.said(name)), cluster.said(name)


def members_are_remembered(cluster):
    """A standby with an outdated file follows the new members, and sees that they run."""
    begin(cluster)
    cluster.kill("standby1")
    add_server(cluster, 5)
    assert "--ignore-standbys" in cluster.command("remove", "server1", code=1)
    cluster.start_standby(1)
    cluster.command("remove", "server1")
    cluster.kill("server1")
    cluster.start_standby(1)
    cluster.connect(5).set("later", 1)
    cluster.await_position(1)
    assert "Would be lost" in cluster.rehearse()
    cluster.kill("standby1")
    assert "stop all of its servers first" in cluster.promote(code=1)


def a_later_standby_is_found(cluster):
    """The first standby has started before the second was listed, and still catches up from it."""
    begin(cluster)
    cluster.list_standby(2, partition=8)
    cluster.start_standby(2)
    cluster.grow("split", *hosts(4))
    cluster.wait_until_healthy()
    writes = NumberedWrites(cluster.log_in(1))
    eventually("the load runs", lambda: len(writes.acknowledged_at) > 500)
    cluster.running["standby1"].send_signal(signal.SIGSTOP)
    time.sleep(3)
    killed_at = time.time()
    cluster.kill_first_site()
    cluster.running["standby1"].send_signal(signal.SIGCONT)
    report = cluster.promote()
    cluster.start_promoted(1, 2)
    with cluster.log_in(12) as client:
        writes.expect_prefix(client, killed_at, report)


def groups_outgrow_one_standby(cluster):
    """With one standby for each, a promotion joins the groups, and so needs memory for both."""
    begin(cluster)
    cluster.list_standby(2, partition=8)
    cluster.start_standby(2)
    cluster.grow("split", *hosts(4))
    cluster.wait_until_healthy()
    client = cluster.connect()
    for number in range(1_400):
        client.set(f"large{number}", "x" * 50_000)
    eventually("the check fails", lambda: "would join the groups" in cluster.check()[1])
    expect(cluster.check()[0], 6)


if __name__ == "__main__":
    for scenario in (one_judgement, files_are_checked_first, full_disk, one_of_three_is_dead,
                     one_is_left_and_grows, members_are_remembered, a_later_standby_is_found,
                     groups_outgrow_one_standby):
        if not sys.argv[2:] or scenario.__name__ in sys.argv[2:]:
            perform(StandbySites(sys.argv[1]), scenario)
