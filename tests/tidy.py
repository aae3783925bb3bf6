#!/usr/bin/env python3
"""House rules that a machine can check, over every file of the tree: line and function length,
the size of classes and folders, layers, cycles between folders, which headers are installed, words
that promise work instead of doing it, and clang-format. With --cycles it only prints the cycles."""

import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

from structure import cycle_complaints, folder_cycles, layer_complaints, structure_complaints

ROOT = Path(__file__).resolve().parent.parent
LINE_MAX = 100
FUNCTION_LINES_MAX = 70
# Which folders a folder may include.
LAYERS = {
    "dataplane": ["dataplane"],
    "consensus": ["dataplane", "consensus"],
    "statemachine": ["dataplane", "consensus", "statemachine"],
    "recovery": ["dataplane", "consensus", "statemachine", "recovery"],
    "services": ["dataplane", "consensus", "statemachine", "services"],
    "proxy": ["dataplane", "consensus", "statemachine", "services", "proxy"],
    "node": ["dataplane", "consensus", "statemachine", "recovery", "services", "proxy", "node"],
}
# The subfolders of proxy/, lowest first. Each may include only itself and those before it.
PROXY_LAYERS = ["protocol", "state", "connections", "cluster", "features", "dispatch"]
# The store and the entities on it may include nothing of Redis or Lua.
BELOW_REDIS = ("services/kv/", "services/entity/", "services/replayed/kv_")
# It keeps the frozen parts of several folders, so it is no layer, and counts for no cycle.
REPLAYED = "services/replayed/"
# The cycles of includes that remain in the product, as the option --cycles prints them. Each
# names a folder and its subfolders in the cycle; "." is the folder's own files. They only shrink.
CYCLES = """
consensus/: . acceptor clock coordinator learner membership proposer verification wire
dataplane/: . hosts udp
node/: assembly config
perf/bench/: . harness load
perf/bench/: cluster workloads
recovery/: archive backup
recovery/: import store
recovery/: loader transfer
services/: lua native rdb redis
services/kv/: . changes collections eviction table undo
services/lua/: . core libraries
services/redis/: . keys notifications pubsub sorted_sets streams
statemachine/: execution import sessions storage
statemachine/execution/: . checkpointing loading outputs parallelizers sequencer speculation worker
tools/cli/: backup recorder replay
tools/cli/: demo dev
tools/cli/: follow migrate
"""
# Programs know two headers of the services by these paths. Each only includes the real header, and
# no layer may use it.
FORWARDING = {"statemachine/btree/btree_codec.h", "statemachine/kv/kv_codec.h"}
# The headers that programs are offered: those that the manual or an example has ever named for
# them, and the earlier paths of some. docs/embedding/building.md says what is promised.
OFFERED = {
    "annulus": "client cluster main service testing",
    "dataplane": "hash",
    "statemachine": "btree/btree_codec conditional_group kv/kv_codec on_demand owned_harness "
                    "service",
    "tools": "cluster",
}
# The headers that the offered ones may include, because they define the types in their signatures
# or members. Every other header belongs to the engine. Adding one here commits us to keeping it.
SUPPORTING = {
    "consensus": "client_counters ring rules types versions",
    "dataplane": "buffer clock counters frame local/local_transport published_index result "
                 "spsc_ring stage transport wire_int",
    "node": "cluster config entity_harness gate remote_cluster services simulation",
    "services": "btree/btree_codec entity/event_follower entity/event_subscriber kv/kv_codec",
    "statemachine": "batch blocking_client class_storage client copy_check owned_service "
                    "partition_layout partition_map segment service_harness "
                    "entity_encoding entity_map entity_service quoted_arguments state_hash "
                    "state_machine state_stream storage_check",
}
BANNED = re.compile(r"\b(TODO|FIXME|XXX|HACK|for now|temporar(?:y|ily)|work in progress)\b", re.I)


def sources():
    folders = ["annulus", *LAYERS, "tools", "tests", "perf", "docs"]
    files = [path for folder in folders for path in (ROOT / folder).rglob("*")
             if path.suffix in (".h", ".cc", ".py")]
    return sorted(files)


def long_functions(lines):
    """Functions whose body, opened at the end of an unindented line, exceeds the limit."""
    opened = None
    for number, line in enumerate(lines, 1):
        starts = re.match(r"[A-Za-z~ ].*[)a-z]\s*\{$", line)
        if starts and not re.match(r"\s|namespace|struct|class|enum|union|extern", line):
            opened = number
        elif line == "};":
            opened = None
        elif line == "}" and opened is not None:
            if number - opened - 1 > FUNCTION_LINES_MAX:
                yield opened, number - opened - 1
            opened = None


def complaints(path):
    name = str(path.relative_to(ROOT))
    lines = path.read_text().splitlines()
    for number, line in enumerate(lines, 1):
        if len(line) > LINE_MAX:
            yield f"{name}:{number}: {len(line)} columns, at most {LINE_MAX}"
        banned = BANNED.search(line)
        if banned and path != Path(__file__).resolve():
            yield f"{name}:{number}: '{banned.group()}'"
    if path.suffix == ".py":
        return
    for number, length in long_functions(lines):
        yield f"{name}:{number}: a function of {length} lines, at most {FUNCTION_LINES_MAX}"
    if path.suffix == ".h" and "#pragma once" not in lines:
        yield f"{name}: no #pragma once"
    described_elsewhere = path.suffix == ".cc" and (
        path.stem.endswith("_test") or path.with_suffix(".h").exists()
        or (path.parent.parent / f"{path.stem}.h").exists())  # a public header keeps its path
    if not described_elsewhere and not (lines and lines[0].startswith("//")):
        yield f"{name}:1: no comment that says what the file owns"
    folder = name.split("/")[0]
    test = path.stem.endswith("_test")
    for number, line in enumerate(lines, 1):
        include = re.match(r'#include ["<](([a-z]+)/[^">]+)', line)
        if include and folder in LAYERS and not test and name not in FORWARDING:
            if (ROOT / include[2]).is_dir() and include[2] not in LAYERS[folder]:
                yield f"{name}:{number}: {folder} may not include {include[2]}"
            if name.startswith(BELOW_REDIS) and include[2] == "services" \
                    and not include[1].startswith(BELOW_REDIS):
                yield f"{name}:{number}: the store and the entities may not include {include[1]}"
            if include[1] in FORWARDING:
                yield f"{name}:{number}: include this header from services/"
        if re.match(r"#include [\"<]rte_", line) and not name.startswith("dataplane/dpdk/"):
            yield f"{name}:{number}: DPDK headers belong in dataplane/dpdk only"
        if re.search(r"UdpTransport::open|open_dpdk_transports?\(", line) and not test \
                and folder not in ("dataplane", "tests") \
                and name != "node/assembly/transports.cc":
            yield f"{name}:{number}: open it with transports.h, which applies the secret"
        if re.match(r"#include [\"<]liburing", line) and folder != "recovery":
            yield f"{name}:{number}: liburing belongs in recovery only"


def header_paths(by_folder: dict[str, str]) -> set[str]:
    return {f"{folder}/{name}.h" for folder, names in by_folder.items() for name in names.split()}


def installed_headers() -> set[str]:
    """The headers that the meson.build files add to `public_headers`."""
    lists = r"public_headers \+?= \{'([\w/]*)': files\((.*?)\)\}"
    builds = [ROOT / "meson.build", *(path for folder in [*LAYERS, "tools"]
                                      for path in (ROOT / folder).rglob("meson.build"))]
    return {str(Path(folder, name)) for build in builds
            for folder, names in re.findall(lists, build.read_text(), re.S)
            for name in re.findall(r"'(.+?)'", names)}


def public_header_complaints() -> Iterator[str]:
    """Exactly the offered headers and what they include are installed, and none is the engine's."""
    needed = header_paths(OFFERED)
    allowed = needed | header_paths(SUPPORTING)
    unread = sorted(needed)
    while unread:
        name = unread.pop()
        for include in re.findall(r'^#include ["<](\S+\.h)[">]', (ROOT / name).read_text(), re.M):
            if include in needed or not (ROOT / include).exists():
                continue
            if include in allowed:
                needed.add(include)
                unread.append(include)
            else:
                yield f"{name}: a public header may not include the engine's {include}"
    installed = installed_headers()
    for name in sorted(needed - installed):
        yield f"{name}: is public but not installed; add it to public_headers in meson.build"
    for name in sorted(installed - needed):
        yield f"{name}: is installed but not public; remove it from public_headers in meson.build"
    for name in sorted(allowed - needed):
        yield f"{name}: no offered header includes it any more, which may break programs"


def unformatted(files):
    if shutil.which("clang-format") is None:
        yield "clang-format is missing: apt-get install clang-format"
        return
    told = subprocess.run(["clang-format", "--dry-run", "--Werror", *map(str, files)],
                          cwd=ROOT, capture_output=True, text=True)
    seen = set()
    for line in told.stderr.splitlines():
        place = re.match(r"(\S+?):(\d+):\d+: error", line)
        if place and place[1] not in seen:
            seen.add(place[1])
            yield f"{place[1]}:{place[2]}: run clang-format -i on this file"


def main():
    files = sources()
    texts = {str(path.relative_to(ROOT)): path.read_text() for path in files}
    product = {name: text for name, text in texts.items()
               if not name.startswith(("tests/", "docs/")) and name not in FORWARDING}
    layered = {name: text for name, text in product.items() if not name.startswith(REPLAYED)}
    if sys.argv[1:] == ["--cycles"]:
        for cycle in sorted(folder_cycles(layered)):
            print(textwrap.fill(cycle, LINE_MAX, subsequent_indent="  "))
        return 0
    found = [line for path in files for line in complaints(path)]
    found += structure_complaints(texts)
    found += layer_complaints(texts, "proxy/", PROXY_LAYERS)
    found += cycle_complaints(layered, set(CYCLES.strip().replace("\n  ", " ").splitlines()))
    found += public_header_complaints()
    found += unformatted([path for path in files if path.suffix != ".py"])
    print("\n".join(found))
    print(f"{len(files)} files, {len(found)} complaints")
    return 1 if found or not files else 0


if __name__ == "__main__":
    sys.exit(main())
