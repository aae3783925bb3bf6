#!/usr/bin/env python3
"""Annulus builds without warnings on Debian 13, with its newer libraries and this machine's GCC,
and runs there: a cluster of processes on memif devices serves redis-cli, and a program links by
annulus.pc. The packages of tools/test can be installed there too.

usage: debian13.py SOURCE_DIRECTORY
"""

import shutil
import sys
from pathlib import Path

from harness.fresh_machine import FreshMachine, compiler_prefix, isolate

BUILD_SECONDS = 3000


def is_not_source(directory, names):
    """For copytree(): what is hidden, and build directories."""
    return [name for name in names
            if name.startswith((".", "build")) and Path(directory, name).is_dir()
            or Path(directory, name, "build.ninja").exists()]


def main():
    isolate()
    compiler = compiler_prefix()
    machine = FreshMachine("trixie")
    machine.install()
    shutil.copytree(sys.argv[1], machine.home / "annulus", ignore=is_not_source)
    machine.run('source annulus/tools/setup\n'
                'apt-get --simulate install "${setup_build_packages[@]}" '
                '"${setup_test_packages[@]}" "${setup_arm_packages[@]}"\n'
                'apt-get install "${setup_build_packages[@]}" redis-tools', timeout=900)
    machine.run("annulus/tools/lua-source lua")  # This fills the cache while there is a network.
    machine.install_compiler(compiler)
    machine.boot()
    versions = machine.run("g++ -dumpversion; pkg-config --modversion libdpdk").split()
    print("GCC {}, DPDK {}".format(*versions), flush=True)
    assert int(versions[0].split(".")[0]) >= 16 and versions[1].startswith("24.11"), versions

    machine.run("CXX=g++ meson setup build annulus -Doptimization=0 -Dwerror=true -Ddpdk=enabled "
                "-Dtests=disabled")
    machine.run("ninja -C build -k 0 -j $(nproc) --quiet annulus libannulus.a", BUILD_SECONDS)
    machine.run("g++ -std=c++23 -I annulus annulus/tools/example/seats.cc -o seats -L build "
                "$(pkg-config --libs build/meson-private/annulus.pc)\n./seats --help", 900)

    machine.start("build/annulus dev --processes --transport memif --dir /tmp/cluster --port 6379",
                  ["ready\n"])
    told = machine.run("redis-cli -r 200 INCR counter | tail -n 1")
    assert told == "200\n", told
    machine.run("head -c 200000 /dev/urandom >value; redis-cli -x SET long <value\n"
                "redis-cli GET long | cmp --bytes 200000 - value")
    machine.stop()
    return 0


if __name__ == "__main__":
    sys.exit(main())
