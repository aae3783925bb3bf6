"""The rules of STYLE.md about the size of classes and folders and about layers and cycles
between folders, for tidy.py. They rely on the layout that clang-format gives to declarations."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import PurePath

METHODS_MAX = 40
FOLDER_FILES_MAX = 50
REASON = "one class because"

NAMESPACE = re.compile(r"^namespace ([\w:]+) \{", re.M)
DEFINITION = re.compile(
    r"^(?![\s/#}]|using|static_assert)(?:[^\n(=]*?[ &*])?"
    r"((?:[A-Z]\w*(?:<[^>\n]*>)?::)+)(?:~?\w+|operator\S+?)\(", re.M)
CLASS_HEAD = re.compile(r"( *)(?:class|struct) (?:\[\[\w+\]\] |alignas\S+ )?([\w:]+)[^;]*\{$")
FREE_NAME = re.compile(r"(?!using|template|namespace)[a-zA-Z\[][^(={]*?[ &*](\w+)(?:\(| = |\{)")
METHOD = re.compile(r"(?!using|static_assert|friend|//)[^=({]*?[ &*](?:[a-z]\w*|operator\S+?)\(")
INCLUDE = re.compile(r'^#include ["<](\S+)[">]', re.M)


def spread_classes(sources: dict[str, str]) -> Iterator[str]:
    """Classes whose methods are defined in more than one source file."""
    files = defaultdict(set)
    for name, text in sources.items():
        if name.endswith(".cc"):
            for definition in DEFINITION.finditer(text):
                scope = NAMESPACE.findall(text, 0, definition.start())[-1:]
                files["::".join([*scope, definition[1].removesuffix("::")])].add(name)
    for title, names in sorted(files.items()):
        if len(names) > 1:
            yield (f"{', '.join(sorted(names))}: each defines methods of {title}; a class has one "
                   "source file, so split the class by responsibility")


def count_methods(body: list[str], indent: str) -> int:
    """The methods that a class declares, without its constructors and its nested classes."""
    count = 0
    for line in body:
        if line.startswith(indent + "}"):
            break
        member = line.removeprefix(indent + "  ")
        count += not member.startswith(" ") and bool(METHOD.match(member))
    return count


def comment_above(lines: list[str], index: int) -> str:
    words: list[str] = []
    for line in reversed(lines[:index]):
        if not line.lstrip().startswith(("//", "template")):
            break
        words = line.lstrip(" /").split() + words
    return " ".join(words)


def large_classes(name: str, text: str) -> Iterator[str]:
    lines = text.splitlines()
    for index, line in enumerate(lines):
        if head := CLASS_HEAD.match(line):
            methods = count_methods(lines[index + 1:], head[1])
            if methods > METHODS_MAX and REASON not in comment_above(lines, index):
                yield (f"{name}:{index + 1}: {head[2]} has {methods} methods, at most "
                       f"{METHODS_MAX}: split it, or write above it that it is \"{REASON} ...\"")


def crowded_folders(names: list[str]) -> Iterator[str]:
    counts = Counter(str(PurePath(name).parent) for name in names if not name.endswith("_test.cc"))
    for folder, count in sorted(counts.items()):
        if count > FOLDER_FILES_MAX:
            yield f"{folder}: {count} source files, at most {FOLDER_FILES_MAX}: add subfolders"


def include_graphs(sources: dict[str, str]) -> dict[str, dict[str, set[str]]]:
    """For each folder, which of its parts include which. A part is a subfolder with all that is in
    it, such as "table/", or a header with its source file, such as "kv_store"."""
    def parts(name: str) -> list[str]:
        return [f"{folder}/" for folder in PurePath(name).parent.parts] + [PurePath(name).stem]

    graphs: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for name, text in sources.items():
        if name.endswith("_test.cc") or text.startswith("// For tests:"):
            continue
        for included in sources.keys() & INCLUDE.findall(text):
            folder = ""
            for user, used in zip(parts(name), parts(included)):
                if user != used:
                    graphs[folder or "./"][user].add(used)
                    break
                folder += user
    return graphs


def reachable(graph: dict[str, set[str]], start: str) -> set[str]:
    found: set[str] = set()
    unread = [start]
    while unread:
        more = graph.get(unread.pop(), set()) - found
        found |= more
        unread += more
    return found


def folder_cycles(sources: dict[str, str]) -> set[str]:
    """Each cycle is a folder and those of its subfolders that all reach each other by includes, as
    in "a/: b c". A "." among them means that it also leads through files of the folder itself."""
    cycles = set()
    for folder, graph in include_graphs(sources).items():
        reach = {part: reachable(graph, part) for part in graph}
        for part in graph:
            if part.endswith("/") and part in reach[part]:
                members = {other[:-1] if other.endswith("/") else "."
                           for other in reach[part] if part in reach.get(other, ())}
                cycles.add(f"{folder}: {' '.join(sorted(members))}")
    return cycles


def cycle_complaints(sources: dict[str, str], listed: set[str]) -> Iterator[str]:
    cycles = folder_cycles(sources)
    for cycle in sorted(cycles - listed):
        yield (f"{cycle}: these folders include each other; move what they share below them, or "
               "update CYCLES in tests/tidy.py if a listed cycle has shrunk")
    for cycle in sorted(listed - cycles):
        yield f"{cycle}: this cycle has changed or is gone; update CYCLES in tests/tidy.py"


def layer_complaints(sources: dict[str, str], folder: str, layers: list[str]) -> Iterator[str]:
    """`layers` are the subfolders of `folder`, lowest first. Its own files are above them all."""
    def layer_of(name: str) -> str:
        return name.removeprefix(folder).partition("/")[0] if name.startswith(folder) else ""

    for name, text in sources.items():
        if "/" not in name.removeprefix(folder) or not (layer := layer_of(name)):
            continue
        if layer not in layers:
            yield f"{name}: is in no layer of {folder}; move it into one of {', '.join(layers)}"
        elif not name.endswith("_test.cc"):
            allowed = ["", *layers[:layers.index(layer) + 1]]
            for included in INCLUDE.findall(text):
                if layer_of(included) not in allowed:
                    yield (f"{name}: the layer {layer} may not include {included}; move what it "
                           "needs down, or declare an interface in the lower layer")


def declared_names(text: str) -> Iterator[tuple[str, str, bool]]:
    """The functions and constants outside classes: namespace, name, and whether it is anonymous."""
    scopes: list[str] = []
    for line in text.splitlines():
        if opened := re.match(r"namespace ?([\w:]*) \{$", line):
            scopes.append(opened[1])
        elif line.startswith("}  // namespace"):
            del scopes[-1:]
        elif declared := FREE_NAME.match(line):
            yield "".join(f"{scope}::" for scope in scopes if scope), declared[1], "" in scopes


def hiding_names(sources: dict[str, str]) -> Iterator[str]:
    """The files of a unit share their anonymous namespace. A name in it silently replaces that of
    a header for all later files, if the types fit."""
    product = {name: list(declared_names(text)) for name, text in sources.items()
               if name.endswith((".h", ".cc")) and not name.endswith("_test.cc")
               and not name.startswith(("tests/", "perf/"))}
    headers = defaultdict(list)
    for name, declared in product.items():
        for scope, word, _ in declared if name.endswith(".h") else []:
            headers[word].append((scope, name))
    for name, declared in product.items():
        for scope, word, is_anonymous in declared:
            for outer, header in headers[word] if is_anonymous else []:
                if scope.startswith(outer):
                    yield f"{name}: its {word} hides that of {header} in a unit; rename it"


def structure_complaints(sources: dict[str, str]) -> Iterator[str]:
    """`sources` maps the path of each source file to its text."""
    yield from spread_classes(sources)
    yield from hiding_names(sources)
    for name, text in sources.items():
        if not name.endswith(".py"):
            yield from large_classes(name, text)
    yield from crowded_folders(list(sources))
