#!/usr/bin/env python3
"""Runs a command, and all that it starts, with io_uring refused as by Docker's seccomp profile.

usage: without_io_uring.py COMMAND...
"""

import ctypes
import errno
import os
import signal
import struct
import sys

# These calls have the same numbers on every architecture, and io_uring_enter lies between them.
IO_URING_SETUP, IO_URING_REGISTER = 425, 427
LOAD_WORD, JUMP_IF_AT_LEAST, JUMP_IF_ABOVE, RETURN = 0x20, 0x35, 0x25, 0x06
SECCOMP_RET_ERRNO, SECCOMP_RET_ALLOW = 0x0005_0000, 0x7FFF_0000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2


def refuse_io_uring():
    # An instruction has a code, the instructions to skip if true and if false, and an operand.
    instructions = [(LOAD_WORD, 0, 0, 0),
                    (JUMP_IF_AT_LEAST, 0, 2, IO_URING_SETUP),
                    (JUMP_IF_ABOVE, 1, 0, IO_URING_REGISTER),
                    (RETURN, 0, 0, SECCOMP_RET_ERRNO | errno.EPERM),
                    (RETURN, 0, 0, SECCOMP_RET_ALLOW)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *i) for i in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    assert libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
    assert libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0) == 0
    assert libc.syscall(IO_URING_SETUP, 0, None) == -1 and ctypes.get_errno() == errno.EPERM


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    refuse_io_uring()
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvp(sys.argv[1], sys.argv[1:])
