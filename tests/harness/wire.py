"""The start of a frame, which is the same in every wire version."""

import struct

MAGIC = 0x554e4e41
GREETING = 24
GREETING_ANSWER = 25


def frame_of_version(version, kind=1):
    return struct.pack("<IBB", MAGIC, version, kind).ljust(200, b"\0")
