"""The network namespaces that netns.sh made: what runs in them, and the devices there."""

import ctypes
import os
import socket
from contextlib import contextmanager

from harness.process import run

CLIENT_NETWORK = "10.78.0."
# Device of node K's e0 by driver and MTU.
DEVICES = {
    ("af_packet", 1500): "net_af_packet0,iface=e0,blocksz=65536,framesz=2048,framecnt=512",
    ("af_packet", 9000): "net_af_packet0,iface=e0,blocksz=65536,framesz=16384,framecnt=256",
    ("af_xdp", 1500): "net_af_xdp0,iface=e0",
}


def kernel_has_xdp():
    af_xdp = 44
    try:
        socket.socket(af_xdp, socket.SOCK_RAW).close()
    except OSError:
        return False
    return True


def in_namespace(k):
    """Starts a program on node k."""
    return ["ip", "netns", "exec", f"{os.environ['ANNULUS_NETNS']}-{k}"]


@contextmanager
def namespace(name):
    """Sockets that are made within it belong to that namespace of the test's network."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as own, \
            open(f"/run/netns/{os.environ['ANNULUS_NETNS']}-{name}") as other:
        assert libc.setns(other.fileno(), 0) == 0
        try:
            yield
        finally:
            assert libc.setns(own.fileno(), 0) == 0


def ip(where, *words):
    run("ip", "-n", f"{os.environ['ANNULUS_NETNS']}-{where}", *words)


def add_client_network():
    """Joins four nodes by a second bridge, at which node K's e1 has the port clientsK."""
    bridge = f"{os.environ['ANNULUS_NETNS']}-bridge"
    ip("bridge", "link", "add", "bridge1", "up", "type", "bridge")
    for k in range(1, 5):
        ip(k, "link", "add", "e1", "up", "type", "veth", "peer", "name", f"clients{k}", "netns",
           bridge)
        ip("bridge", "link", "set", f"clients{k}", "master", "bridge1", "up")
        ip(k, "address", "add", f"{CLIENT_NETWORK}{k}/24", "dev", "e1")
