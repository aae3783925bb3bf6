"""A client that writes numbered keys until its cluster is killed, and the check of what a promoted
standby has of them."""

import re
import threading
import time
from contextlib import suppress
from datetime import datetime

from harness.servers import encode

PIPELINE = 10


class NumberedWrites:
    def __init__(self, connection, prefix="write", pause=0.002):
        self.connection, self.prefix, self.pause = connection, prefix, pause
        self.is_stopped = False
        self.acknowledged_at = []
        self.sent = 0
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        with suppress(OSError):
            while not self.is_stopped:
                first, self.sent = self.sent, self.sent + PIPELINE
                self.connection.send(b"".join(encode("SET", f"{self.prefix}{number}", number)
                                              for number in range(first, self.sent)))
                for _ in range(PIPELINE):
                    if self.connection.reply() != b"+OK\r\n":
                        return
                    self.acknowledged_at.append(time.time())
                time.sleep(self.pause)

    def stop(self):
        """Returns the number of writes, none of which may have failed."""
        self.is_stopped = True
        self.thread.join()
        assert len(self.acknowledged_at) == self.sent > 0, "a write has failed"
        return self.sent

    def expect_prefix(self, promoted, killed_at, report):
        """`report` is the output of the promotion, whose statement of the loss must hold."""
        self.thread.join()
        assert killed_at - self.acknowledged_at[-1] < 0.5, "the load has ended before the kill"
        present = []
        for first in range(0, self.sent, PIPELINE):
            promoted.send(b"".join(encode("EXISTS", f"{self.prefix}{first + i}")
                                   for i in range(PIPELINE)))
            replies = [promoted.reply() for _ in range(PIPELINE)]
            assert set(replies) <= {b":0\r\n", b":1\r\n"}, replies
            present += [reply == b":1\r\n" for reply in replies]
        kept = sum(present)
        assert all(present[:kept]), f"write {present.index(False)} is missing before later ones"
        lost = self.acknowledged_at[kept:]
        lacks = killed_at - lost[0] if lost else 0
        vouched = datetime.fromisoformat(re.search(r"acknowledged after (\S+),", report)[1])
        print(f"kept {kept} writes, and lost {len(lost)} of the last {lacks:.3f} s; the promotion "
              f"vouches for all but the last {killed_at - vouched.timestamp():.3f} s")
        assert kept > 0 and lacks < 1
        assert killed_at - 2 < vouched.timestamp() < (lost[0] if lost else killed_at)
