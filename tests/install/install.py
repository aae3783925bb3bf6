#!/usr/bin/env python3
"""Installs the build into an empty directory, and does there what docs/embedding says:
every command of its pages, in order. Also, that their code is that of the examples, that the
public headers mix with all others and with macros of one's own, and that CMake finds them; and that
compatible.cc compiles and links. The pages compile as C++23, and the other checks as C++20, which
the headers must remain.

usage: install.py BUILD_DIRECTORY SOURCE_DIRECTORY
"""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.dev import Dev
from harness.installed import Installed, follow

LISTS = """cmake_minimum_required(VERSION 4.4)
project(headers CXX)
set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_EXTENSIONS OFF)
find_package(annulus REQUIRED)
add_executable(headers headers.cc)
target_link_libraries(headers annulus::annulus)
"""


def shows_examples(pages, examples):
    """The pages' code is what is built here."""
    whole = "\n".join(path.read_text() for path in examples.rglob("*.[ch]*"))
    text = "".join(page.read_text() for page in pages)
    shown = re.findall(r"^```cpp\n(.*?)^```$", text, re.M | re.S)
    assert shown and all(code in whole for code in shown), "its code is in no example"


def readme_service_works(program):
    with Dev(program).wait_until_ready() as dev:
        replies = [dev.cli("SERVICE.CALL", "flights", "LH400", seat) for seat in ("1A", "1A", "1B")]
        assert replies == ["1", "REFUSED taken", "2"], replies


def headers_mix(installed):
    """A program keeps its own CHECK macro, and may include any header after annulus/service.h."""
    root = next(Path(installed.place).rglob("include/annulus"))
    public = sorted((root / "annulus").glob("*.h"))
    assert len(public) == 5, public
    others = sorted(set(root.rglob("*.h")) - set(public))
    lines = ["#define CHECK 17", "#include <annulus/service.h>",
             *(f'#include "{path.relative_to(root)}"' for path in others),
             *(f"#include <annulus/{path.name}>" for path in public),
             "static_assert(CHECK == 17);",
             "int main() { return annulus::tools::service_names().size() == 2 ? 0 : 1; }"]
    Path(installed.home, "headers.cc").write_text("\n".join(lines) + "\n")
    Path(installed.home, "CMakeLists.txt").write_text(LISTS)
    installed.run(f"cmake -S . -B cmake -Dannulus_DIR={installed.libdir}/cmake/annulus >cmake.log")
    installed.run("cmake --build cmake >cmake.log || { cat cmake.log; exit 1; }")
    installed.run("cmake/headers")


def jemalloc_is_optional(installed: Installed) -> None:
    """Programs get it, unless they opt out as docs/internals/building.md says.
    Runs after headers_mix()."""
    installed.run("ldd cmake/headers | grep libjemalloc")
    installed.run("cmake -B cmake -DANNULUS_JEMALLOC=OFF . >cmake.log; cmake --build cmake "
                  ">cmake.log; cmake/headers; ! ldd cmake/headers | grep libjemalloc")
    installed.run("c++ -std=c++20 -c seats.cc $(pkg-config --cflags annulus)")
    link = "c++ seats.o $(pkg-config {} --libs annulus); ./a.out --help >/dev/null; "
    installed.run(link.format("") + "ldd a.out | grep libjemalloc")
    installed.run(link.format("--define-variable=allocator=-lc") + "! ldd a.out | grep libjemalloc")


def older_standard_is_one_error(installed):
    """Which says what is needed."""
    for header in ("client", "cluster", "main", "service", "testing"):
        Path(installed.home, "older.cc").write_text(f"#include <annulus/{header}.h>\n")
        told = subprocess.run(
            ["bash", "-c", "c++ -std=c++17 -fsyntax-only older.cc $(pkg-config --cflags annulus)"],
            cwd=installed.home, env=installed.environment, capture_output=True, text=True)
        assert told.stderr.count("error:") == 1 and "needs C++20" in told.stderr, told.stderr


def programs_keep_compiling(source, installed):
    """Also those that take warnings for errors."""
    shutil.copy(Path(source, "tests/install/compatible.cc"), installed.home)
    installed.run("c++ -std=c++20 -Wall -Wextra -Werror -o compatible compatible.cc "
                  "$(pkg-config --cflags --libs annulus)")


def main():
    build, source = sys.argv[1:3]
    with tempfile.TemporaryDirectory(prefix="annulus-install-") as place:
        installed = Installed(build, source, place)
        pages = [Path(source, f"docs/embedding/{name}.md")
                 for name in ("testing", "services", "state-machines", "segments")]
        shows_examples(pages, Path(source, "tools/example"))
        follow(pages, installed)
        installed.run("c++ -std=c++20 -o flights flights.cc $(pkg-config --cflags --libs annulus)")
        readme_service_works(f"{installed.home}/flights")
        older_standard_is_one_error(installed)
        programs_keep_compiling(source, installed)
        if shutil.which("cmake"):
            headers_mix(installed)
            jemalloc_is_optional(installed)
        else:
            print("not tried, for there is no cmake: the headers with CMake, and the allocator")
        binaries = list(Path(place).rglob("bin/annulus"))
        subprocess.run([binaries[0], "--help"], check=True, stdout=subprocess.DEVNULL, timeout=20)
    return 0


if __name__ == "__main__":
    sys.exit(main())
