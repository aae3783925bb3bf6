#!/usr/bin/env python3
"""Installs the build into an empty directory, and does there what docs/embedding/services.md says:
every command of that page, in its order. Also, that its code is that of the examples, that the
public headers mix with all others and with macros of one's own, and that CMake finds them; that
compatible.cc compiles and links; and that the examples of earlier releases still work. Those are
kept unchanged in released/, as `git archive` wrote them.

usage: install.py BUILD_DIRECTORY SOURCE_DIRECTORY
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.dev import Dev
from harness.process import Process, has_ready_line

LISTS = """cmake_minimum_required(VERSION 3.18)
project(headers CXX)
find_package(annulus REQUIRED)
add_executable(headers headers.cc)
target_link_libraries(headers annulus::annulus)
"""


class Installed:
    def __init__(self, build, source, place):
        self.place = place
        subprocess.run(["meson", "install", "-C", build, "--no-rebuild", "--quiet", "--destdir",
                        place], check=True)
        descriptions = list(Path(place).rglob("annulus.pc"))
        assert len(descriptions) == 1, f"one annulus.pc is installed, found {descriptions}"
        self.libdir = descriptions[0].parent.parent
        # As if it had been configured for this place.
        text = descriptions[0].read_text()
        descriptions[0].write_text(re.sub("^prefix=", f"prefix={place}", text, flags=re.M))
        self.environment = {**os.environ, "PKG_CONFIG_PATH": str(descriptions[0].parent)}
        self.start_with_examples(Path(source))

    def start_with_examples(self, source: Path) -> None:
        """Later commands run in a new directory that holds only the examples of `source`."""
        self.home = tempfile.mkdtemp(dir=self.place)
        for example in (source / "tools/example").glob("*.cc"):
            shutil.copy(example, self.home)

    def run(self, command):
        subprocess.run(["bash", "-ec", command], check=True, timeout=120, cwd=self.home,
                       env=self.environment)

    def start(self, command):
        """What runs until it is told to end, once it is ready, or waits for other nodes."""
        process = Process(["bash", "-ec", f"exec {command}"], cwd=self.home, env=self.environment,
                          stderr=None)
        process.wait_for("'ready' or what it waits for",
                         lambda output: has_ready_line(output) or ": waits for " in output)
        return process


def shows_examples(page, examples):
    """The page's code is what is built here."""
    whole = "\n".join(path.read_text() for path in examples.glob("*.cc"))
    shown = re.findall(r"^```cpp\n(.*?)^```$", page.read_text(), re.M | re.S)
    assert shown and all(code in whole for code in shown), "its code is in no example"


def follow(page, installed):
    """Every command of the page. What it has in /tmp is in the test's own directory."""
    cluster = None
    text = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.M | re.S)
    commands = re.findall(r"^ {4}(\S.*)$", text, re.M)
    assert len(commands) > 5, commands
    running = []
    try:
        for command in commands:
            command = command.replace("/tmp/", f"{installed.home}/data-")
            if " dev " in command:
                stop(running)
                cluster = command.split("--dir ")[1].split()[0]
                running.append(installed.start(command))
            elif " node " in command:
                if "--bootstrap" in command:
                    stop(running)  # its configuration is that of `dev`
                    shutil.copy(f"{cluster}/cluster.toml", installed.home)
                    shutil.rmtree(cluster)  # its machine is a new one
                    Path(cluster).mkdir()
                running.append(installed.start(command))
            else:
                installed.run(command)
    finally:
        stop(running)


def stop(running):
    while running:
        running.pop().stop(30)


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
    """Programs get it, unless they opt out as docs/operating/install.md says.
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


def unpack_examples(source: str, commit: str, installed: Installed) -> Path:
    """Returns the tree of a release's examples, which later commands then build."""
    tree = Path(installed.place, commit)
    shutil.unpack_archive(Path(source, f"tests/install/released/examples_{commit}.tar.xz"), tree)
    installed.start_with_examples(tree)
    return tree


def released_examples_work(source: str, installed: Installed) -> None:
    """Each is built and run with the commands that its release gave."""
    unpack_examples(source, "4893782", installed)
    installed.run("c++ -std=c++20 counter.cc $(pkg-config --cflags --libs annulus); ./a.out")
    for commit in ("06c1935", "bf9661c"):
        tree = unpack_examples(source, commit, installed)
        follow(tree / "docs/embedding.md", installed)  # where these releases have the page
        # The order book is a service without a program.
        installed.run(f"c++ -std=c++20 -c -I{tree} {tree}/statemachine/examples/order_book.cc "
                      "$(pkg-config --cflags annulus)")
    released_client_works(installed)


def released_client_works(installed: Installed) -> None:
    """The native client among the examples that were unpacked last reaches an installed cluster."""
    installed.run("c++ -std=c++20 -o kv_client kv_client.cc $(pkg-config --cflags --libs annulus)")
    program = next(Path(installed.place).rglob("bin/annulus"))
    with Dev(program, "--processes", "--transport", "udp",
             directory=f"{installed.home}/cluster").wait_until_ready() as dev:
        installed.run("./kv_client cluster/cluster.toml")
        assert (dev.cli("get", "greeting"), dev.cli("get", "visits")) == ("hello", "1000")


def main():
    build, source = sys.argv[1:3]
    with tempfile.TemporaryDirectory(prefix="annulus-install-") as place:
        installed = Installed(build, source, place)
        page = Path(source, "docs/embedding/services.md")
        shows_examples(page, Path(source, "tools/example"))
        follow(page, installed)
        older_standard_is_one_error(installed)
        programs_keep_compiling(source, installed)
        released_examples_work(source, installed)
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
