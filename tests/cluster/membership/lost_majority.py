#!/usr/bin/env python3
"""`annulus cluster recover` keeps what the survivors hold, refuses what would lose more, and keeps
the lost members away. runbooks.py types the procedure.

usage: lost_majority.py ANNULUS
"""

import re
import shutil
import subprocess
import sys
import time

from harness.data_cluster import DataCluster, is_created
from harness.nodes import perform
from harness.redis_clients import expect, require_clients
from harness.waiting import eventually

NOT_CONFIRMED = 3


def recover_words(cluster, names, *options):
    return ["cluster", "recover", "--config", cluster.file, "--name", names, *options]


def recover(cluster, names, *options, code=0):
    return cluster.run(*recover_words(cluster, names, *options), code=code)


def plan(cluster, names):
    """Returns the text of the plan and its number."""
    told = recover(cluster, names, code=NOT_CONFIRMED)
    return told, re.search(r"--confirm (\d+)", told)[1]


def set_cluster_id(cluster, number):
    text = cluster.file.read_text()
    cluster.file.write_text(re.sub(r"id = \d+", f"id = {number}", text, count=1))


def start_recovered(cluster, number, kept):
    """Starts the acceptor, all replicas and the proxy. Other directories are emptied."""
    set_cluster_id(cluster, number)
    for name in cluster.ports:
        if name not in kept:
            shutil.rmtree(cluster.directory / name, ignore_errors=True)
        if name in kept or not name.startswith("acceptor"):
            cluster.start(name)
    cluster.has_all()


def add_acceptors(cluster, *names):
    for name in names:
        cluster.start(name, "--join")
        cluster.change("add", name)
    cluster.wait_until_healthy()


def wait_for_logs(cluster, *names):
    """Until these acceptors have stored all that is decided."""
    decided = cluster.report()["decided"]
    for name in names:
        eventually(f"{name} has caught up",
                   lambda: cluster.inspect("log", name).get("accepted_below", 0) > decided)


def is_refused_without_need(cluster):
    """Nothing may run, a majority of logs needs no recovery, and a wrong number does nothing."""
    wait_for_logs(cluster, "acceptor1")
    cluster.kill("acceptor1")
    assert "running: acceptor2 acceptor3" in recover(cluster, "acceptor1", code=1)
    whole, key = cluster.file.read_text(), cluster.directory / "stale.key"
    cluster.edit("[cluster]\n", f'[cluster]\nsecret_file = "{key}"\n')
    cluster.edit('runtime = "', 'runtime = "/nonexistent')  # as if the others ran elsewhere
    assert "stale.key" in recover(cluster, "acceptor1", code=1)
    cluster.run("keygen", key)
    assert "may be part of a majority" in recover(cluster, "acceptor1", code=1)
    assert "cluster recover" not in cluster.check()[1]
    cluster.file.write_text(whole)
    cluster.kill("acceptor2")
    assert "cluster recover" in cluster.check()[1]
    assert "running: acceptor3" in recover(cluster, "acceptor3", code=1)
    cluster.kill("acceptor3")
    assert "running: replica1" in recover(cluster, "acceptor1,replica1", code=1)
    cluster.kill_all()
    assert "which is a majority" in recover(cluster, "acceptor1,acceptor2", code=1)
    assert "lists no acceptor" in recover(cluster, "replica1", code=1)
    assert "acceptor9" in recover(cluster, "acceptor9", code=1)
    whole, ports = cluster.file.read_text(), dict(cluster.ports)
    cluster.delete_table("acceptor2")
    cluster.delete_table("acceptor3")
    assert "May be lost" in plan(cluster, "acceptor1")[0], "the log knows that there were three"
    cluster.file.write_text(whole)
    cluster.ports.clear()
    cluster.ports |= ports
    before = (cluster.directory / "acceptor1/acceptor.log").read_bytes()
    assert "nothing has been changed" in recover(cluster, "acceptor1", "--confirm", "2", code=1)
    assert (cluster.directory / "acceptor1/acceptor.log").read_bytes() == before


def a_log_without_members_needs_the_founders_tables(cluster):
    """Until the order has stated the members, only the file says what a majority is."""
    cluster.start("acceptor1", "--bootstrap")
    cluster.said("acceptor1", "ready\n")
    cluster.kill_all()
    cluster.delete_table("acceptor2")
    cluster.delete_table("acceptor3")
    assert "tables of the lost ones back" in recover(cluster, "acceptor1", code=1)


def lost_members_stay_out(cluster):
    """The log alone has all. The lost pair comes back first, and decides among itself."""
    _, number = plan(cluster, "acceptor1")
    recover(cluster, "acceptor1", "--confirm", number)
    for name in ("acceptor2", "acceptor3", "replica2"):
        cluster.start(name)
    cluster.said("replica2", "\nready\n")
    set_cluster_id(cluster, number)
    for name in ("replica1", "proxy1"):
        cluster.start(name)
        cluster.said(name, "belongs to cluster 0x1267")
    assert not cluster.clients.cli("SET", "key0", "split").startswith("OK")
    cluster.restart("proxy1", "acceptor1")
    cluster.has_all()
    cluster.kill("acceptor2", "acceptor3", "replica2")
    cluster.start("acceptor2")
    expect(cluster.wait_for_exit("acceptor2"), 1)
    for name in ("acceptor2", "acceptor3", "replica2"):
        shutil.rmtree(cluster.directory / name)
    cluster.start("replica2")
    add_acceptors(cluster, "acceptor2", "acceptor3")
    cluster.kill("acceptor1", "replica1")
    cluster.has_all()
    cluster.restart("acceptor1", "replica1")


def survives_being_killed(cluster):
    """A trimmed log needs a checkpoint. The command is killed at three points, and repeated."""
    cluster.write_until("the log is trimmed",
                        lambda: cluster.inspect("log", "acceptor2").get("trimmed_below", 0) > 1)
    cluster.write()
    wait_for_logs(cluster, "acceptor2")
    cluster.kill_all()
    assert "no replica's checkpoint reaches the end" in recover(cluster, "acceptor2", code=1)
    names = "acceptor2,replica1,replica2"
    _, number = plan(cluster, names)
    words = [cluster.annulus, *map(str, recover_words(cluster, names, "--confirm", number))]
    for has_got_there in (
            (cluster.directory / "acceptor2/acceptor.log.recovered").exists,
            lambda: number in (cluster.directory / "replica1/settings").read_text(),
            lambda: number in (cluster.directory / "acceptor2/settings").read_text()):
        with subprocess.Popen(words, stdout=subprocess.DEVNULL) as process:
            while process.poll() is None and not has_got_there():
                time.sleep(0.0002)
            process.kill()
        assert has_got_there() or process.returncode == 0
    for _ in range(2):
        assert f"id = {number}" in recover(cluster, names, "--confirm", number)
    start_recovered(cluster, number, names.split(","))
    add_acceptors(cluster, "acceptor1", "acceptor3")


def a_replica_is_ahead_of_the_log(cluster):
    """Its checkpoint has writes that the surviving acceptor has missed."""
    cluster.kill("acceptor3")
    cluster.write()
    missed = cluster.report()["decided"]
    # These leave the data as it is, so it does not matter where the checkpoint ends.
    repeated = ["SET filler " + "." * 8_000] * 200
    cluster.data["filler"] = "." * 8_000
    eventually("a checkpoint", lambda: cluster.pipeline(repeated) and
               cluster.checkpoint_instance("replica1") > missed + 1)
    cluster.kill("replica1")
    cluster.pipeline(repeated[:1])
    cluster.kill("acceptor1", "acceptor2", "proxy1")
    # A node renews its status only every 20 ms, so the first plan may not know of the last write.
    eventually("the plan warns of replica2",
               lambda: "WILL BE LOST: replica2" in plan(cluster, "acceptor3,replica1")[0])
    told, number = plan(cluster, "acceptor3,replica1")
    assert "a checkpoint reaches further" in told and "WILL BE LOST: replica2" in told, told
    cluster.kill("replica2")
    recover(cluster, "acceptor3,replica1", "--confirm", number)
    start_recovered(cluster, number, ["acceptor3", "replica1"])
    add_acceptors(cluster, "acceptor1", "acceptor2")
    cluster.kill("replica1")
    cluster.has_all()


def start_anew(cluster):
    """Creates an empty cluster with the same id."""
    cluster.kill_all()
    for name in cluster.ports:
        shutil.rmtree(cluster.directory / name, ignore_errors=True)
    cluster.data.clear()
    is_created(cluster)


def a_checkpoint_of_another_history_is_refused(cluster):
    """It is left over from an earlier cluster with the same id, and fits the log's numbers."""
    cluster.write_until("a checkpoint", lambda: cluster.checkpoint_instance("replica2") > 0)
    cluster.kill_all()
    stale = cluster.checkpoint_instance("replica2")
    (cluster.directory / "replica2").rename(cluster.directory / "stale")
    start_anew(cluster)
    eventually("the log is further", lambda: cluster.write(50) or
               cluster.report()["decided"] > stale + 10, seconds=180)
    wait_for_logs(cluster, "acceptor1")
    cluster.kill_all()
    shutil.rmtree(cluster.directory / "replica2")
    (cluster.directory / "stale").rename(cluster.directory / "replica2")
    assert "hold different commands" in recover(cluster, "acceptor1,replica2", code=1)
    _, number = plan(cluster, "acceptor1,replica1")
    recover(cluster, "acceptor1,replica1", "--confirm", number)
    start_recovered(cluster, number, ["acceptor1", "replica1"])


def an_unused_checkpoint_is_ahead(cluster):
    """The log has missed its replica's admission, and the plan says that its writes are lost."""
    wait_for_logs(cluster, "acceptor3")
    cluster.kill("acceptor3")
    cluster.add_joiner("replica3")
    cluster.change("add", "replica3")
    missed = cluster.report()["decided"]
    cluster.write_until("a checkpoint", lambda: cluster.checkpoint_instance("replica3") > missed)
    cluster.kill_all()
    told, _ = plan(cluster, "acceptor3,replica3")
    assert "WILL BE LOST: replica3" in told, told


def two_of_five_with_partitions(cluster):
    """The survivor that lags continues, with the other's values and an undecided change."""
    cluster.add_joiner("replica3", partitions=[1])
    cluster.change("move", "1", "--to", "replica3")
    cluster.add_joiner("replica4", partitions=[1])
    cluster.said("replica4", "waits to be admitted")
    leader = eventually("a coordinator", lambda: cluster.report()["coordinator"])
    lagging, *lost = (name for name in cluster.ports if "acceptor" in name and name != leader)
    cluster.kill(lagging)
    cluster.write_until("the log is trimmed",
                        lambda: cluster.inspect("log", leader).get("trimmed_below", 0) > 1)
    cluster.write()
    expect(cluster.report()["coordinator"], leader)
    # A periodic command of the proxy could take the place of the change as the undecided value.
    cluster.kill("proxy1")
    cluster.kill(*lost)
    cluster.run("cluster", "add", "replica4", "--config", cluster.file, "--seconds", "2", code=3)
    cluster.kill_all()
    assert "of partitions 1" in recover(cluster, f"{lagging},{leader},replica1", code=1)
    names = f"{lagging},{leader},replica1,replica3"
    told, number = plan(cluster, names)
    assert "not known to be decided" in told, told
    recover(cluster, names, "--confirm", number)
    start_recovered(cluster, number, [lagging, "replica1", "replica3"])
    add_acceptors(cluster, leader, lost[0])
    expect(cluster.report()["partitions"],
           {"0": ["replica1", "replica2"], "1": ["replica3", "replica4"]})
    cluster.kill("replica1", "replica3")
    cluster.has_all()


if __name__ == "__main__":
    require_clients()
    perform(DataCluster(sys.argv[1]), is_created, is_refused_without_need, lost_members_stay_out,
            survives_being_killed, a_replica_is_ahead_of_the_log)
    perform(DataCluster(sys.argv[1]), is_created, a_checkpoint_of_another_history_is_refused)
    perform(DataCluster(sys.argv[1]), a_log_without_members_needs_the_founders_tables)
    perform(DataCluster(sys.argv[1]), is_created, an_unused_checkpoint_is_ahead)
    sys.exit(perform(DataCluster(sys.argv[1], 2, ("acceptor4", "acceptor5")), is_created,
                     two_of_five_with_partitions))
