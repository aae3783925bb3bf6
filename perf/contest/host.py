"""What the machine does during a measurement: stolen time, stalls, and writes to its disk."""

import os
import re
import threading
import time
from contextlib import suppress
from pathlib import Path

SLEEP_S = 0.004
STALL_S = 0.002


def machine() -> str:
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
    return f"{len(os.sched_getaffinity(0))} cores ({models[0] if models else os.uname().machine})"


def cpu_ticks() -> list[int]:
    """The last of them is the time that the hypervisor gave to others."""
    return [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]


def disk_bytes_written(directory: Path) -> int | None:
    """Returns the count of its block device, which includes the file system's journal."""
    device = directory.stat().st_dev
    with suppress(OSError):
        stat = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        return 512 * int(stat.read_text().split()[6])
    return None


class HostWatch:
    """A thread sleeps again and again. If it has real-time priority, only the host or the kernel
    can make it late. Otherwise the contenders can too."""

    def __init__(self) -> None:
        self.stalls_s: list[float] = []
        self.is_real_time = False
        self.ends = False
        self.began, self.ticks = time.monotonic(), cpu_ticks()
        self.thread = threading.Thread(target=self.watch, daemon=True)
        self.thread.start()

    def watch(self) -> None:
        with suppress(PermissionError):
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
            self.is_real_time = True
        woke = time.monotonic()
        while not self.ends:
            time.sleep(SLEEP_S)
            slept, woke = woke, time.monotonic()
            if woke - slept > SLEEP_S + STALL_S:
                self.stalls_s.append(woke - slept - SLEEP_S)

    def finish(self) -> dict[str, float]:
        self.ends = True
        self.thread.join()
        ticks = [after - before for after, before in zip(cpu_ticks(), self.ticks)]
        return {"stolen_percent": 100 * ticks[-1] / max(sum(ticks), 1),
                "stalled_percent": 100 * sum(self.stalls_s) / (time.monotonic() - self.began),
                "longest_stall_ms": 1e3 * max(self.stalls_s, default=0),
                "watch_is_real_time": self.is_real_time}
