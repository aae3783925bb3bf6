#!/usr/bin/env python3
"""What the documentation has of configuration files is the program's: every key and its default,
and the examples, of which the one for a single machine serves Redis clients there, on free ports.

usage: configuration.py ANNULUS
"""

import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from harness import ROOT
from harness.nodes import Nodes, perform
from harness.page import Page
from harness.ports import free_port
from harness.redis_clients import RedisClients, expect, require_clients

DOCS = ROOT / "docs"
TABLES = ["[cluster]", "[limits]", "[[services]]", "[[acceptors]]", "[[replicas]]", "[[proxies]]",
          "[[servers]]", "[server_defaults]", "[process]"]
SMALL = """
[cluster]
id = 1
transport = "dpdk"
durability = "disk"
group = "239.10.0.1:4100"
[limits]
[[services]]
name = "kv"
[[acceptors]]
id = 1
address = "127.0.0.1:4001"
directory = "a"
device = "net_tap0"
[[replicas]]
id = 2
address = "127.0.0.1:4002"
directory = "b"
device = "net_tap1"
[[proxies]]
id = 3
address = "127.0.0.1:4003"
device = "net_tap2"
listen = "127.0.0.1:5000"
[[replicas]]
id = 4
address = "127.0.0.2:4002"
directory = "c"
[[servers]]
nodes = ["replica2"]
device = "net_tap3"
[server_defaults]
[[servers]]
name = "short"
host = "127.0.0.3"
device = "net_tap4"
[process]
"""


def config(annulus, verb, file, code=0):
    told = subprocess.run([annulus, "config", verb, file], text=True, capture_output=True,
                          timeout=60)
    assert told.returncode == code, f"{file}: {told}"
    return told.stdout if code == 0 else told.stderr


def documented():
    """Of each table the keys, and their defaults as they are written."""
    found = {table: {} for table in TABLES}
    page = (DOCS / "operating/configuration.md").read_text()
    for heading, text in re.findall(r"^## (.*`\[.*)\n((?:(?!## ).*\n)*)", page, re.M):
        for line in re.findall(r"^\| `\w+` \|.*$", text, re.M):
            key, *cells = [cell.strip() for cell in line.strip("|").split(" |")]
            tables = re.findall(r"`(\[+\w+\]+)`", heading)
            of = cells.pop(0) if len(tables) > 1 else "all"
            for table in tables:
                if of == "all" or table.strip("[]") in of:
                    found[table][key.strip("`")] = cells[0]
    of_nodes = {key for table in ("[[acceptors]]", "[[replicas]]", "[[proxies]]")
                for key in found[table]}
    for key in of_nodes - {"id", "name", "joins", "standby", "standby_partition", "address",
                           "listen", "sentinel_listen"}:
        for table in ("[[servers]]", "[server_defaults]"):
            found[table].setdefault(key, "")
    return found


def keys_are_the_programs(annulus, directory):
    """It names those that it knows when it is given another."""
    file = directory / "keys.toml"
    text = SMALL
    for table in TABLES:
        text = text.replace(f"{table}\n", f"{table}\nquite_another_word = 1\n")
    file.write_text(text)
    told = config(annulus, "check", file, code=1)
    known = {table: set(keys.split(", ")) for table, keys in
             re.findall(r"unknown key 'quite_another_word' in (\S+); known keys: (.*)", told)}
    written = documented()
    assert known.keys() == set(TABLES), told
    for table in TABLES:
        assert known[table] == written[table].keys(), \
            f"{table}: docs/operating/configuration.md and the program differ in " \
            f"{known[table] ^ written[table].keys()}"

    file.write_text(SMALL)
    shown = tomllib.loads(config(annulus, "show", file))
    compared = 0
    for table in TABLES:
        values = shown.get(table.strip("[]"), {})
        values = values[0] if isinstance(values, list) else values
        for key, default in written[table].items():
            literal = re.fullmatch(r'`?(\d+|true|false|\[\]|"\w+")`?', default)
            if literal and key in values and f"\n{key} = " not in SMALL:
                compared += 1
                assert tomllib.loads(f"x = {literal[1]}")["x"] == values[key], (table, key, default)
    assert compared > 15, compared


def check(annulus, file):
    config(annulus, "check", file)


def processors_are_named(annulus, directory):
    """As for a server that has more of them than this machine: all are its first here."""
    cores = Page(ROOT, "docs/operating/cores.md").file("Isolating CPUs")
    file = directory / "cores.toml"
    file.write_text((DOCS / "examples/servers-dpdk.toml").read_text() +
                    re.sub(r'"[\d,-]+"', '"0"', cores))
    check(annulus, file)


class Example(Nodes):
    """The nodes of a configuration file that all of them read, on ports that are free."""

    def __init__(self, annulus, text):
        super().__init__(annulus)
        text = re.sub(r'(?<=\d:)\d+(?=")', lambda _: str(free_port()), text)
        self.file.write_text(f'{text}\n[process]\nruntime = "{self.directory}"\n')
        self.nodes = re.findall(r"^\[\[(acceptor|replica|proxie)s\]\]", text, re.M)
        self.port = int(re.search(r'^listen = ".*:(\d+)"', self.file.read_text(), re.M)[1])

    def clients_are_served(self):
        """Every node of the example is ready, and its proxy serves redis-cli."""
        for number, kind in enumerate(self.nodes):
            name = f"{kind.replace('ie', 'y')}{self.nodes[:number + 1].count(kind)}"
            self.start(name, *(["--bootstrap"] if kind == "acceptor" else []))
        for name in self.running:
            self.said(name, "ready\n")
        clients = RedisClients(self.port)
        expect(clients.cli("SET", "k", "v"), "OK")
        expect(clients.cli("GET", "k"), "v")


def main():
    annulus = sys.argv[1]
    require_clients()
    examples = sorted((DOCS / "examples").glob("*.toml"))
    assert len(examples) >= 3, examples
    for example in examples:
        check(annulus, example)
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        keys_are_the_programs(annulus, Path(directory))
        processors_are_named(annulus, Path(directory))
    laptop = Example(annulus, (ROOT / "tests/harness/one_machine.toml").read_text())
    return perform(laptop, Example.clients_are_served)


if __name__ == "__main__":
    sys.exit(main())
