#!/usr/bin/env python3
"""Writes one of the simulator's units: the product's sources with the planted defects in them.

usage: plant.py UNIT.cc DEPFILE (SOURCE.cc | SUBSTITUTIONS.txt)...

The changed files are copied to the folder UNIT, which the compiler must search first. README.md
describes the substitutions. One that no longer fits its file is an error.
"""

import os
import shutil
import sys
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
HEADER = "tests/sim/defects/defect.h"


@dataclass
class Substitution:
    origin: str  # the file and line that define it
    old: list[str] = field(default_factory=list)
    new: list[str] = field(default_factory=list)

    def fail(self, what: str) -> SystemExit:
        return SystemExit(f"{self.origin}: error: {what}")


def read_substitutions(paths: list[Path]) -> dict[str, list[Substitution]]:
    """Returns them by the file that they change."""
    found = defaultdict(list)
    for path in paths:
        name, current = "", None
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if line.startswith("@ "):
                name, current = line[2:], None
            elif not line:
                current = None
            elif line[0] not in " +-" or not name:
                raise SystemExit(f"{path}:{number}: error: write '@ FILE', and below it lines "
                                 "that begin with '+', '-' or a space")
            else:
                if current is None:
                    current = Substitution(f"{path}:{number}")
                    found[name].append(current)
                if line[0] != "+":
                    current.old.append(line[1:].strip())
                if line[0] != "-":
                    current.new.append(line[1:])
    return found


def planted(name: str, substitutions: list[Substitution]) -> str:
    """Returns the changed text of a file, in which each old line keeps its number."""
    if not (ROOT / name).is_file():
        raise substitutions[0].fail(f"{name} does not exist; name the file that has this code now")
    lines = (ROOT / name).read_text().splitlines()
    stripped = [line.strip() for line in lines]
    placed = []
    for each in substitutions:
        starts = [at for at in range(len(lines)) if stripped[at:at + len(each.old)] == each.old]
        if len(starts) != 1:
            raise each.fail(f"these lines occur {len(starts)} times in {name}, not once; "
                            "adapt them to the code, so that the defect breaks the same rule")
        placed.append((starts[0], each))
    text = [f'#include "{HEADER}"']
    copied = 0
    for start, each in sorted(placed, key=lambda place: place[0]):
        if start < copied:
            raise each.fail(f"it overlaps another substitution in {name}; join the two")
        text += [f'#line {copied + 1} "{ROOT / name}"', *lines[copied:start], *each.new]
        copied = start + len(each.old)
    return "\n".join([*text, f'#line {copied + 1} "{ROOT / name}"', *lines[copied:], ""])


def main() -> None:
    unit, depfile, *inputs = map(Path, sys.argv[1:])
    sources = [os.path.relpath(path.resolve(), ROOT) for path in inputs if path.suffix == ".cc"]
    layers = {name.split("/")[0] for name in sources}
    copies = unit.with_suffix("")
    shutil.rmtree(copies, ignore_errors=True)
    changed = []
    for name, substitutions in read_substitutions(
            [path for path in inputs if path.suffix == ".txt"]).items():
        if name.endswith(".cc") and name.split("/")[0] not in layers:
            continue
        text = planted(name, substitutions)
        if name.endswith(".cc") and name not in sources:
            raise substitutions[0].fail(f"the simulator does not compile {name} itself; move it "
                                        "to the layer's list of sources in meson.build")
        (copies / name).parent.mkdir(parents=True, exist_ok=True)
        (copies / name).write_text(text)
        changed.append(name)
    # ccache does not notice a new copy that hides a header, so the unit names its copies.
    unit.write_text("".join([*(f"// planted: {name}\n" for name in changed),
                             *(f'#include "{name}"\n' for name in sources)]))
    originals = (str(ROOT / name).replace(" ", "\\ ") for name in changed)
    depfile.write_text(f"{unit}: {' '.join(originals)}\n")


if __name__ == "__main__":
    main()
