#!/usr/bin/env python3
"""Runs secret_dpdk.toml on a network of namespaces. On its bridge, the test records what
is sent to one server, and sends that server forged, altered and replayed packets.

usage: secret_dpdk.py ANNULUS plain|encrypted     (under netns.sh --kernel 4 4 1500)
"""

import random
import re
import socket
import struct
import sys
from collections import defaultdict
from contextlib import suppress

from harness import ROOT
from harness.namespaces import DEVICES, in_namespace, namespace
from harness.nodes import perform
from harness.redis_clients import RedisClients, expect, require_clients
from harness.telemetry import ask, counter, snapshots
from harness.waiting import eventually
from secret_cluster import (SERVERS, SecretCluster, backup_needs_the_secret,
                            key_is_rotated_under_load, servers_start)

NODE_KINDS = {4000: "acceptor", 4001: "replica", 4002: "proxy"}  # by UDP port
HEADERS = 14 + 20 + 8  # Ethernet, IPv4 and UDP
ENVELOPE, KEY_AT, NUMBER_AT, TYPE_AT = 56, 30, 32, 5  # See dataplane/auth/envelope.h.
CHALLENGE = 0xfc
MESSAGE_TYPES = range(1, 1 + int(re.search(
    r"kMessageTypeLast = (\d+)", (ROOT / "consensus/wire/message_type.h").read_text())[1]))
MARKER = "confidential" * 10


class Network(SecretCluster):
    def __init__(self, annulus, mode):
        self.encrypted, self.recorded, self.victim = mode == "encrypted", [], None
        text = (ROOT / "tests/cluster/network/secret_dpdk.toml").read_text()
        text = text.replace("10.0.0.", "10.77.0.")
        for k in (1, 2, 3):
            text = text.replace(f"10.1.0.{k}:", "0.0.0.0:")
        text = text.replace("0000:01:00.0", DEVICES["af_packet", 1500])
        text = text.replace('"/etc/annulus/cluster.key"',
                            f'"cluster.key"\nencrypt = {str(self.encrypted).lower()}')
        text = text.replace('password_file = "/etc/annulus/redis-password"',
                            "command_deadline_ms = 60000\nwait_while_unready = true")
        super().__init__(annulus, text, "trusted_network = true\n")
        self.clients = RedisClients(6379, self.on("server1"))

    def on(self, machine):
        return in_namespace(SERVERS.index(machine) + 1 if machine in SERVERS else 4)

    def connect(self):
        with namespace(1):
            return socket.create_connection(("127.0.0.1", 6379), timeout=100)

    def tap(self):
        """The bridge's port towards the victim."""
        with namespace("bridge"):
            tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        tap.bind((f"port{SERVERS.index(self.victim) + 1}", 0x0003))
        tap.setblocking(False)
        return tap

    def refuses(self, packets, *causes):
        """The receiver of each packet counts it under one of the causes. The acceptor receives the
        multicast for its server."""
        assert packets
        by_node = defaultdict(list)
        for packet in packets:
            port = struct.unpack(">H", packet[36:38])[0]
            kind = "acceptor" if packet[0] & 1 else NODE_KINDS[port]
            by_node[self.victim.replace("server", kind)].append(packet)
        with self.tap() as tap:
            for node, addressed in by_node.items():
                def refused():
                    snapshot = snapshots(self.annulus, self.directory, node)[node]
                    return sum(counter(snapshot, "auth", cause) for cause in causes)

                for first in range(0, len(addressed), 32):
                    burst = addressed[first:first + 32]
                    wanted = refused() + len(burst)
                    for packet in burst:
                        tap.send(packet)
                    eventually(f"{causes} of {node} reach {wanted}", lambda: refused() >= wanted)

    def state(self):
        members = ask(self.directory, "acceptor1", "/members")
        return members["epoch"], self.clients.cli("GET", "n"), self.clients.cli("DBSIZE")


def with_body(packet, body):
    """The packet with another UDP payload, and with lengths and checksums that fit."""
    ip = bytearray(packet[14:34])
    ip[2:4], ip[10:12] = struct.pack(">H", 28 + len(body)), b"\0\0"
    ip[10:12] = struct.pack(">H", -sum(struct.unpack(">10H", ip)) % 0xffff)
    return packet[:14] + ip + packet[34:38] + struct.pack(">HH", 8 + len(body), 0) + body


def altered(packet, at, mask):
    body = bytearray(packet[HEADERS:])
    body[at] ^= mask
    return with_body(packet, body)


def traffic_is_recorded(cluster):
    """Values can be read on the network unless they are encrypted."""
    # The coordinator sends the multicast, so none is on the way to its server.
    third = snapshots(cluster.annulus, cluster.directory, "acceptor3")["acceptor3"]
    coordinates = counter(third, "order", "coordinates", required=True)
    cluster.victim = "server2" if coordinates else "server3"
    with cluster.tap() as tap:
        for number in range(1, 11):
            expect(cluster.clients.cli("INCR", "n"), str(number))
            expect(cluster.clients.cli("SET", f"k{number}", MARKER), "OK")
            with suppress(BlockingIOError):
                while True:
                    packet, (_, _, direction, *_) = tap.recvfrom(2000)
                    if direction == socket.PACKET_OUTGOING and packet[HEADERS:][:4] == b"ANNU":
                        cluster.recorded.append(packet)
    expect(any(MARKER.encode() in packet for packet in cluster.recorded), not cluster.encrypted)
    # Packets of one destination and size are mostly of one message type.
    kinds = {(packet[30:38], len(packet)): packet for packet in cluster.recorded
             if packet[HEADERS + TYPE_AT] != CHALLENGE}
    cluster.recorded = list(kinds.values())
    assert {packet[0] & 1 for packet in cluster.recorded} == {0, 1}, "unicast and multicast"


def forgeries_are_refused(cluster):
    """Those of every message type are counted, and change nothing."""
    before, recorded = cluster.state(), cluster.recorded
    forged = []
    for kind in MESSAGE_TYPES:
        packet = recorded[kind % len(recorded)]
        frame = (packet[HEADERS:][:5] + bytes([kind, 0, 0]) + struct.pack("<QQ", 0, 7311))
        forged.append((packet, frame.ljust(200, b"\0")))
    cluster.refuses([with_body(packet, frame) for packet, frame in forged], "drop_no_secret")
    sealed = [with_body(packet, packet[HEADERS:][:ENVELOPE] + frame) for packet, frame in forged]
    cluster.refuses(sealed, "drop_bad_tag")
    cluster.refuses([altered(each, KEY_AT, 1) for each in sealed + recorded], "drop_unknown_key")
    cluster.refuses([altered(each, NUMBER_AT + 4, 1) for each in recorded], "drop_bad_tag")
    cluster.refuses([altered(each, random.randrange(ENVELOPE, len(each) - HEADERS), 1)
                     for each in recorded], "drop_bad_tag")
    cluster.refuses([each[:36] + struct.pack(">H", 4000) + with_body(each, each[HEADERS:])[38:]
                     for each in recorded if each[36:38] == struct.pack(">H", 4001)],
                    "drop_misdirected")
    cluster.refuses(recorded, "drop_replayed")
    expect(cluster.state(), before)
    cluster.is_healthy()


def replays_after_a_restart_are_refused(cluster):
    """The new process has no memory of the packets, and still accepts none of them."""
    cluster.kill(cluster.victim)
    cluster.start(cluster.victim)
    cluster.said(cluster.victim, "\nready\n", seconds=100)
    cluster.is_healthy()
    before = cluster.state()
    cluster.refuses(cluster.recorded, "drop_replayed", "drop_stale")
    expect(cluster.state(), before)


def main():
    require_clients()
    return perform(Network(*sys.argv[1:3]), servers_start, traffic_is_recorded,
                   forgeries_are_refused, replays_after_a_restart_are_refused,
                   backup_needs_the_secret, key_is_rotated_under_load)


if __name__ == "__main__":
    sys.exit(main())
