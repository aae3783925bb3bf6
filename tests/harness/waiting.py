"""Waiting for what other processes do, which may get a core or a disk seconds late."""

import os
import select
import signal
import time


def eventually(what, condition, seconds=60):
    """Polls until the condition holds and returns its value; fails the test otherwise."""
    deadline = time.monotonic() + seconds
    while True:
        late = time.monotonic() > deadline  # before the look: this process may stand still, too
        value = condition()
        if value:
            return value
        assert not late, f"not within {seconds} s: {what}"
        time.sleep(0.05)


def kill_and_wait(*pids):
    """Kills them at once, whoever's children they are. Until they have ended they hold their ports
    and may write to their files."""
    handles = [os.pidfd_open(pid) for pid in pids]
    for handle in handles:
        signal.pidfd_send_signal(handle, signal.SIGKILL)
    for pid, handle in zip(pids, handles):
        assert select.select([handle], [], [], 60)[0], f"process {pid} does not end"
        os.close(handle)
