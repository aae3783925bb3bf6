"""Waiting for what other processes do, which may get a core or a disk seconds late."""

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
