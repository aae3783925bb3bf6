"""Mounts a FUSE file system over one file, whose reads, writes and syncs a test can disturb."""

import ctypes
import os
import subprocess
import sys

from harness.servers import SKIPPED

LIBC = ctypes.CDLL(None, use_errno=True)
# These are from <sched.h> and <sys/mount.h>.
CLONE_NEWNS, MS_REC_PRIVATE = 0x20000, 0x44000


def skip(reason):
    print(reason)
    sys.exit(SKIPPED)


def use_private_mounts():
    """Makes all later mounts end with the test, or skips it."""
    if LIBC.unshare(CLONE_NEWNS) or LIBC.mount(None, b"/", None, MS_REC_PRIVATE, None):
        skip("mounting a file system needs root")


class FaultyFile:
    """`server` is the program tests/chaos/faulty-file of the build. It has a session of its own, so
    it outlives a test that is killed, and then unmounts the file."""

    def __init__(self, server, path):
        if not os.access("/dev/fuse", os.W_OK):
            skip("this machine has no FUSE")
        self.server = subprocess.Popen([server, path], stdin=subprocess.PIPE,
                                       stdout=subprocess.PIPE, text=True, start_new_session=True)
        assert self.server.stdout.readline(), f"{path} was not mounted"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.communicate(timeout=60)

    def ask(self, line):
        print(line, file=self.server.stdin, flush=True)
        return int(self.server.stdout.readline())

    def delay_syncs(self, seconds):
        """It also applies to the syncs that are waiting."""
        self.ask(f"delay {round(seconds * 1e9)}")

    def make_flaky(self):
        """Makes some reads, writes and syncs fail with EAGAIN or EINTR."""
        self.ask("flaky")

    def transient_error_kinds(self):
        """Returns how many of those six combinations have occurred."""
        return self.ask("report")
