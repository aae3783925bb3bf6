#!/usr/bin/env python3
"""The metrics port only reads, answers ordinary HTTP beside any number of idle clients, and is the
same whatever the order of the starts.

usage: metrics_port.py ANNULUS
"""

import json
import re
import resource
import socket
import sys
import time
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from harness.nodes import ConfiguredNodes, perform
from harness.ports import free_port
from harness.telemetry import ask, counter
from harness.waiting import eventually

PORTS = 12  # for five nodes, each of which may add its position to a port of its own


def free_ports_in_a_row():
    while True:
        first = free_port()
        try:
            for port in range(first, first + PORTS):
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return first


class Scraped(ConfiguredNodes):
    def __init__(self, annulus):
        self.first = free_ports_in_a_row()
        super().__init__(annulus)

    def set_port(self, name, port):
        self.configure(name, process={"metrics": f"127.0.0.1:{port}"})

    def start_in_turn(self, names):
        for name in names:
            self.bootstrap(name)
            self.said(name, "metrics http")


def get(port, target):
    """The HTTP status and the body; status 0 if nothing listens."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{target}", timeout=20) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, ""
    except OSError:
        return 0, ""


def node_at(port):
    found = re.search(r'^annulus_serving{node="(\w+)"}', get(port, "/metrics")[1], re.M)
    return found and found[1]


def ports_follow_the_file(cluster):
    eventually("each node has the port of its position", lambda: list(cluster.ports) == [
        node_at(cluster.first + position) for position in range(len(cluster.ports))], seconds=20)


def own_settings_are_kept(cluster):
    """Processes whose files name different ports are found at those ports."""
    for position, name in enumerate(cluster.ports):
        cluster.set_port(name, cluster.first + position)
    cluster.start_in_turn(cluster.ports)
    ports_follow_the_file(cluster)
    cluster.stop()


def start_order_does_not_matter(cluster):
    """Processes with one setting are started last to first."""
    for name in cluster.ports:
        cluster.set_port(name, cluster.first)
    cluster.start_in_turn(reversed(cluster.ports))
    for position, name in enumerate(cluster.ports):
        cluster.said(name, f"\nmetrics http://127.0.0.1:{cluster.first + position}/", seconds=0)
    ports_follow_the_file(cluster)


def heap_is_reported(cluster):
    """jemalloc serves the process, and its figures are read anew for each request."""
    def heap():
        page = get(cluster.first, "/metrics")[1]
        return {name: int(value)
                for name, value in re.findall(r"^annulus_heap_(\w+)_bytes (\d+)$", page, re.M)}

    first = heap()
    assert 100_000 < first["allocated"] <= first["active"] <= first["resident"], first
    assert first["metadata"] > 0, first
    eventually("the figures change", lambda: heap() != first)


def port_only_reads(cluster):
    """It neither changes the members, nor makes a worker hash its state."""
    for name in cluster.ports:
        cluster.said(name, "\nready\n")
    cluster.settle()
    port_of = {node_at(port): port for port in range(cluster.first, cluster.first + 5)}
    remove_replica2 = "/members?operation=7&verb=2&kind=2&member=5"
    for name, target in (("acceptor1", remove_replica2), ("replica1", "/state?at=0")):
        assert get(port_of[name], target)[0] == 404, target
    code, text = get(port_of["replica1"], "/json")
    assert code == 200 and counter(json.loads(text), "worker", "state_hashes", required=True) == 0
    assert len(json.loads(cluster.status("--json"))["members"]["replicas"]) == 2
    # The same request does remove the replica when it comes through the node's own socket.
    eventually("replica2 is removed", lambda: len(
        ask(cluster.directory, "acceptor1", remove_replica2).get("replicas", [])) == 1)


def exchange(port, request, delay=0):
    """Returns the head and the body of the response."""
    with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
        time.sleep(delay)
        connection.sendall(request.encode())
        head, _, body = connection.makefile("rb").read().decode().partition("\r\n\r\n")
        return head, body


def ordinary_http_is_answered(cluster):
    """That includes HEAD, late requests and large cookies."""
    def request(line, headers="", delay=0):
        return exchange(cluster.first, f"{line} HTTP/1.1\r\nHost: a\r\n{headers}\r\n", delay)

    head, script = request("GET /status.js", f"Cookie: a={'x' * 4000}; b={'x' * 4000}\r\n")
    assert " 200 " in head and "text/javascript" in head, head
    head, body = request("HEAD /status.js")
    assert f"Content-Length: {len(script.encode())}" in head and body == "", head
    assert request("GET /status.js", delay=1.5)[1] == script
    assert "history" in json.loads(request("GET /status.json?history")[1])
    assert "history" not in json.loads(request("GET /status.json")[1])
    assert " 405 " in request("POST /metrics", "Content-Length: 0\r\n")[0]
    assert " 400 " in request("GET /metrics", "no colon\r\n")[0]
    assert " 200 " in exchange(cluster.first, "GET /metrics HTTP/1.0\r\n\r\n")[0]


def idle_clients_delay_nobody(cluster):
    """They send nothing, send a part of a request, or do not read."""
    port, pid = cluster.first, cluster.running["acceptor1"].pid
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    def descriptors():
        return len(list(Path(f"/proc/{pid}/fd").iterdir()))

    before = descriptors()
    with ExitStack() as stack:
        for sent in [b"GET /metrics HTTP/1.0\r\n\r\n"] * 50 + [b"", b"GET /rea"] * 600:
            idle = stack.enter_context(socket.socket())
            idle.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
            idle.connect(("127.0.0.1", port))
            idle.sendall(sent)
        for _ in range(40):
            stack.enter_context(socket.socket(socket.AF_UNIX)).connect(
                str(cluster.directory / "acceptor1.sock"))
        seconds = []
        for _ in range(5):
            began = time.monotonic()
            assert get(port, "/ready")[0] == 503  # The process has no proxy.
            seconds.append(time.monotonic() - began)
            assert descriptors() < before + 60
        assert min(seconds) < 0.5 and max(seconds) < 4, seconds
        eventually("the idle clients are closed", lambda: descriptors() <= before)


def slow_client_is_cut_off(cluster):
    """A request that trickles in does not keep its connection."""
    with socket.create_connection(("127.0.0.1", cluster.first)) as slow:
        try:
            for _ in range(200):
                slow.send(b"G")
                time.sleep(0.05)
        except ConnectionError:
            return
    raise AssertionError("the node listened to one client for ten seconds")


if __name__ == "__main__":
    sys.exit(perform(Scraped(sys.argv[1]), own_settings_are_kept, start_order_does_not_matter,
                     heap_is_reported, port_only_reads, ordinary_http_is_answered,
                     idle_clients_delay_nobody, slow_client_is_cut_off))
