"""Installs a build into a directory of the test, and builds and runs programs against it."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness.ports import free_port
from harness.process import Process, has_ready_line


class Installed:
    def __init__(self, build, source, place):
        self.place = place
        subprocess.run(["meson", "install", "-C", build, "--no-rebuild", "--quiet", "--destdir",
                        place], check=True)
        descriptions = list(Path(place).rglob("annulus.pc"))
        assert len(descriptions) == 1, f"one annulus.pc is installed, found {descriptions}"
        self.libdir = descriptions[0].parent.parent
        # As if it had been configured for this place.
        text = descriptions[0].read_text()
        descriptions[0].write_text(re.sub("^prefix=", f"prefix={place}", text, flags=re.M))
        self.environment = {**os.environ, "PKG_CONFIG_PATH": str(descriptions[0].parent)}
        self.start_with_examples(Path(source))

    def start_with_examples(self, source: Path) -> None:
        """Later commands run in a new directory that holds only the examples of `source`."""
        self.home = tempfile.mkdtemp(dir=self.place)
        shutil.copytree(source / "tools/example", self.home, dirs_exist_ok=True)

    def run(self, command):
        subprocess.run(["bash", "-ec", command], check=True, timeout=120, cwd=self.home,
                       env=self.environment)

    def start(self, command):
        """What runs until it is told to end, once it is ready, or waits for other nodes."""
        process = Process(["bash", "-ec", f"exec {command}"], cwd=self.home, env=self.environment,
                          stderr=None)
        process.wait_for("'ready' or what it waits for",
                         lambda output: has_ready_line(output) or ": waits for " in output)
        return process


def follow(pages, installed):
    """Types every command of the pages, with the test's own directory and Redis port."""
    cluster = None
    text = "".join(page.read_text() for page in pages).replace("6379", str(free_port()))
    text = re.sub(r"^```.*?^```$", "", text, flags=re.M | re.S)
    commands = re.findall(r"^ {4}(\S.*)$", text, re.M)
    assert len(commands) > 5, commands
    running = []
    try:
        for command in commands:
            command = command.replace("/tmp/", f"{installed.home}/data-")
            if " dev " in command:
                stop(running)
                cluster = command.split("--dir ")[1].split()[0]
                running.append(installed.start(command))
            elif " node " in command:
                if "--bootstrap" in command:
                    stop(running)  # its configuration is that of `dev`
                    shutil.copy(f"{cluster}/cluster.toml", installed.home)
                    shutil.rmtree(cluster)  # its machine is a new one
                    Path(cluster).mkdir()
                running.append(installed.start(command))
            else:
                installed.run(command)
    finally:
        stop(running)


def stop(running):
    while running:
        running.pop().stop(30)
