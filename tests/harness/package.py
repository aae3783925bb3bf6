"""The Debian package `annulus`, for tests that install it."""

import shutil
from pathlib import Path

from harness.process import run

SOURCE = Path(__file__).resolve().parents[2]


def make_package(built, directory):
    """Puts the package into a new directory, and returns its path. `built` is a build directory, or
    a package that was made before."""
    directory.mkdir()
    if Path(built).is_file():
        shutil.copy(built, directory / "annulus_given.deb")
    else:
        run(SOURCE / "tools/package", Path(built).resolve(), directory, timeout=None)
    [package] = directory.glob("annulus_*.deb")
    return package
