#!/usr/bin/env python3
"""Linters, over what is newer than they are: clang-tidy, shellcheck, pyflakes, mypy.

Files that were there before a linter are in its list, TOOL.older, and are not checked. A list only
shrinks: it never holds more files than in any earlier commit, nor one that is gone. So take a
renamed file's old name out for its new one, and a file out for good when you have mended it.

usage: lint.py BUILD_DIRECTORY     whose compile commands clang-tidy uses
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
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
CLANG_TIDY = ["--quiet", "--extra-arg=-Wno-unknown-warning-option",
              "--config={CheckOptions: [{key: bugprone-assert-side-effect.AssertMacros, "
              "value: 'assert,DCHECK'}]}"]


def run(command):
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True)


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


def with_headers(name, seen):
    """A file and the project's headers that it includes, directly or not."""
    if name not in seen:
        seen.add(name)
        for include in re.findall(r'^#include "([^"]+)"', (ROOT / name).read_text(), re.M):
            if (ROOT / include).exists():
                with_headers(include, seen)
    return seen


def compile_commands(build):
    """How each file is compiled. Meson has the files of a target included by one; those that are
    compiled for the simulator, too, are looked at as there, with all of their checks."""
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


def looks(roots, build, commands):
    """(what clang-tidy is to look at, the files in it, for which checks). What is compiled together
    is parsed together, but a `using` that only another file needs shows in one alone."""
    compiled = compile_commands(build)
    groups = {}
    for name in roots:
        groups.setdefault(compiled.get(name, {}).get("output", name), []).append(name)
    listed = []
    found = []

    def look(path, names, checks):
        found.append((path, names, checks))
        # A header that only older files include is compiled as the first of them is.
        users = (each for each in compiled if names[0] in with_headers(each, set()))
        user = names[0] if names[0].endswith(".cc") else next(users, None)
        if user in compiled:
            told = compiled[user]
            source = f"-x c++-header -c {path}" if path.suffix == ".h" else f"-c {path}"
            listed.append({"directory": told["directory"], "file": str(path), "command":
                           told["command"].replace(f"-c {told['file']}", source)})

    for number, names in enumerate(groups.values()):
        if len(names) == 1:
            look(ROOT / names[0], names, [*CHECKS, ALONE])
            continue
        together = commands / f"{number}.cc"
        together.write_text("".join(f'#include "{ROOT / name}"\n' for name in names))
        look(together, names, CHECKS)
        for name in names:
            if may_have_unused_using(name):
                look(ROOT / name, [name], [ALONE])
    (commands / "compile_commands.json").write_text(json.dumps(listed))
    return found


def clang_tidy(names, build):
    """Complaints of clang-tidy; what it found clean it is not asked again while nothing changes."""
    if names and not (build / "compile_commands.json").exists():
        return [f"{build}: has no compile commands; run: meson setup {build}"]
    clean = build / "lint-clean"
    commands = build / "lint-commands"
    for directory in (clean, commands):
        directory.mkdir(exist_ok=True)
    # A header is looked at with the files that include it, by itself if none does.
    roots = [name for name in names if name.endswith(".cc")]
    included = set()
    for name in roots:
        with_headers(name, included)
    roots += [name for name in names if name.endswith(".h") and name not in included]
    shown = "|".join(re.escape(name) for name in names)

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
        told = run(["clang-tidy", "-p", str(commands), *CLANG_TIDY, f"--header-filter=/({shown})$",
                    "--checks=-*," + ",".join(checks), str(path)])
        places = re.findall(r"^(/.+?)(:\d+:\d+: (?:warning|error): .*)$", told.stdout, re.M)
        found = [os.path.relpath(path, ROOT) + what for path, what in places]
        if told.returncode != 0 and not found:
            found = [f"{files}: clang-tidy ended with {told.returncode}: {told.stderr[-400:]}"]
        if not found:
            stamp.touch()
        return found

    with ThreadPoolExecutor(2) as pool:
        found = pool.map(check, looks(roots, build, commands))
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
    for tool, present in files().items():
        if shutil.which(tool) is None:
            complaints.append(f"{tool} is missing: apt-get install {tool}")
            continue
        excused = older(tool, present, complaints)
        names = [name for name in present if name not in excused]
        count += len(names)
        if tool == "clang-tidy":
            complaints += clang_tidy(names, build)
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
