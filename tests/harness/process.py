"""Starts programs, waits for their output, and ends them. Whatever still runs when the test ends
is killed."""

import atexit
import os
import select
import signal
import subprocess
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

READY_SECONDS = 120  # A start may replay a long log on a busy machine.
STARTED = []


def wait_for_output(name, read, wanted, condition, seconds, has_ended=lambda: False):
    """Returns the text from `read` once `condition` holds for it."""
    deadline = time.monotonic() + seconds
    while True:
        # Both are taken before the text is read, so that the last lines are not missed.
        is_late, is_over = time.monotonic() > deadline, has_ended()
        text = read()
        if condition(text):
            return text
        assert not is_over, f"{name} ended without printing {wanted}:\n{text}"
        assert not is_late, f"{name} did not print {wanted} within {seconds} s:\n{text}"
        time.sleep(0.02)


def has_ready_line(text):
    return "\nready\n" in f"\n{text}"


class Process(subprocess.Popen):
    """A program whose stdout and stderr go to the file `log`, or to a file without a name. An
    existing log is renamed first. `options` are those of Popen, and may redirect either stream."""

    def __init__(self, command, log=None, **options):
        if log and log.exists():
            log.replace(log.with_suffix(".earlier.log"))
        self.log = log
        self.output_file = open(log, "a+b") if log else tempfile.TemporaryFile("a+b")
        super().__init__([str(word) for word in command],
                         **{"stdout": self.output_file, "stderr": self.output_file, **options})
        STARTED.append(self)

    def __exit__(self, failure, *_):
        if failure:
            self.show_output()
        self.stop()

    def output(self):
        """Returns all that the process has printed so far."""
        descriptor = self.output_file.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def show_output(self):
        print(f"--- {' '.join(self.args)}\n{self.output()[-5_000:]}", flush=True)

    def has_ended(self):
        return self.poll() is not None

    def is_ready(self):
        return has_ready_line(self.output())

    def wait_for(self, wanted, condition, seconds=READY_SECONDS):
        """Returns the output once `condition` holds for it. Fails if the process ends before."""
        return wait_for_output(self.args, self.output, wanted, condition, seconds, self.has_ended)

    def said(self, *texts, seconds=READY_SECONDS):
        return self.wait_for(texts, lambda output: all(text in output for text in texts), seconds)

    def wait_until_ready(self, seconds=READY_SECONDS):
        self.wait_for("'ready'", has_ready_line, seconds)
        return self

    def stop(self, seconds=60):
        """Sends SIGTERM, and returns the exit status."""
        stop(self, seconds=seconds)
        return self.returncode

    def interrupt(self, seconds=60):
        """Does what Ctrl-C does, and returns the exit status."""
        stop(self, seconds=seconds, by=signal.SIGINT)
        return self.returncode


def stop(*processes, seconds=60, by=signal.SIGTERM):
    """Signals all at once and waits for them. If one does not end, it is killed and this fails."""
    for process in processes:
        process.send_signal(by)
    hanging = []
    for process in processes:
        try:
            process.wait(seconds)
        except subprocess.TimeoutExpired:
            process.kill()
            hanging.append(process.args)
    assert not hanging, f"still running {seconds} s after {by.name}: {hanging}"


def kill(*processes):
    """Sends SIGKILL to all at once and waits for them, because until they have ended they hold
    their ports and may write to their files. A process that another one started is given by pid."""
    own = [each for each in processes if isinstance(each, Process)]
    handles = {pid: os.pidfd_open(pid) for pid in processes if pid not in own}
    for handle in handles.values():
        signal.pidfd_send_signal(handle, signal.SIGKILL)
    stop(*own, by=signal.SIGKILL)
    for pid, handle in handles.items():
        assert select.select([handle], [], [], 60)[0], f"process {pid} does not end"
        os.close(handle)


def run(*command, code=0, timeout=120, **options):
    """Runs a command to its end, and returns its stdout followed by its stderr. It must exit with
    `code`, unless that is None."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True,
                          timeout=timeout, check=False, **options)
    assert code in (None, done.returncode), done
    return done.stdout + done.stderr


def cpu_seconds(pids):
    """Returns the processor time that these processes have used."""
    fields = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")


def show_logs(directory):
    for log in sorted(directory.glob("*.log")):
        print(f"--- {log.name}")
        print("\n".join(log.read_text(errors="replace").splitlines()[-15:]))


@contextmanager
def workspace():
    """Yields a new directory. The block ends the processes that were started in it and removes the
    directory. After a failure it first shows the logs."""
    first = len(STARTED)
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        try:
            yield Path(directory)
        except Exception:
            show_logs(Path(directory))
            for process in [each for each in STARTED[first:] if not each.log][-3:]:
                process.show_output()
            raise
        finally:
            stop(*STARTED[first:])


atexit.register(lambda: kill(*STARTED))
