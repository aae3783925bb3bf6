"""Mounts a FUSE file system over one file, whose reads, writes and syncs a test can disturb."""

import ctypes
import errno
import os
import random
import struct
import sys
import threading
import time
from contextlib import suppress

from harness.servers import SKIPPED

LIBC = ctypes.CDLL(None, use_errno=True)
# These are from <linux/fuse.h>, <sched.h> and <sys/mount.h>.
GETATTR, OPEN, READ, WRITE, FSYNC, INIT = 3, 14, 15, 16, 20, 26
HEADER_BYTES, WRITE_IN_BYTES = 40, 40
CLONE_NEWNS, MS_REC_PRIVATE, MNT_DETACH = 0x20000, 0x44000, 2
WRITE_BYTES_MAX = 128 << 10


def skip(reason):
    print(reason)
    sys.exit(SKIPPED)


def use_private_mounts():
    """Makes all later mounts end with the test, or skips it."""
    if LIBC.unshare(CLONE_NEWNS) or LIBC.mount(None, b"/", None, MS_REC_PRIVATE, None):
        skip("mounting a file system needs root")


class FaultyFile:
    """While `is_flaky`, some calls fail with EAGAIN or EINTR, which `faults` records. Each
    sync takes `sync_seconds`. Only other processes may use the file."""

    def __init__(self, path):
        self.path, self.is_flaky, self.sync_seconds = bytes(path), False, 0
        self.faults, self.random, self.write_continues = set(), random.Random(1), False
        if not os.access("/dev/fuse", os.W_OK):
            skip("this machine has no FUSE")
        self.file, self.device = os.open(path, os.O_RDWR), os.open("/dev/fuse", os.O_RDWR)
        options = f"fd={self.device},rootmode=100000,user_id=0,group_id=0".encode()
        assert LIBC.mount(b"faulty", self.path, b"fuse", 0, options) == 0, ctypes.get_errno()
        threading.Thread(target=self.serve, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        LIBC.umount2(self.path, MNT_DETACH)

    def serve(self):
        with suppress(OSError):  # Reading fails once the file is unmounted.
            while request := os.read(self.device, 2 * WRITE_BYTES_MAX):
                _, operation, number = struct.unpack_from("<IIQ", request)
                try:
                    error, body = 0, self.answer(operation, request[HEADER_BYTES:])
                except OSError as failure:
                    error, body = -failure.errno, b""
                with suppress(OSError):  # Some requests take no reply.
                    os.write(self.device, struct.pack("<IiQ", 16 + len(body), error, number) + body)

    def answer(self, operation, body):
        if operation == INIT:
            return struct.pack("<4I2HI40x", 7, 26, 0, 0, 16, 12, WRITE_BYTES_MAX)
        if operation == GETATTR:
            return struct.pack("<Q8x2Q44x2I20x", 3600, 1, os.fstat(self.file).st_size, 0o100644, 1)
        if operation == OPEN:
            return bytes(16)
        if operation not in (READ, WRITE, FSYNC):
            raise OSError(errno.ENOSYS, "")
        # The kernel can store wrong bytes when it continues a partial write to FUSE. So no write is
        # short, and only the first request of a long one fails.
        may_fail = self.is_flaky and not (operation == WRITE and self.write_continues)
        if may_fail and self.random.random() < 0.4:
            error = self.random.choice((errno.EAGAIN, errno.EINTR))
            self.faults.add((operation, error))
            raise OSError(error, "")
        if operation == FSYNC:
            time.sleep(self.sync_seconds)
            return b""
        _, offset, size = struct.unpack_from("<QQI", body)
        if operation == READ:
            return os.pread(self.file, size, offset)
        self.write_continues = size == WRITE_BYTES_MAX
        return struct.pack("<I4x", os.pwrite(self.file, body[WRITE_IN_BYTES:], offset))
