"""The released commits, and their programs, which are built from git once and then kept.

To compare speed with a release, this prints the path of its program:

    PYTHONPATH=tests python3 tests/compat/releases.py COMMIT annulus-bench

After a release, append it to RELEASES, and store its examples with their pages of the manual:

    git archive COMMIT docs/embedding services/examples tools/example \\
        ':!*/deploying.md' ':!*/gateways.md' ':!*/flights.cc' ':!*/new_field.cc' |
        xz >tests/compat/released/examples_COMMIT.tar.xz

Then add its samples, and record their state hashes with its build; see samples.py. Record the
digest of its level in services/redis/recorded_levels_test.cc.
"""

import fcntl
import os
import re
import shutil
import subprocess
import sys

from harness import ROOT
from harness.process import run
from harness.servers import SKIPPED

# The commits, oldest first. Each has the scripts of the samples' folder that check its samples.
RELEASES = {
    "4893782": [],
    "06c1935": ["samples.py"],
    "bf9661c": ["samples.py", "samples_types.py"],
    "c91cf31": ["samples.py", "samples_types.py", "samples_users.py"],
    "1d09a289": ["samples.py", "samples_types.py", "samples_users.py", "samples_fields.py"],
    "d0db9d99": ["samples.py", "samples_types.py", "samples_users.py", "samples_fields.py"],
    "b63ff49f": ["samples.py", "samples_types.py", "samples_users.py", "samples_fields.py"],
    "17a178e0": ["samples.py", "samples_types.py", "samples_users.py", "samples_fields.py"],
}
FIRST_RELEASE, *_, LAST_RELEASE = RELEASES
# Data below this feature level is replayed, but not served.
SERVED_LEVEL_MIN = 7
# The data of the releases before 0.7 must open, but their programs need not compile.
WITH_EXAMPLES = list(RELEASES)[list(RELEASES).index("b63ff49f"):]
KEPT = ROOT / "build-releases"
RELEASED = ROOT / "tests/compat/released"
SAMPLES = ROOT.parent / "shared/compat"


def require_samples(folder=SAMPLES):
    """Returns the folder, or skips the test."""
    if not folder.exists():
        print(f"there are no samples, because {folder} does not exist")
        sys.exit(SKIPPED)
    return folder


def levels_of(program):
    """Returns the feature levels at which the program serves."""
    first, last = re.search(r"feature levels (\d+) to (\d+)", run(program, "--version")).groups()
    return range(int(first), int(last) + 1)


def require_commit(commit):
    """Skips the test if the history is incomplete. A complete history must have the commit."""
    def git(*words):
        return subprocess.run(["git", "-C", ROOT, *words], capture_output=True, text=True)
    if not (ROOT / ".git").exists():
        print(f"the release {commit} is built from git, but {ROOT} is not a git clone")
        sys.exit(SKIPPED)
    found = git("cat-file", "-e", f"{commit}^{{commit}}")
    if found.returncode != 0 and git("rev-parse", "--is-shallow-repository").stdout == "true\n":
        print(f"this shallow clone lacks the release {commit}; run 'git fetch --unshallow'")
        sys.exit(SKIPPED)
    assert found.returncode == 0, f"git cannot find the release {commit}: {found.stderr}"


def build(commit, program, lock):
    """Creates `program` in one step at the end, so an interrupted build is never used."""
    def step(*command):
        # Compilers that outlive a killed test inherit the lock, so the next build waits for them.
        subprocess.run(command, check=True, pass_fds=[lock.fileno()])
    print(f"building the release {commit}, which will be kept as {program}", flush=True)
    source = program.parent / "source"
    if source.exists():
        shutil.rmtree(source)
    # The build asks git for its version, so it needs a clone of its own, without tags.
    step("git", "clone", "--quiet", "--shared", "--no-checkout", "--no-tags", ROOT, source)
    step("git", "-C", source, "checkout", "--quiet", "--detach", commit)
    step("meson", "setup", "-Dtests=disabled", source / "build", source)
    names = sorted({"annulus", program.name})  # annulus-bench starts the annulus beside it.
    step("ninja", "-C", source / "build", f"-j{len(os.sched_getaffinity(0))}", *names)
    for name in names:
        step("sync", source / "build" / name)
        (source / "build" / name).rename(program.parent / name)
    shutil.rmtree(source)


def released_program(commit, name="annulus"):
    """Returns the path of that commit's program, and builds it if necessary."""
    program = KEPT / commit / name
    program.parent.mkdir(parents=True, exist_ok=True)
    with open(program.parent / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            require_commit(commit)
            build(commit, program, lock)
    version = subprocess.run([program.parent / "annulus", "--version"], capture_output=True,
                             text=True)
    assert commit in version.stdout, \
        f"{program} is not a working build of {commit}; remove it to have it rebuilt: {version}"
    return program


if __name__ == "__main__":
    print(released_program(*sys.argv[1:]))
