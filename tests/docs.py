#!/usr/bin/env python3
"""Checks README.md, STYLE.md and the manual in docs/ against the tree and the program.

Links, source paths, C++ methods, commands and options must exist, and so must the sections that
error messages name. The index lists every page, the page on the command line every command, and
the page on the protocol every rule that the code cites. A test types the commands of each code
block, and C++ code is that of the examples.

usage: docs.py ANNULUS
"""

import re
import subprocess
import sys
from functools import lru_cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TYPISTS = [ROOT / "tests/install/debian.py", ROOT / "tests/qemu/servers.py",
           ROOT / "tests/cluster/clients/gateway.py",
           ROOT / "tests/cluster/operations/backup.py",
           ROOT / "tests/cluster/operations/bench_load.py",
           ROOT / "tests/cluster/operations/own_service_operations.py",
           ROOT / "tests/cluster/operations/continuous_backup.py",
           ROOT / "tests/cluster/membership/growth.py",
           ROOT / "tests/cluster/membership/split.py",
           ROOT / "tests/cluster/network/secret_cluster.py",
           ROOT / "tests/proxy/redis_following.py",
           ROOT / "tests/proxy/redis_migration.py",
           ROOT / "tests/proxy/redis_sources.py",
           ROOT / "tests/cluster/membership/automatic_start.py",
           ROOT / "tests/cluster/operations/restore_folder.py",
           ROOT / "tests/install/exchange.py",
           ROOT / "tests/proxy/redis_tls.py",
           ROOT / "tests/cluster/configuration/password_files.py",
           ROOT / "tests/proxy/redis_users.py",
           ROOT / "tests/cluster/operations/point_in_time.py",
           ROOT / "tests/cluster/operations/runbooks.py",
           ROOT / "tests/cluster/operations/upgrade.py"]
# tests/install/install.py types every command of these pages.
FOLLOWED = [ROOT / f"docs/embedding/{name}.md"
            for name in ("services", "testing", "state-machines", "segments")]
CODE = r"^ {4}(?: {3})?"  # A code block is indented by three more inside a numbered list.
COMMAND = CODE + r"(?:build/)?annulus (.*)$"
OPTION = r"--[a-z][\w-]*"
LAYERS = ["dataplane", "consensus", "statemachine", "recovery", "services", "proxy", "node",
          "tools"]
README_LINES_MAX = 100
# What the manual names of other programs: the test runner, DPDK, redis-cli, Celery and so on.
FOREIGN_FILES = {"celeryconfig.py", "dpdk-devbind.py", "dpdk-telemetry.py"}
FOREIGN_OPTIONS = {"--base", "--functions", "--single", "--cycles", "--undefined",
                   "--compile-commands-dir",
                   "--resume", "--status-dev", "--system", "--user-group", "--reference", "--rdb",
                   "--cflags", "--libs", "--define-variable", "--singledb", "--ignore-encoding",
                   "--ignore-digest", "--without-heartbeat", "--without-gossip", "--without-mingle",
                   "--broker", "--strict", "--case", "--profiles", "--after", "--cross-file",
                   "--volumes", "--record", "--benchmark_filter"}
# By page and heading: code blocks that the former leave out, and what becomes of them instead.
ELSEWHERE = {
    ("docs/operating/laptop.md", "Over DPDK, without a NIC"): "by laptop_dpdk.py",
    ("docs/redis/applications.md", "Job queues"): "settings, used by tests/apps/libraries.py",
    ("docs/embedding/deploying.md", "Starting the servers"): "imitated by tests/install/units.py",
    ("docs/embedding/deploying.md", "Growing"): "by own_program.py, with another service",
    ("docs/redis/caching.md", "Clients"): "settings, used by tests/apps/libraries.py",
    ("docs/redis/failover.md", "Sentinel"): "settings, used by tests/apps/failover.py",
    ("docs/redis/applications.md", "Messaging and rate limits"): "settings, used by libraries.py",
    ("docs/redis/applications.md", "Sessions and caches"): "settings, used by applications.py",
    ("docs/operating/backup.md", "Copying it to another site"): "not run: it needs a second site",
    ("docs/operating/containers.md", "Backups in a container"): "not run: it needs Docker",
    ("docs/operating/containers.md", "Three servers with Compose"): "imitated by container.py",
    ("docs/operating/standby.md", "Adding and removing"): "imitated by second_site.py",
    ("docs/operating/standby.md", "Rehearsing"): "imitated by second_site.py",
    ("docs/operating/standby.md", "Promoting"): "imitated by second_site.py",
    ("docs/operating/tracing.md", "Explaining latency"): "by tests/cluster/monitoring/traces.py",
    ("docs/embedding/deploying.md", "Debugging a command of production"):
        "not run: it needs gdb; replay_entities.py runs its other commands",
    ("docs/operating/install.md", "Installing"): "what is tested was built so",
    ("docs/operating/install.md", "What is installed"): "by install.py, into its own directory",
    ("docs/operating/growing.md", "Moving partitions"): "by tests/cluster/membership/move.py",
    ("docs/operating/troubleshooting.md", "Restored logs and diverged replicas"):
        "by tests/cluster/faults/edited_services.py",
    ("docs/operating/performance.md", "Repeating the run"): "by tests/performance_page.py",
    ("docs/operating/race.md", "Racing against Aeron and Valkey"): "by tests/race.py, briefly",
    ("docs/operating/race.md", "Shorter races"): "by tests/race.py, briefly",
    ("docs/internals/building.md", "Rebuilding after an edit"): "not run: it is one more build",
    ("docs/internals/emulation.md", "The tail at a given rate"): "by emulation.py, at low rates",
    ("docs/internals/testing.md", "Testing"): "runs this test",
    ("docs/internals/simulator.md", "Simulator"): "by the tests sim_*",
    ("docs/internals/simulator.md", "Gateways"): "by the test sim_gateways",
    ("docs/internals/simulator.md", "Everything at once"): "by the test sim_everything",
    ("docs/internals/chaos.md", "Chaos"): "by the tests chaos_*, for seconds",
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
            if re.search(CODE + r"\S", text, re.M) and page not in FOLLOWED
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


def quoted(page):
    """The text in backquotes, outside fenced code blocks."""
    text = re.sub(r"^ *```.*?^ *```$", "", page.read_text(), flags=re.M | re.S)
    return re.findall(r"`([^`]+)`", text)


def cli_differences(actual, page):
    """The page has a row for each command. --help is the reference for their options."""
    cells = " ".join(re.findall(r"^\| (`.*?) \|", page.read_text(), re.M))
    listed = set(re.findall(r"`(.*?)`", cells))
    names = {"bench" if name.startswith("bench ") else name for name in actual}
    for name in sorted(listed ^ names):
        yield (f"{page.relative_to(ROOT)}: lacks the command '{name}'" if name in names else
               f"{page.relative_to(ROOT)}: has the command '{name}', which --help lacks")


def unknown_options(actual, page):
    of_race = re.findall(OPTION, known(ROOT / "perf/race.py"))
    options = set().union(*actual.values(), of_race, FOREIGN_OPTIONS, {"--help", "--version"})
    for option in sorted(set(re.findall(OPTION, " ".join(quoted(page)))) - options):
        yield f"{page.relative_to(ROOT)}: no command has the option {option}"


@lru_cache(None)
def tree():
    """Every file and folder of the source, as "/a/b.h" or "/a/"."""
    folders = [ROOT / name for name in ("annulus", *LAYERS, "perf", "tests", "docs")]
    return [f"/{path.relative_to(ROOT)}{'/' if path.is_dir() else ''}"
            for folder in folders for path in (folder, *folder.rglob("*"))]


def missing_paths(page):
    """A path begins at the root. The name of a single file or folder may lie anywhere."""
    tops = {path.split("/")[1] for path in tree()}
    for word in sorted({word for text in quoted(page) for word in text.split()} - FOREIGN_FILES):
        if not re.fullmatch(r"\w[\w./*-]*", word):
            continue
        if re.fullmatch(r"[\w-]+(/|\.(h|cc|py))", word):
            exists = any(path.endswith(f"/{word}") for path in tree())
        elif "/" in word and (word.split("/")[0] in tops or re.search(r"\.(h|cc|py)$", word)):
            exists = any(ROOT.glob(word.rstrip("/")))
        else:
            continue
        if not exists:
            yield f"{page.relative_to(ROOT)}: the path '{word}' does not exist"


@lru_cache(None)
def sources():
    """The C++ of the layers, without comments."""
    return [re.sub(r"(?<!\S)//.*", "", (ROOT / path[1:]).read_text()) for path in tree()
            if path.endswith((".h", ".cc")) and path.split("/")[1] in LAYERS]


def missing_members(page):
    """Names such as Client::listen that no file with that class or enum has."""
    for owner, member in sorted(set(re.findall(r"\b([A-Z]\w+)::(\w+)", " ".join(quoted(page))))):
        if not any(owner in text and re.search(rf"\b{member}\b", text) and
                   re.search(rf"\b(class|struct) (\w+::)?{owner}\b[^;]*{{", text)
                   for text in sources()):
            yield f"{page.relative_to(ROOT)}: {owner}::{member} does not exist"


def missing_sections(pages):
    """Error messages send users to a heading, as in: see "A slow command" in the manual."""
    headings = {name for page in pages for name in re.findall(r"^#+ (.*)$", page.read_text(), re.M)}
    messages = re.sub(r'"\s*\n\s*"', "", "\n".join(sources()))
    named = set(re.findall(r'\\"([^"]+)\\" in the manual', messages))
    assert named, "no message names a section of the manual"
    for name in sorted(named - headings):
        yield f"docs/: a message names the section '{name}', which no page has"


def uncompiled(page):
    """C++ code that is in none of the examples, which the build compiles."""
    examples = "".join(path.read_text() for path in (ROOT / "tools/example").rglob("*.[ch]*"))
    for code in re.findall(r"^```cpp\n(.*?)^```$", page.read_text(), re.M | re.S):
        if code not in examples:
            yield f"{page.relative_to(ROOT)}: no example has the code '{code.splitlines()[0]}'"


def uncited(page):
    """Rules that the code cites, as T5b, and the page of the protocol lacks; and the other way."""
    cited = {rule for folder in ("consensus", "dataplane", "recovery", "services", "statemachine",
                                 "tests")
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
    if len(readme.read_text().splitlines()) > README_LINES_MAX:
        found.append(f"README.md: has more than {README_LINES_MAX} lines")
    actual = options_by_command(sys.argv[1])
    for page in [readme, ROOT / "STYLE.md", *pages]:
        found += [*dead_links(page), *unknown(sys.argv[1], page), *untyped(page), *uncompiled(page)]
        found += [*unknown_options(actual, page), *missing_paths(page), *missing_members(page)]
    found += missing_sections(pages)
    found += cli_differences(actual, ROOT / "docs/operating/cli.md")
    found += uncited(ROOT / "docs/internals/protocol.md")
    checked = sum(len(list(commands(page))) for page in [readme, *pages])
    print("\n".join(found))
    print(f"{len(pages) + 2} pages, {checked} commands, {len(found)} complaints")
    return 1 if found or not checked else 0


if __name__ == "__main__":
    sys.exit(main())
