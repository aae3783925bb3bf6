#!/usr/bin/env python3
"""Two bonds of two TAP ports each, whose members are joined in pairs. Frames must pass in each mode
that the manual names. A TAP port does not tell its bond that its link is down, so
bonded_port_test.cc tests that case.

usage: netns.sh --kernel 3 2 1500 bonds.py DPDK_PEER
"""

import ctypes
import os
import select
import socket
import sys
import threading
from contextlib import suppress

from harness.named_hosts import CLONE_NEWNET
from harness.namespaces import in_namespace
from harness.process import kill
from peers import Peer, eventually

ETH_P_ALL = 3
MEMBERS = ("dtap0", "dtap1")
FRAMES = 20


def packet_socket(k, interface):
    with open(f"/run/netns/{os.environ['ANNULUS_NETNS']}-{k}") as namespace:
        assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
    opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))

    def is_bound():
        with suppress(OSError):  # The port's driver makes the interface.
            opened.bind((interface, 0))
            return True
    eventually(f"node {k} has {interface}", is_bound)
    return opened


class Cables(threading.Thread):
    """A bridge would not do: it keeps LACP frames, and those for the address of a TAP port."""

    def __init__(self):
        super().__init__(daemon=True)
        self.is_cut = False
        self.other_end = {}
        for member in MEMBERS:
            one, two = packet_socket(1, member), packet_socket(2, member)
            self.other_end |= {one: two, two: one}
        self.start()

    def run(self):
        while not self.is_cut:
            for end in select.select(list(self.other_end), [], [], 0.1)[0]:
                with suppress(OSError):  # The port has not started yet.
                    frame, source = end.recvfrom(2048, socket.MSG_DONTWAIT)
                    if source[2] != socket.PACKET_OUTGOING:
                        self.other_end[end].send(frame)


def exchange(a, b):
    for sender, receiver in (a, b), (b, a):
        sender.meet(receiver)
        wanted = receiver.from_peer(sender)["received"] + FRAMES
        sender.send(receiver.address, FRAMES, 1400)
        eventually("full frames arrive", lambda: receiver.from_peer(sender)["received"] >= wanted)
        assert receiver.from_peer(sender)["corrupt"] == 0


def passes_frames(program, mode):
    device = f"net_bonding0,mode={mode},member=net_tap0,slave=net_tap1"
    peers = [Peer(program, device, f"10.77.0.{k}:4000", prefix=in_namespace(k)) for k in (1, 2)]
    cables = Cables()
    try:
        for peer in peers:
            peer.await_ready()
        exchange(*peers)
        print(f"mode {mode}: ok", flush=True)
    finally:
        cables.is_cut = True
        kill(*peers)


if __name__ == "__main__":
    if not os.path.exists("/dev/net/tun"):
        print("this kernel has no TAP devices")
        sys.exit(77)
    for each in 1, 2, 4:
        passes_frames(sys.argv[1], each)
