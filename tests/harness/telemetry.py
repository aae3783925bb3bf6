"""Counters of a cluster's processes, as `annulus top` reads them."""

import json
import socket
import subprocess
import time
from contextlib import suppress

from harness.redis_clients import expect
from harness.waiting import eventually

# A replica that was slow to hash its state waits in proportion, for 20 minutes at most.
COMPARISON_SECONDS = 1_260


def snapshots(annulus, directory, *names):
    """By process, once any and all of `names` answer: `top` leaves out who does so late."""
    def look():
        told = subprocess.run([annulus, "top", "--dir", directory, "--json"], text=True,
                              capture_output=True, timeout=60)
        assert told.returncode in (0, 1), told
        print(told.stderr, end="")
        found = {snapshot["process"]: snapshot for snapshot in json.loads(told.stdout or "[]")}
        return found.keys() >= set(names) and found
    return eventually(f"telemetry of {', '.join(names) or 'anybody'} in {directory}", look)


def counter(snapshot, stage, name, required=False):
    """A counter that the node does not have counts as 0. A check that passes at 0 must therefore
    set `required`, or it would still pass after the counter has been renamed."""
    values = [group["values"][name] for group in snapshot["groups"]
              if group["stage"] == stage and name in group["values"]]
    assert values or not required, f"{snapshot['process']} has no counter {stage}.{name}"
    return sum(values)


def gauge(snapshot, stage, name, required=False):
    values = [one["value"] for one in snapshot["gauges"]
              if one["stage"] == stage and one["name"] == name]
    assert values or not required, f"{snapshot['process']} has no gauge {stage}.{name}"
    return sum(values)


def metrics_page(path):
    """Returns what the telemetry socket at `path` serves to Prometheus."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        return connection.makefile().read()


def replicas_agree(annulus, directory):
    """Both replicas come to have executed the same commands."""
    for _ in range(100):
        found = snapshots(annulus, directory, "replica1", "replica2")
        executed = [counter(found[name], "worker", "commands") for name in ("replica1", "replica2")]
        if executed[0] == executed[1] and executed[0] > 0:
            print(f"each replica executed {executed[0]} commands", flush=True)
            return
        time.sleep(0.1)
    raise AssertionError(f"replicas executed {executed} commands")


def ask(directory, name, path):
    """What one process tells. Nothing if the question came later than it waits for one."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(20)
        connection.connect(f"{directory}/{name}.sock")
        answer = b""
        with suppress(ConnectionError):
            connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            while part := connection.recv(65_536):
                answer += part
    head, _, body = answer.partition(b"\r\n\r\n")
    return json.loads(body) if head.startswith(b"HTTP/1.0 200") else {}


def state(directory, name, at):
    """What a replica tells of its state once it has executed instance `at`."""
    return ask(directory, name, f"/state?at={at}")


def states_agree(annulus, directory, names):
    """Replicas have one state, the hash they keep of it is its own; False if that takes longer."""
    found = snapshots(annulus, directory, *names)
    top = max(gauge(found[name], "worker", "executed_instance") for name in names)
    told = [state(directory, name, top) for name in names]
    if any("executed" not in each for each in told):
        return False
    if len({each["executed"] for each in told}) > 1:  # more was ordered between the questions
        return False
    assert told[0]["kept"] == told[0]["recomputed"] and all(one == told[0] for one in told), told
    return True


def expect_equal_replicas(annulus, directory):
    """The replicas compare the hashes of their states, which include sessions and answers."""
    def count(stage, name):
        return sum(counter(each, stage, name, required=True)
                   for each in snapshots(annulus, directory).values())
    matches = count("comparison", "matches")
    eventually("the replicas compare their states", lambda: count("comparison", "mismatches")
               or count("comparison", "matches") > matches, COMPARISON_SECONDS)
    expect(count("comparison", "mismatches"), 0)
    expect(count("state_receiver", "installed"), 0)


def coordinator(annulus, directory):
    """Returns the name of the acceptor that proposes."""
    before = snapshots(annulus, directory)
    for _ in range(100):
        time.sleep(0.05)
        after = snapshots(annulus, directory)
        for name in after:
            if name.startswith("acceptor") and name in before and \
                    counter(after[name], "coordinator", "proposals") > \
                    counter(before[name], "coordinator", "proposals"):
                return name
    raise AssertionError("nobody proposes")
