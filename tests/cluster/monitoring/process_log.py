#!/usr/bin/env python3
"""Whatever happens to its output, a process keeps running; its lines have timestamps, dropped lines
are counted, and the last ones get out.

usage: process_log.py ANNULUS [hub]
"""

import fcntl
import os
import re
import resource
import signal
import socket
import subprocess
import sys
import termios
import time
from contextlib import contextmanager, suppress
from itertools import takewhile

from harness.nodes import ConfiguredNodes, perform
from harness.ports import free_port
from harness.process import Process, kill
from harness.servers import Connection
from harness.telemetry import ask, gauge
from harness.waiting import eventually

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ "


def node_command(cluster, name="acceptor1"):
    return [cluster.annulus, "node", "--config", str(cluster.path(name)), "--name", name,
            "--bootstrap"]


@contextmanager
def running(command, output, **more):
    process = Process(command, stdout=output, stderr=output, **more)
    try:
        yield process
    finally:
        kill(process)


def dropped(cluster, name="acceptor1"):
    """Waits until the process answers, and returns how many lines it has dropped."""
    def look():
        with suppress(OSError):
            return ask(cluster.directory, name, "/json")
    return gauge(eventually(f"{name} answers", look, seconds=30), "cluster", "output_lines_dropped")


def full_pipe():
    reader, writer = os.pipe()
    os.write(writer, b"\n" * fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ))
    return open(reader), writer


def closed_pipe():
    reader, writer = os.pipe()
    os.close(reader)
    return writer


def log_as(process, text):
    """Writes to the process's stderr as its own code would."""
    with open(f"/proc/{process.pid}/fd/2", "w") as stream:
        stream.write(text)


def in_terminal(terminal):
    """Arguments of Popen that make `terminal` the controlling terminal of a new session."""
    return {"stdin": terminal, "start_new_session": True,
            "preexec_fn": lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0)}


def lines_have_timestamps(cluster):
    """All but those that scripts parse have exactly one."""
    cluster.bootstrap("acceptor1", "acceptor2")
    cluster.said("acceptor1", "\nready\n", "became the coordinator")
    cluster.kill("acceptor2")
    lines = cluster.said("acceptor1", "is silent").splitlines()
    cluster.stop()
    for line in lines:
        assert re.match(f"ready$|telemetry /|{TIME}(?!{TIME})", line), line


def journal_gets_no_timestamps(cluster):
    """The journal adds its own."""
    ours, theirs = socket.socketpair()
    stream = os.fstat(theirs.fileno())
    environment = {**os.environ, "JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino}"}
    ours.settimeout(60)
    with ours, theirs, running(node_command(cluster), theirs, env=environment):
        lines = iter(ours.makefile().readline, "")
        seen = []
        # Scripts parse `ready` and `telemetry`, which have no timestamps anywhere.
        while "ready\n" not in seen or all(re.match("ready$|telemetry /", line) for line in seen):
            seen.append(next(lines))
            assert not re.match(TIME, seen[-1]), seen


def broken_outputs(cluster):
    """A node runs with a pipe that has no reader, a full disk, and closed streams."""
    for output in (closed_pipe(), os.open("/dev/full", os.O_WRONLY)):
        with running(node_command(cluster), output) as node:
            eventually("lines are counted as dropped", lambda: dropped(cluster), seconds=20)
            node.terminate()
            assert node.wait(timeout=30) == 0
    with running(["sh", "-c", 'exec "$@" >&- 2>&-', "sh", *node_command(cluster)], None):
        assert dropped(cluster) == 0


def nobody_reads(cluster):
    """The oldest lines are dropped, the node answers, and a late reader is told what it missed."""
    reader, writer = full_pipe()
    with reader, running(node_command(cluster), writer) as node:
        assert dropped(cluster) == 0
        log_as(node, f"{'x' * 1_000}\n" * 3_000 + "the newest line\n")
        eventually("lines are counted as dropped", lambda: dropped(cluster) > 1_000)
        text = "".join(takewhile(lambda line: "the newest line" not in line, reader))
        counts = re.findall(f"^{TIME}warning: ([0-9]+) log lines were dropped", text, re.M)
        assert sum(map(int, counts)) == dropped(cluster), counts
    reader, writer = full_pipe()
    with reader, running(node_command(cluster), writer) as node:
        dropped(cluster)
        node.terminate()
        assert node.wait(timeout=30) == 0, "a reader that never reads must not prevent the exit"


def last_lines_get_out(cluster):
    """A slow reader gets what was logged just before an exit or a crash."""
    for ending, status in ((signal.SIGTERM, 0), (signal.SIGABRT, -signal.SIGABRT)):
        reader, writer = full_pipe()
        with reader, running(node_command(cluster), writer) as node:
            os.close(writer)
            dropped(cluster)
            resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
            log_as(node, "last words")
            node.send_signal(ending)
            time.sleep(0.3)
            assert "last words" in reader.read()
            assert node.wait(timeout=30) == status


def node_outlives_its_terminal(cluster):
    """Neither SIGHUP nor the errors of a closed terminal end it."""
    window, terminal = os.openpty()
    with running(node_command(cluster), terminal, **in_terminal(terminal)) as node:
        dropped(cluster)
        os.close(window)
        node.send_signal(signal.SIGHUP)
        with running(node_command(cluster, "acceptor2"), subprocess.DEVNULL):
            eventually("lines are counted as dropped", lambda: dropped(cluster), seconds=20)
        assert node.poll() is None


def dev_ends_only_with_its_terminal(cluster):
    """It stops cleanly when its terminal closes, but survives SIGHUP without one."""
    port = free_port()
    command = [cluster.annulus, "dev", "--port", str(port), "--runtime", str(cluster.directory)]
    def serves():
        with suppress(OSError), Connection(port) as client:
            return client.call("SET", "k", "v") == b"+OK\r\n"
    with running(command, closed_pipe(), start_new_session=True) as dev:
        eventually("dev serves", serves, seconds=30)
        dev.send_signal(signal.SIGHUP)
        eventually("lines are counted as dropped", lambda: dropped(cluster, f"dev-{port}"))
        assert serves() and dev.poll() is None
    window, terminal = os.openpty()
    with running(command, terminal, **in_terminal(terminal)) as dev:
        with open(window) as screen:
            while screen.readline() != "ready\n":
                pass
        assert dev.wait(timeout=30) == 0
    assert not (cluster.directory / f"dev-{port}.sock").exists()


def hub_survives(cluster):
    """The hub takes a relative directory, and runs on after SIGHUP and without a reader."""
    command = [cluster.annulus, "hub", "--dir", os.path.relpath(cluster.directory)]
    def answers():
        return subprocess.run([*command, "--tell", "counters"], capture_output=True,
                              timeout=60).returncode == 0
    with running([*command, "--ports", "2", "--idle", "sleep"], closed_pipe()) as hub:
        eventually("the hub answers", answers, seconds=30)
        hub.send_signal(signal.SIGHUP)
        assert answers()
        hub.terminate()
        assert hub.wait(timeout=30) == 0


if __name__ == "__main__":
    signal.signal(signal.SIGHUP, signal.SIG_DFL)  # Under nohup, every child would ignore it.
    sys.exit(perform(ConfiguredNodes(sys.argv[1]), lines_have_timestamps,
                     journal_gets_no_timestamps, broken_outputs, nobody_reads, last_lines_get_out,
                     node_outlives_its_terminal, dev_ends_only_with_its_terminal,
                     *[hub_survives] * ("hub" in sys.argv[2:])))
