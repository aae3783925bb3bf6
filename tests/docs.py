#!/usr/bin/env python3
"""README.md and docs/: links lead somewhere, the index lists every page, a test types the commands
of each code block, the program knows the subcommand and the options of those that run it,
docs/operating/cli.md has every command and option of --help, C++ code is that of the examples, and
docs/internals/protocol.md has the rules that the code cites.

usage: docs.py ANNULUS
"""

import re
import subprocess
import sys
from functools import lru_cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TYPISTS = [ROOT / "tests/install/debian.py", ROOT / "tests/qemu/servers.py",
           ROOT / "tests/cluster/operations/backup.py",
           ROOT / "tests/cluster/membership/growth.py",
           ROOT / "tests/cluster/network/secret_cluster.py",
           ROOT / "tests/proxy/redis_migration.py",
           ROOT / "tests/proxy/redis_tls.py",
           ROOT / "tests/cluster/operations/runbooks.py",
           ROOT / "tests/cluster/operations/upgrade.py"]
FOLLOWED = ["services.md"]  # from its first command to its last, by tests/install/install.py
CODE = r"^ {4}(?: {3})?"  # A code block is indented by three more inside a numbered list.
COMMAND = CODE + r"(?:build/)?annulus (.*)$"
OPTION = r"--[a-z][\w-]*"
# By page and heading: code blocks that the former leave out, and what becomes of them instead.
ELSEWHERE = {
    ("README.md", "Over DPDK, without a NIC"): "by tests/cluster/network/readme_dpdk.py",
    ("docs/redis/applications.md", "Job queues"): "settings, used by tests/apps/libraries.py",
    ("docs/redis/applications.md", "Messaging and rate limits"): "settings, used by libraries.py",
    ("docs/redis/applications.md", "Sessions and caches"): "settings, used by applications.py",
    ("docs/internals/architecture.md", "Architecture"): "a drawing",
    ("docs/operating/install.md", "Installing"): "what is tested was built so",
    ("docs/operating/install.md", "What is installed"): "by install.py, into its own directory",
    ("docs/operating/partitions.md", "Partitions"): "by the test redis_differential_partitions",
    ("docs/operating/partitions.md", "Moving partitions"): "by tests/cluster/membership/move.py",
    ("docs/operating/partitions.md", "Merging groups"): "by tests/cluster/membership/merge.py",
    ("docs/internals/testing.md", "Testing"): "runs this test",
    ("docs/internals/testing.md", "Simulator"): "by the tests sim_*",
    ("docs/internals/testing.md", "Chaos"): "by the tests chaos_*, for seconds",
}


def anchors(page):
    """How GitHub names a page's headings."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.M)
    return [re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings]


def dead_links(page):
    for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text()):
        if "://" in target:
            continue
        path, _, anchor = target.partition("#")
        file = (page.parent / path).resolve() if path else page
        if not file.exists() or (anchor and anchor not in anchors(file)):
            yield f"{page.relative_to(ROOT)}: '{target}' leads nowhere"


def commands(page):
    """The lines of code blocks that run the program, without comments and what follows them."""
    for line in re.findall(COMMAND, page.read_text(), re.M):
        yield re.split(r"\s[#|&>]", line)[0].split()


def untyped(page):
    """Headings under which are commands that no test types; and what is said of others in vain."""
    text = re.sub(r"^ *```.*?^ *```$", "", page.read_text(), flags=re.M | re.S)
    parts = re.split(r"^#+ (.*)\n", text, flags=re.M)
    left = {heading for heading, text in zip(parts[1::2], parts[2::2])
            if re.search(CODE + r"\S", text, re.M) and page.name not in FOLLOWED
            and not any(f'commands("{heading}")' in test.read_text() for test in TYPISTS)}
    known = {heading for name, heading in ELSEWHERE if ROOT / name == page}
    for heading in sorted(left - known):
        yield f"{page.relative_to(ROOT)}: no test types the commands of '{heading}'"
    for heading in sorted(known - left):
        yield f"tests/docs.py: nothing is left out of '{heading}' of {page.relative_to(ROOT)}"


@lru_cache(None)
def known(annulus, *subcommands):
    return subprocess.run([annulus, *subcommands, "--help"], capture_output=True, text=True,
                          timeout=60).stdout


def is_command_itself(annulus, *command):
    """Whether it can be run without any of its subcommands."""
    return "[SUBCOMMAND]" in known(annulus, *command)


def understood(annulus, words):
    """Whether the program has these subcommands, and the last of them these options."""
    subcommands = []
    while listed := re.search(r"\nSubcommands:\n(.*)", known(annulus, *subcommands), re.S):
        word = words[len(subcommands)] if len(subcommands) < len(words) else ""
        if word.startswith("--") and is_command_itself(annulus, *subcommands):
            break
        if not word or not re.search(rf"^  {re.escape(word)}\s", listed[1], re.M):
            return False
        subcommands.append(word)
    return all(re.search(rf"{word}\b", known(annulus, *subcommands))
               for word in words if word.startswith("--"))


def options_by_command(annulus, *command):
    """Maps every command that --help leads to, such as "cluster add", to its options."""
    text = known(annulus, *command)
    listed = re.search(r"\nSubcommands:\n(.*?)(?:\n\n|\Z)", text, re.S)
    found = {name: options for word in re.findall(r"^  (\S+)", listed[1] if listed else "", re.M)
             for name, options in options_by_command(annulus, *command, word).items()}
    if not listed or is_command_itself(annulus, *command):
        names = " ".join(re.findall(r"^  (-\S+)", text, re.M))
        found[" ".join(command)] = set(re.findall(OPTION, names)) - {"--help"}
    return found


def differences(what, documented, actual):
    for name in sorted(actual - documented):
        yield f"docs/operating/cli.md: add '{name}' to {what}"
    for name in sorted(documented - actual):
        yield f"docs/operating/cli.md: remove '{name}' from {what}: --help does not have it"


def cli_differences(annulus, page):
    """The reference has a section for each command, with a table that explains its options. A
    subcommand has a row in that section, whose last cell lists the options that it takes."""
    actual = options_by_command(annulus)
    parts = re.split(r"^## annulus (.*)\n", page.read_text(), flags=re.M)
    sections = dict(zip(parts[1::2], parts[2::2]))
    yield from differences("the sections", set(sections), {name.split()[0] for name in actual})
    for top, text in sections.items():
        own = {name: options for name, options in actual.items() if name.split()[0] == top}
        explained = " ".join(re.findall(r"^\| (`--.*?) \| \S", text, re.M))
        yield from differences(f"the options of '{top}'", set(re.findall(OPTION, explained)),
                               set().union(*own.values()))
        rows = dict(re.findall(rf"^\| `({top} [a-z][\w-]*).*\|(.*)\|$", text, re.M))
        yield from differences(f"the commands of '{top}'", set(rows), set(own) - {top})
        for name in sorted(rows.keys() & own.keys()):
            yield from differences(f"the row of '{name}'", set(re.findall(OPTION, rows[name])),
                                   own[name])


def uncompiled(page):
    """C++ code that is in none of the examples, which the build compiles."""
    examples = "".join(path.read_text() for path in (ROOT / "tools/example").glob("*.cc"))
    for code in re.findall(r"^```cpp\n(.*?)^```$", page.read_text(), re.M | re.S):
        if code not in examples:
            yield f"{page.relative_to(ROOT)}: no example has the code '{code.splitlines()[0]}'"


def uncited(page):
    """Rules that the code cites, as T5b, and the page of the protocol lacks; and the other way."""
    cited = {rule for folder in ("consensus", "dataplane", "recovery", "statemachine", "tests")
             for path in (ROOT / folder).rglob("*.[ch]*")
             for rule in re.findall(r"\b(T\d+b?)\b", path.read_text())}
    for rule in sorted(cited ^ set(re.findall(r"^\| (T\d+b?) ", page.read_text(), re.M))):
        yield (f"{page.relative_to(ROOT)}: lacks {rule}, which the code cites" if rule in cited else
               f"{page.relative_to(ROOT)}: has {rule}, which no code cites")


def unknown(annulus, page):
    return [f"{page.relative_to(ROOT)}: no such command: annulus {' '.join(words)}"
            for words in commands(page) if not understood(annulus, words)]


def main():
    readme = ROOT / "README.md"
    index = ROOT / "docs/README.md"
    pages = sorted(index.parent.rglob("*.md"))
    found = [f"docs/README.md: does not list {page.relative_to(index.parent)}" for page in pages
             if page != index and f"({page.relative_to(index.parent)})" not in index.read_text()]
    for page in [readme, ROOT / "STYLE.md", *pages]:
        found += [*dead_links(page), *unknown(sys.argv[1], page), *untyped(page), *uncompiled(page)]
    found += cli_differences(sys.argv[1], ROOT / "docs/operating/cli.md")
    found += uncited(ROOT / "docs/internals/protocol.md")
    checked = sum(len(list(commands(page))) for page in [readme, *pages])
    print("\n".join(found))
    print(f"{len(pages) + 2} pages, {checked} commands, {len(found)} complaints")
    return 1 if found or not checked else 0


if __name__ == "__main__":
    sys.exit(main())
