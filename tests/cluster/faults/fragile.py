#!/usr/bin/env python3
"""A command on which a service ends its process takes every replica with it, and every start of
one, until all nodes are told to pass it over. Nothing that was acknowledged is lost.

usage: fragile.py FRAGILE
"""

import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness.telemetry import show_logs, states_agree
from harness.waiting import eventually

REPLICAS = ("replica1", "replica2")


def launch(fragile, directory):
    return subprocess.Popen([fragile, "dev", "--dir", directory, "--durability", "disk",
                             "--log-mb", "32", "--per-node"], stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True)


def start(fragile, directory):
    dev = launch(fragile, directory)
    said = []
    for line in dev.stdout:
        said.append(line)
        if line == "ready\n":
            return dev
    dev.wait()
    raise AssertionError("".join(said))


def stop(dev):
    dev.send_signal(signal.SIGINT)
    dev.communicate(timeout=30)


def send(fragile, directory, command):
    return subprocess.Popen([fragile, "send", f"{directory}/cluster.toml", str(command)],
                            stdout=subprocess.PIPE, text=True)


def killer_named(directory):
    """What both replicas say before they end."""
    for _ in range(600):
        told = [re.findall(r'skip = (\["[^"]+"\])', Path(directory, f"{name}.log").read_text())
                for name in REPLICAS]
        if all(told):
            assert told[0][-1] == told[1][-1], told
            return told[0][-1]
        time.sleep(0.1)
    raise AssertionError("the replicas do not say which command ends them")


def main():
    fragile = sys.argv[1]
    directory = tempfile.mkdtemp(prefix="annulus-fragile-")
    dev = None
    try:
        dev = start(fragile, directory)
        for count in (1, 2):
            assert send(fragile, directory, 0).communicate(timeout=30)[0] == f"ok {count}\n"
        killer = send(fragile, directory, 2)
        name = killer_named(directory)
        killer.kill()
        killer.communicate()
        stop(dev)

        for replica in REPLICAS:
            Path(directory, f"{replica}.log").write_text("")
        # `dev` gives up if both replicas end before it is ready.
        dev = launch(fragile, directory)
        assert killer_named(directory) == name, "it ends them at every start"
        stop(dev)

        config = Path(directory, "cluster.toml")
        config.write_text(config.read_text().replace('name = "fragile"\n',
                                                     f'name = "fragile"\nskip = {name}\n'))
        dev = start(fragile, directory)
        assert send(fragile, directory, 0).communicate(timeout=30)[0] == "ok 3\n"
        eventually("both replicas have one state",
                   lambda: states_agree(fragile, directory, REPLICAS))
        stop(dev)
        return 0
    except BaseException:
        show_logs(Path(directory))
        raise
    finally:
        if dev is not None and dev.poll() is None:
            dev.terminate()
            dev.wait(timeout=30)
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
