#!/usr/bin/env python3
"""`annulus chaos` in short: it ends well, finds what is planted, and leaves nothing behind.

usage: chaos.py ANNULUS run|interrupted|killed|planted|stale|revoked|outage|unprivileged
                TRANSPORT DURABILITY SEED SECONDS [FURTHER OPTIONS]
       chaos.py ANNULUS veth veth DURABILITY SEED SECONDS     (under netns.sh --kernel 6 6 1500)
"""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness.namespaces import in_namespace
from harness.process import Process, kill, show_logs
from harness.waiting import eventually


def command(annulus, transport, durability, seed, seconds, *more):
    return [annulus, "chaos", "--transport", transport, "--durability", durability, "--seed", seed,
            "--minutes", str(float(seconds) / 60), *more]


def processes_in(parent):
    """The pids and command lines of those that were started in a run's directory."""
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                words = (entry / "cmdline").read_bytes().decode(errors="replace")
            except OSError:
                continue
            if parent in words and int(entry.name) != os.getpid():
                yield int(entry.name), words


def nothing_left(parent):
    """No process of the run, and no mount in its directory."""
    left = list(processes_in(parent))
    assert not left, left
    assert parent not in Path("/proc/mounts").read_text(), "something is still mounted"


def run(words, parent):
    report = f"{parent}/report.json"
    done = subprocess.run([*words, "--json", report], env={**os.environ, "TMPDIR": parent},
                          check=False, timeout=280)
    told = json.loads(Path(report).read_text())
    assert done.returncode == 0 and told["passed"], told
    faults = sum(row["times"] for row in told["faults"])
    assert faults >= 3, told
    assert told["native"]["answered"] > 20 and told["proxy"]["answered"] > 200, told
    assert told["replicas_equal"] >= 3, told
    assert "caching" not in told["settings"] or told["cached_values_confirmed"] > 20, told
    assert "entities" not in told["settings"] or told["timers_fired"] > 20, told
    assert "entities" not in told["settings"] or told["gateway_deaths"] >= 3, told
    assert "entities" not in told["settings"] or told["gateway_events"] > 20, told
    assert "users" not in told["settings"] or told["users_refused"] >= 3, told
    assert "backup" not in told["settings"] or told["moments_restored"] >= 1, told
    os.remove(report)
    assert not os.listdir(parent), os.listdir(parent)


def start(words, parent):
    """A run that has begun; its process and its port."""
    chaos = Process(words, env={**os.environ, "TMPDIR": parent}, stderr=None)
    line = chaos.said(", directory ")
    told = re.search(r"proxy at 127\.0\.0\.1:(\d+)", line)
    assert told, line
    return chaos, told.group(1)


def interrupted(words, parent):
    """Ctrl-C in the midst of faults."""
    chaos, _ = start(words, parent)
    time.sleep(4)
    assert chaos.interrupt() == 1 and "interrupted" in chaos.output(), chaos.output()
    assert not os.listdir(parent), os.listdir(parent)


def killed(words, parent):
    """Nothing could clean up: the nodes end all the same, and the mount is gone with them."""
    chaos, _ = start(words, parent)
    time.sleep(4)
    kill(chaos)
    eventually("the nodes end", lambda: not any(processes_in(parent)))


def planted(words, parent):
    """Another client deletes all keys, as if the cluster had lost acknowledged writes."""
    chaos, port = start(words, parent)

    def ask(name):
        return subprocess.run(["redis-cli", "-p", port, name], capture_output=True, text=True,
                              timeout=30, check=False).stdout.strip()

    eventually("keys are written", lambda: re.fullmatch(r"\d\d+", ask("DBSIZE")))
    eventually("they are deleted", lambda: ask("FLUSHALL") == "OK")
    chaos.wait(timeout=200)
    output = chaos.output()
    assert chaos.returncode == 1 and "FAILED: forked-key" in output, output
    kept = re.search(r"failed; logs, faults and history are in (\S+)", output)
    assert kept and "differs at" in Path(kept.group(1), "violation.txt").read_text(), output


def stale(words, parent):
    """Some invalidations are dropped on their way to the caches."""
    chaos, _ = start([*words, "--faults", "pause", "--drop-invalidations", "20"], parent)
    chaos.wait(timeout=200)
    assert chaos.returncode == 1 and "has a stale value" in chaos.output(), chaos.output()


def revoked(words, parent):
    """The replicas do not refuse the users who have lost their rights."""
    chaos, _ = start([*words, "--faults", "pause", "--disable-revocations"], parent)
    chaos.wait(timeout=200)
    assert chaos.returncode == 1 and "had lost its rights" in chaos.output(), chaos.output()


def outage(words, parent):
    """A server freezes for good, which no reply in the history shows."""
    chaos, _ = start([*words, "--faults", "delay", "--timeout", "15"], parent)
    os.kill(next(pid for pid, line in processes_in(parent) if "server2" in line), signal.SIGSTOP)
    chaos.wait(timeout=200)
    assert chaos.returncode == 1 and "FAILED: waited 15 s" in chaos.output(), chaos.output()


def unprivileged(words, parent):
    """A run that may not mount anything passes, and names the faults that it has skipped."""
    prefix = ["setpriv", "--bounding-set", "-sys_admin"] if os.geteuid() == 0 else []
    chaos, _ = start([*prefix, *words], parent)
    chaos.wait(timeout=200)
    assert chaos.returncode == 0, chaos.output()
    assert "skipped without root: slow-disk slow-disks full-disk" in chaos.output(), chaos.output()


def main():
    annulus, how, *options = sys.argv[1:]
    words = command(annulus, *options)
    if how == "veth":
        prefix = os.environ["ANNULUS_NETNS"]
        words = [*in_namespace(6), *words, "--namespaces", prefix]
        how = "run"
    with tempfile.TemporaryDirectory(prefix="annulus-") as parent:
        try:
            {"run": run, "interrupted": interrupted, "killed": killed, "planted": planted,
             "stale": stale, "revoked": revoked, "outage": outage,
             "unprivileged": unprivileged}[how](words, parent)
        except BaseException:
            for kept in Path(parent).glob("annulus-chaos-*"):
                show_logs(kept)
            raise
        nothing_left(parent)
    return 0


if __name__ == "__main__":
    sys.exit(main())
