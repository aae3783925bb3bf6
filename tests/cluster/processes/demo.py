#!/usr/bin/env python3
"""`annulus demo` fits one screen, notices lost and repeated writes, and leaves nothing behind.

usage: demo.py ANNULUS
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

from harness.process import Process, run, workspace
from harness.redis_clients import expect
from harness.waiting import eventually


def start(annulus, directory, *options, **streams):
    """The program gets the name that `tools/demo` uses, because its advice repeats that."""
    return Process(["build/annulus", "demo", *options], executable=annulus,
                   env={**os.environ, "TMPDIR": str(directory)}, **streams)


def finish(demo, directory, code=0):
    expect(demo.wait(200), code)
    expect(list(directory.iterdir()), [])
    return demo.output()


def server_pids(directory):
    text = eventually("the servers start",
                      lambda: "".join(path.read_text() for path in directory.glob("*/pids")))
    return dict(line.split() for line in text.splitlines())


def connect(address):
    host, port = address.split(":")
    try:
        return socket.create_connection((host, int(port)), timeout=60)
    except ConnectionRefusedError:
        return None


def call(connection, command):
    connection.sendall(f"{command}\r\n".encode())
    return connection.recv(1_000)


def summary_fits_one_screen(annulus, directory):
    text = finish(start(annulus, directory, "--seconds", "0.1", stderr=None), directory)
    lines = text.splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80, text
    assert lines[0].startswith("Three server processes") and "C++ client" in lines[1], text
    for pattern in (r"[1-9][\d,]* commands/s", r"Killed server\d", r"pause was [1-9]\d* ms",
                    "\nVerified\n", r"[1-9][\d,]* writes .* 0 lost, 0 executed twice",
                    "build/annulus dev --port"):
        assert re.search(pattern, text), (pattern, text)


def json_has_its_keys(annulus, directory):
    demo = start(annulus, directory, "--seconds", "0.1", "--json", stderr=None)
    report = json.loads(finish(demo, directory))
    expect(report.keys() - {"skipped"}, {"state_hashes_equal", "traffic", "answered_early",
                                         "executed_by_partition", "telemetry", "failover"})
    expect([set(workload) for workload in report["traffic"]],
           [{"what", "commands", "commands_per_second", "wrong"}] * 8)
    failover = report["failover"]
    assert report["state_hashes_equal"] and failover["acknowledged"] and failover["pause_ms"]
    expect((failover["lost"], failover["duplicated"]), (0, 0))


def damaged_lists_fail_the_run(annulus, directory):
    """Other clients take writes out of one list, and put a copy of a write into another."""
    demo = start(annulus, directory, "--seconds", "1", "--details")
    server_pids(directory)
    demo.send_signal(signal.SIGSTOP)
    try:
        proxies = tomllib.loads(next(directory.glob("*/cluster.toml")).read_text())["proxies"]
        clients = [eventually("a proxy listens", lambda: connect(proxy["listen"]))
                   for proxy in proxies]
        for client in clients:
            eventually("a proxy serves", lambda: call(client, "RPUSH demo:writes:1 0")[:1] == b":")
            client.sendall(b"BLPOP demo:writes:0 0\r\n")
    finally:
        demo.send_signal(signal.SIGCONT)
    text = finish(demo, directory, code=1)
    assert re.search(r"\nFAILED\n.* [1-3] lost, 1 executed twice", text, re.S), text
    assert "Verified" not in text and "STAGE" in text and "STATE HASH" in text, text


def interrupt_leaves_nothing(annulus, directory):
    demo = start(annulus, directory, "--seconds", "1")
    pids = server_pids(directory)
    demo.wait_for("the servers' speed", lambda text: "pipelined connections" in text)
    demo.interrupt()
    assert "interrupted" in finish(demo, directory, code=1)
    expect([name for name, pid in pids.items() if Path(f"/proc/{pid}").exists()], [])


def runs_without_the_memif_driver(annulus, directory):
    """The container image has only the drivers on which the package depends."""
    drivers = list(Path("/usr/lib").glob("*/dpdk/pmds-*"))
    hide = ["unshare", "--map-root-user", "--mount"]
    if len(drivers) != 1 or subprocess.run([*hide, "true"], check=False).returncode != 0:
        print("skipped a case that needs DPDK's drivers and a mount namespace")
        return
    for library in drivers[0].glob("librte_mempool_ring.*"):
        shutil.copy(library, directory)
    told = run(*hide, "sh", "-ec", 'mount --bind "$1" "$2"; exec "$0" demo --seconds 0.1', annulus,
               directory, drivers[0], timeout=200)
    assert "on this machine: UDP" in told and "\nVerified\n" in told, told


def main():
    annulus = sys.argv[1]
    for case in (summary_fits_one_screen, json_has_its_keys, damaged_lists_fail_the_run,
                 interrupt_leaves_nothing, runs_without_the_memif_driver):
        with workspace() as directory:
            case(annulus, directory)
    assert "--seconds" in run(annulus, "demo", "--seconds", "nan", code=1)


if __name__ == "__main__":
    main()
