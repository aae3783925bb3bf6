#!/usr/bin/env python3
"""What `annulus` answers to words that it does not know, and where it cannot do what it is asked:
at once, and so that the answer can be followed.

usage: command_line.py ANNULUS
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.config import Config
from harness.dev import Dev
from harness.ports import free_port

NOBODY = 65_534


def run(annulus, *words, **options):
    done = subprocess.run([annulus, *words], text=True, capture_output=True, timeout=60,
                          check=False, **options)
    return done.returncode, done.stdout, done.stderr


def refused(annulus, words, *told, **options):
    code, _, errors = run(annulus, *words, **options)
    assert code > 0 and all(each in errors for each in told), (words, code, errors)


def near_names_are_told(annulus):
    refused(annulus, ["dve"], "no subcommand 'dve'", "did you mean 'dev'?")
    refused(annulus, ["config", "chekc", "x"], "did you mean 'check'?")
    refused(annulus, ["bench", "emulat"], "did you mean 'emulate'?")
    refused(annulus, ["quite-different"], "no subcommand 'quite-different'", "dev, ")
    refused(annulus, ["dev", "--prot", "7"], "not expected: --prot 7", "did you mean '--port'?")
    refused(annulus, ["dev", "one", "two", "three"], "not expected: one two three;")
    refused(annulus, ["sim", "--planted", "nothing"], "'nothing' is none of the defects")


def help_and_version_are_given(annulus):
    for words, told in (([], "Subcommands:"), (["dev"], "--log-mb"),
                        (["cluster", "add"], "10 for a node")):
        code, said, _ = run(annulus, "help", *words)
        assert code == 0 and told in said, (words, said)
    order = re.findall(r"^  (\w+) ", run(annulus, "--help")[1], re.M)
    assert (max(map(order.index, ["node", "top", "cluster", "doctor", "backup"]))
            < min(map(order.index, ["dev", "hub", "demo", "bench", "sim", "chaos"]))), order
    code, said, _ = run(annulus, "--version")
    assert code == 0, said
    assert re.fullmatch(r"annulus \d+\.\d+\.\d+, commit \S+, feature levels? \d+( to \d+)?, "
                        r"wire version \d+\n", said), said


def one_node_is_shown_by_itself(annulus, directory):
    config = f"{directory}/c.toml"
    tables = Config(Path(directory), ("acceptor1", "replica1", "proxy1"))
    for keys in tables.nodes.values():
        keys["name"] = f"node{keys['id']}"
    Path(config).write_text(tables.text())
    code, said, errors = run(annulus, "config", "show", config, "--name", "node2")
    assert code == 0 and "node2" in said and "node1" not in said, (said, errors)
    refused(annulus, ["config", "show", config, "--name", "x"], "has no node 'x'", "node1")


def results_are_writable_before_the_run(annulus, directory):
    nowhere = f"{directory}/missing/result"
    environment = {**os.environ, "TMPDIR": directory}
    refused(annulus, ["chaos", "--json", nowhere], "cannot be written", "with --json",
            env=environment)
    refused(annulus, ["bench", "upgrade", "--json", nowhere], "with --json")
    if shutil.which("gnuplot"):
        refused(annulus, ["bench", "recovery", "--plot", nowhere], "with --plot")
    refused(annulus, ["chaos", "--transport", "veth"], "--namespaces", env=environment)
    left = [name for name in os.listdir(directory) if name.startswith("annulus-chaos")]
    assert not left, left


def short_file_is_no_fault_of_the_disk(annulus, directory):
    with open(f"{directory}/short", "wb") as file:
        file.write(b"x" * 5_000)
    code, _, errors = run(annulus, "inspect", "log", f"{directory}/short")
    assert code == 1 and "too short" in errors and "kernel" not in errors, errors


def limited_address_space_is_told(annulus):
    done = subprocess.run(["bash", "-c", 'ulimit -v 2000000; exec "$0" dev --port "$1"', annulus,
                           str(free_port())], text=True, capture_output=True, timeout=60,
                          check=False)
    assert done.returncode == 1, done
    assert "limited to 1953 MiB" in done.stderr and "ulimit -v unlimited" in done.stderr, done


def runtime_directory_of_another_user_is_left_alone(annulus, directory):
    """As after `su`: XDG_RUNTIME_DIR is still that of the user before."""
    foreign = "/"
    if os.geteuid() == 0:
        foreign = f"{directory}/foreign"
        os.mkdir(foreign)
        os.chown(foreign, NOBODY, NOBODY)
    with Dev(annulus, env={**os.environ, "XDG_RUNTIME_DIR": foreign}) as dev:
        said = dev.wait_until_ready().output()
    assert re.search(rf"^telemetry /tmp/annulus-{os.geteuid()}/", said, re.M), said


def main():
    annulus = sys.argv[1]
    directory = tempfile.mkdtemp(prefix="annulus-")
    try:
        near_names_are_told(annulus)
        help_and_version_are_given(annulus)
        one_node_is_shown_by_itself(annulus, directory)
        results_are_writable_before_the_run(annulus, directory)
        short_file_is_no_fault_of_the_disk(annulus, directory)
        limited_address_space_is_told(annulus)
        runtime_directory_of_another_user_is_left_alone(annulus, directory)
        return 0
    finally:
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
