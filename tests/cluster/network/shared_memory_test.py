#!/usr/bin/env python3
"""Ports whose peer reads and writes our memory itself: virtio over vhost-user, and memif with
zero-copy. Frames of every size cross both ways, up to the full MTU, unprivileged.

Usage: shared_memory_test.py ANNULUS DPDK_PEER
"""

import itertools
import os
import signal
import sys

from harness.process import kill, workspace
from peers import Hub, Peer, eventually, settled, unprivileged

ANNULUS, PEER = sys.argv[1:3]
GROUP = "239.77.0.1:4100"
OPTIONS = unprivileged(PEER)


def exchange(a, b, mtu):
    a.meet(b)
    b.meet(a)
    for sender, receiver in ((a, b), (b, a)):
        for to, size in ((receiver.address, 0), (receiver.address, 300), (GROUP, 1000),
                         (receiver.address, mtu - 28 - 24)):
            before = receiver.from_peer(sender)["received"]
            sender.send(to, 50, size)
            eventually(f"50 frames of {size} bytes from {sender.address} to {to} arrive", lambda:
                       receiver.from_peer(sender)["received"] == before + 50)
        assert receiver.from_peer(sender)["corrupt"] == 0


def outlast_a_standstill(a, b, between):
    """Frames that nobody takes fill the ring: they come back once somebody does."""
    between.send_signal(signal.SIGSTOP)
    a.send(b.address, 3000, 1000)
    between.send_signal(signal.SIGCONT)
    settled(b, a)
    a.meet(b)


def virtio(directory, _, peer):
    """vhost serves the socket that virtio_user connects to."""
    socket = f"{directory}/vhost.sock"
    server = peer(1, f"net_vhost0,iface={socket}")
    eventually("vhost serves", lambda: os.path.exists(socket))
    client = peer(2, f"net_virtio_user0,path={socket}")
    return client.await_ready(), server.await_ready(), server


def memif(directory, mtu, peer):
    hub = Hub(ANNULUS, directory, 2, "--mtu", str(mtu), **OPTIONS)
    hub.await_ready()
    a, b = (peer(k, f"net_memif0,role=client,socket={directory}/{k}.sock,zero-copy=yes")
            for k in (1, 2))
    return a.await_ready(), b.await_ready(), hub


def run(join, mtu, directory):
    def peer(k, device):
        return Peer(PEER, device, f"10.77.0.{k}:4000", mtu, GROUP, **OPTIONS)
    a, b, between = join(directory, mtu, peer)
    exchange(a, b, mtu)
    outlast_a_standstill(a, b, between)
    kill(a, b, between)
    print(f"{join.__name__} mtu {mtu}: ok", flush=True)


def main():
    for join, mtu in itertools.product((virtio, memif), (1500, 9000)):
        with workspace() as directory:
            os.chmod(directory, 0o777)
            run(join, mtu, directory)


if __name__ == "__main__":
    main()
