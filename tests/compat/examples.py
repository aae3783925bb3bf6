#!/usr/bin/env python3
"""The examples of every release from 0.7 on build and work against this build's installed library.
They are kept unchanged in released/, with the pages of the manual that gave their commands.

usage: examples.py BUILD_DIRECTORY
"""

import shutil
import sys
from pathlib import Path

from harness import ROOT
from harness.dev import Dev
from harness.installed import Installed, follow
from harness.process import workspace
from releases import RELEASED, WITH_EXAMPLES


def order_book_works(installed, tree):
    """This service has no program, so the unit tests of its release run it."""
    installed.run(f"c++ -std=c++20 -o order_book -I{tree} {tree}/*/examples/order_book*.cc "
                  "$(pkg-config --cflags --libs annulus gtest_main); ./order_book --gtest_brief=1")


def native_client_works(installed):
    installed.run("c++ -std=c++20 -o kv_client kv_client.cc $(pkg-config --cflags --libs annulus)")
    program = next(Path(installed.place).rglob("bin/annulus"))
    with Dev(program, "--processes", "--transport", "udp",
             directory=f"{installed.home}/cluster").wait_until_ready() as dev:
        installed.run("./kv_client cluster/cluster.toml")
        assert (dev.cli("get", "greeting"), dev.cli("get", "visits")) == ("hello", "1000")


def examples_work(installed, commit):
    tree = Path(installed.place, commit)
    shutil.unpack_archive(RELEASED / f"examples_{commit}.tar.xz", tree)
    installed.start_with_examples(tree)
    follow(sorted(tree.rglob("*.md")), installed)
    native_client_works(installed)
    for example in Path(installed.home).glob("*.cc"):
        assert example.with_suffix("").exists(), f"nothing has built {example.name} of {commit}"
    order_book_works(installed, tree)


def main():
    with workspace() as place:
        installed = Installed(sys.argv[1], ROOT, place)
        for commit in WITH_EXAMPLES:
            print(f"== the examples of {commit}", flush=True)
            examples_work(installed, commit)


if __name__ == "__main__":
    main()
