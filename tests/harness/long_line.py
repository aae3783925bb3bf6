#!/usr/bin/env python3
"""A long line between two routers: it passes packets between their tun devices `wan` after a delay.
It needs no netem in the kernel. Killing it loses the packets that are on their way.

usage: long_line.py NODE NODE ROUND_TRIP_MS     (under netns.sh)
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque
from contextlib import suppress

from harness.namespaces import namespace

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454ca, 0x0001, 0x1000


def attach(node):
    with namespace(node):
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN | IFF_NO_PI))
    return device


def forward(one, other, delay):
    under_way = deque()
    while True:
        wait = max(under_way[0][0] - time.monotonic(), 0) if under_way else None
        for device in select.select([one, other], [], [], wait)[0]:
            due, to = time.monotonic() + delay, other if device == one else one
            with suppress(BlockingIOError):
                for _ in range(256):
                    under_way.append((due, to, os.read(device, 2048)))
        now = time.monotonic()
        while under_way and under_way[0][0] <= now:
            os.write(*under_way.popleft()[1:])


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    ends = attach(sys.argv[1]), attach(sys.argv[2])
    print("ready", flush=True)
    forward(*ends, float(sys.argv[3]) / 2000)
