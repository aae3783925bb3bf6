#!/usr/bin/env python3
"""The configuration keys, tables and flags that messages tell users to change exist. The messages
are taken from the sources, and what exists from the program.

usage: named_settings.py ANNULUS
"""

import re
import subprocess
import sys
import tempfile

from configuration import SMALL, TABLES, config
from harness import ROOT

FOLDERS = ["dataplane", "consensus", "statemachine", "recovery", "services", "proxy", "node",
           "tools"]
STRING = r'"((?:\\.|[^"\\\n])*)"'
TOKEN = re.compile(rf"//[^\n]*|/\*.*?\*/|'(?:\\.|[^'\\\n])'|((?:{STRING}\s*)+)", re.S)
# Flags of dpdk-devbind.py, DPDK's EAL, meson, docker, redis-cli and systemctl.
FOREIGN_FLAGS = {"--bind", "--status-dev", "--file-prefix", "--reconfigure", "--cpus",
                 "--security-opt", "--rdb", "--now", "--vdev", "--cpuset-mems", "--hardware"}
# A name with an underscore that is quoted, or that the user is told to change.
SETTING = r"(?:'|\b(?:raise|lower|increase|decrease|reduce|set) )([a-z]+(?:_[a-z]+)+)\b(?![(/.])"
KEY_OF_TABLE = r"'(\w+)' (?:in|of) (\[+\w+\]+)"


def messages():
    """Each run of adjacent string literals that has several words, and where it is."""
    for path in sorted(path for folder in FOLDERS for path in (ROOT / folder).rglob("*.[ch]*")):
        if path.suffix not in (".h", ".cc") or path.stem.endswith("_test"):
            continue
        source = path.read_text()
        for token in TOKEN.finditer(source):
            text = "".join(re.findall(STRING, token[1] or ""))
            if " " in text:
                line = source.count("\n", 0, token.start()) + 1
                yield f"{path.relative_to(ROOT)}:{line}", text


def real_keys(annulus):
    """By table. The program lists the keys that it knows when it is given another."""
    text = SMALL
    for table in TABLES:
        text = text.replace(f"{table}\n", f"{table}\nquite_another_word = 1\n")
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        file.write(text)
        file.flush()
        told = config(annulus, "check", file.name, code=1)
    return {table: set(keys.split(", ")) for table, keys in
            re.findall(r"unknown key 'quite_another_word' in (\S+); known keys: (.*)", told)}


def real_flags(*command):
    """Those of the command and all of its subcommands."""
    text = subprocess.run([*command, "--help"], capture_output=True, text=True, timeout=60).stdout
    options, _, subcommands = text.partition("\nSubcommands:\n")
    flags = {flag for names in re.findall(r"^  (-\S+)", options, re.M) for flag in names.split(",")}
    for name in re.findall(r"^  (\w+)\s", subcommands, re.M):
        flags |= real_flags(*command, name)
    return flags


def unknown_names(text, keys, flags):
    for flag in re.findall(r"(?<![\w-])--[a-z][a-z-]*", text):
        if flag not in flags | FOREIGN_FLAGS:
            yield flag
    for key, table in re.findall(KEY_OF_TABLE, text):
        if key not in keys.get(table, ()):
            yield f"{key} in {table}"
    if "Options" not in text:  # Those name the fields of a C++ struct.
        yield from set(re.findall(SETTING, text)).difference(*keys.values())


def main():
    keys, flags = real_keys(sys.argv[1]), real_flags(sys.argv[1])
    planted = "raise state_mb, or 'log_mb' in [limits], or use --no-such-flag with --config"
    assert len(list(unknown_names(planted, keys, flags))) == 3, "the check itself does not work"
    found = list(messages())
    wrong = [f"{place}: names '{name}', which does not exist: {text}"
             for place, text in found for name in unknown_names(text, keys, flags)]
    print("\n".join([*wrong, f"{len(found)} messages, {len(wrong)} complaints"]))
    return 1 if wrong or not found else 0


if __name__ == "__main__":
    sys.exit(main())
