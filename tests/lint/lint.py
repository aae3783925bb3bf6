#!/usr/bin/env python3
"""Linters, over what is newer than they are: clang-tidy, shellcheck, pyflakes, mypy.

Files that were there before a linter are in its list, TOOL.older, and are not checked. A list only
shrinks: it never holds more files than in any earlier commit, nor one that is gone. So take a
renamed file's old name out for its new one, and a file out for good when you have mended it.

usage: lint.py BUILD_DIRECTORY [--unused-using]

clang-tidy uses that directory's compile commands. The option runs only its check for unused `using`
declarations, which is slow because it has to parse each file alone.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
FOLDERS = ["dataplane", "consensus", "statemachine", "recovery", "services", "proxy", "node",
           "tools", "tests", "perf", ".ci"]
# Each finds bugs that compilers and sanitizers miss, and is cheap: half the time goes to parsing.
CHECKS = ["bugprone-assert-side-effect", "bugprone-dangling-handle", "bugprone-infinite-loop",
          "bugprone-integer-division", "bugprone-sizeof-expression", "bugprone-unused-raii",
          "bugprone-use-after-move", "performance-for-range-copy",
          "performance-unnecessary-copy-initialization"]
ALONE = "misc-unused-using-decls"
NOT_CODE = r"""//.*|(?s:/\*.*?\*/)|(?s:R"(\w*)\(.*?\)\1")|'\\?"'|"(?:\\.|[^"\\\n])*"|#include.*"""
GCC_OPTIMIZATION = r" (--param=|-fno-(?!rtti|exceptions))\S+"  # Clang refuses some of these.
PROGRAMS = {"clang-tidy": "clang-tidy-22"}  # Where the package and the program name a release.
CLANG_TIDY = ["--quiet", "--extra-arg=-Wno-unknown-warning-option", "--extra-arg=-UNDEBUG",
              "--config={CheckOptions: [{key: bugprone-assert-side-effect.AssertMacros, "
              "value: 'assert,DCHECK'}]}"]


def run(command):
    # clang-tidy is faster with huge pages for its heap.
    environment = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1", **os.environ}
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)


def files():
    """Every source file, by the linter that it is for."""
    found = {"clang-tidy": [], "shellcheck": [], "pyflakes3": [], "mypy": []}
    for path in sorted(path for folder in FOLDERS for path in (ROOT / folder).rglob("*")):
        if path.suffix in (".cc", ".h"):
            found["clang-tidy"].append(path)
        elif path.suffix == ".py":
            found["pyflakes3"].append(path)
            if not path.is_relative_to(ROOT / "tests"):
                found["mypy"].append(path)
        elif path.is_file() and re.match(rb"#!.*\b(ba|da)?sh\b", path.read_bytes()[:80]):
            found["shellcheck"].append(path)
    return {tool: [str(path.relative_to(ROOT)) for path in paths] for tool, paths in found.items()}


def older(tool, present, complaints):
    """The files that the tool's list excuses; complains of a list that has grown."""
    path = HERE / f"{tool}.older"
    name = str(path.relative_to(ROOT))
    listed = path.read_text().split() if path.exists() else []
    complaints += [f"{name}: {gone} is gone: take it out" for gone in set(listed) - set(present)]
    for commit in run(["git", "log", "--format=%H", "--", name]).stdout.split():
        before = run(["git", "show", f"{commit}:{name}"])
        if before.returncode == 0 and len(before.stdout.split()) < len(listed):
            complaints.append(f"{name}: has grown since {commit[:12]}: mend the new files instead")
            break
    return set(listed)


@cache
def includes(name):
    found = re.findall(r'^#include "([^"]+)"', (ROOT / name).read_text(), re.M)
    return [include for include in found if (ROOT / include).exists()]


def with_headers(name, seen):
    """A file and the project's headers that it includes, directly or not."""
    if name not in seen:
        seen.add(name)
        for include in includes(name):
            with_headers(include, seen)
    return seen


def compile_commands(build):
    """How each file is compiled. Meson has the files of a target included by one; those that are
    compiled for the simulator, too, are looked at as there."""
    found = {}
    for told in json.loads((build / "compile_commands.json").read_text()):
        path = Path(told["directory"], told["file"])
        included = re.findall(r"#include<(.+)>", path.read_text()) if "-unity" in path.name else []
        for name in (os.path.relpath(each, ROOT) for each in included or [path]):
            if name not in found or "-DANNULUS_SIMULATION" in told["command"]:
                found[name] = told
    return found


def may_have_unused_using(name):
    """False if each `using` names a type or a constant that the code after it, within the same
    outermost braces, names without a qualifier: that is seen without parsing all its headers."""
    code = re.sub(NOT_CODE, "", (ROOT / name).read_text())
    for using in re.finditer(r"\busing\s+(?!namespace\b|enum\b)[^=;]*?(\w*);", code):
        within = code[using.start() - 1] != "\n"
        after = code[using.end():].partition("\n}")[0] if within else code[using.end():]
        is_type_or_constant = re.match("k?[A-Z]|json$", using[1])
        if not is_type_or_constant or not re.search(rf"(?<![\w:.>]){using[1]}\b", after):
            return True
    return False


def units(roots, compiled):
    """Groups files as the build does, because parsing their common headers takes most of the time.
    Returns pairs of a compile command and its files. The command is None if the build has none."""
    users = {}
    for name in compiled:
        for header in with_headers(name, set()) if (ROOT / name).exists() else []:
            users.setdefault(header, name)
    groups = {}
    for name in roots:
        # A header that only older files include joins the unit of the first of them.
        command = compiled.get(name) or compiled.get(users.get(name))
        groups.setdefault(command["output"] if command else name, (command, []))[1].append(name)
    place = {name: number for number, name in enumerate(compiled)}
    return [(command, sorted(names, key=lambda name: place.get(name, -1)))
            for command, names in groups.values()]


def looks(roots, build, commands, unused_using):
    """Returns what clang-tidy is to parse, the files in it, and the checks, largest first."""
    chosen = units(roots, compile_commands(build))
    if unused_using:
        chosen = [(command, [name]) for command, names in chosen for name in names
                  if name.endswith(".cc") and may_have_unused_using(name)]
    listed = []
    found = []
    for number, (command, names) in enumerate(sorted(chosen, key=lambda unit: -len(unit[1]))):
        path = ROOT / names[0]
        if len(names) > 1 or path.suffix == ".h":
            path = commands / f"{number}.cc"
            path.write_text("".join(f'#include "{ROOT / name}"\n' for name in names))
        found.append((path, names, [ALONE] if unused_using else CHECKS))
        if command:
            words = re.sub(GCC_OPTIMIZATION, "", command["command"])
            listed.append({"directory": command["directory"], "file": str(path), "command":
                           words.replace(f"-c {command['file']}", f"-c {path}")})
    (commands / "compile_commands.json").write_text(json.dumps(listed))
    return found


def clang_tidy(names, build, unused_using):
    """Complaints of clang-tidy; what it found clean it is not asked again while nothing changes."""
    if names and not (build / "compile_commands.json").exists():
        return [f"{build}: has no compile commands; run: meson setup {build}"]
    clean = build / "lint-clean"
    commands = build / ("lint-using-commands" if unused_using else "lint-commands")
    for directory in (clean, commands):
        directory.mkdir(exist_ok=True)
    # A header is looked at with the files that include it, by itself if none does.
    roots = [name for name in names if name.endswith(".cc")]
    included = set()
    for name in roots:
        with_headers(name, included)
    roots += [name for name in names if name.endswith(".h") and name not in included]
    shown = "|".join(re.escape(name) for name in names)
    # Clang would take the standard library of the system's GCC, which may be older.
    gcc = Path(run(["g++", "-print-libgcc-file-name"]).stdout.strip()).parent

    def check(look):
        path, files, checks = look
        read = set()
        for name in files:
            with_headers(name, read)
        own = sorted(read.intersection(names))  # a new file elsewhere changes nothing here
        key = hashlib.sha256(b"\0".join([repr((files, own, checks, CLANG_TIDY)).encode(),
                                         *((ROOT / name).read_bytes() for name in sorted(read))]))
        stamp = clean / key.hexdigest()
        if stamp.exists():
            return []
        # A file without a compile command borrows that of any unit, which may lack exceptions.
        borrowed = [] if f'"{path}"' in listed else ["--extra-arg=-fexceptions"]
        told = run([PROGRAMS["clang-tidy"], "-p", str(commands), *CLANG_TIDY, *borrowed,
                    f"--extra-arg=--gcc-install-dir={gcc}", f"--header-filter=/({shown})$",
                    "--checks=-*," + ",".join(checks), str(path)])
        places = re.findall(r"^(/.+?)(:\d+:\d+: (?:warning|error): .*)$", told.stdout, re.M)
        found = [os.path.relpath(path, ROOT) + what for path, what in places]
        if told.returncode != 0 and not found:
            found = [f"{files}: clang-tidy ended with {told.returncode}: {told.stderr[-400:]}"]
        if not found:
            stamp.touch()
        return found

    chosen = looks(roots, build, commands, unused_using)
    listed = (commands / "compile_commands.json").read_text()
    with ThreadPoolExecutor(2) as pool:
        found = pool.map(check, chosen)
        return sorted({line for lines in found for line in lines})


def mypy(names, build):
    """Complaints of mypy, which also demands an annotation on every function."""
    checked = run(["mypy", "--strict", "--no-error-summary", f"--cache-dir={build / 'lint-mypy'}",
                   *names])
    if checked.returncode != 0 and not checked.stdout:
        return [f"mypy ended with {checked.returncode}: {checked.stderr[-400:]}"]
    return checked.stdout.splitlines()


def main():
    build = Path(sys.argv[1] if len(sys.argv) > 1 else ROOT / "build").resolve()
    complaints = []
    count = 0
    unused_using = "--unused-using" in sys.argv[2:]
    for tool, present in files().items():
        if unused_using and tool != "clang-tidy":
            continue
        program = PROGRAMS.get(tool, tool)
        if shutil.which(program) is None:
            complaints.append(f"{program} is missing: apt-get install {program}")
            continue
        excused = older(tool, present, complaints)
        names = [name for name in present if name not in excused]
        count += len(names)
        if tool == "clang-tidy":
            complaints += clang_tidy(names, build, unused_using)
        elif tool == "mypy" and names:
            complaints += mypy(names, build)
        elif names:
            # With the files that a script sources.
            options = ["-x", "-a", "-f", "gcc"] if tool == "shellcheck" else []
            complaints += run([tool, *options, *names]).stdout.splitlines()
    print("\n".join(complaints))
    print(f"{count} files, {len(complaints)} complaints")
    return 1 if complaints or not count else 0


if __name__ == "__main__":
    sys.exit(main())
