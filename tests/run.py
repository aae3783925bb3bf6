#!/usr/bin/env python3
"""Builds and runs one tier of the tests, and counts test cases.

  quick    the unit tests and a few more
  default  also the linters, the specification, and one test of each kind with real processes
  long     also all tests of clusters and applications, and the sanitizers
  compat   the data, the programs and the servers of earlier releases
  full     every test

Patterns such as 'release/bench_*' and '*/consensus' choose among all tests, or among those of a
tier if one is named. Only what the chosen tests need is compiled.

The meson suites of a test say in which builds it can run:

  release  every suite but `fuzz`
  asan     `asan`: simulation and unit tests, but of what parses and prints for people, under
           AddressSanitizer and UndefinedBehaviorSanitizer
  fuzz     `fuzz`: each target for a few seconds, with libFuzzer and the same sanitizers
  tsan     `tsan`: rings, stages on threads, the embedded cluster, under ThreadSanitizer
  arm      `arm`: unit tests, simulation, old data and a cluster of both architectures, compiled
           for aarch64 and run by qemu-user

While the tests of one build run, the next is compiled with what processors they leave idle. A table
says what took how long. The last line is `N passed, N failed, N skipped`; the exit status is
non-zero if any failed.
"""

import argparse
import ctypes
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import xml.etree.ElementTree as xml
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# Instrumentation confuses the compilers' flow warnings; the release build holds warnings as errors.
# Reports name functions; line numbers would double the time to compile.
SANITIZED = ["-Dwerror=false", "-Dbuildtype=plain", "-Doptimization=1",
             "-Db_lundef=false", "-Ddpdk=disabled"]
ASAN_OPTIONS = ["-Db_sanitize=address,undefined", *SANITIZED]
ASAN_ENVIRONMENT = {"CXX": "clang++-22", "UBSAN_OPTIONS": "halt_on_error=1:print_stacktrace=1"}
JOBS = f"-j{len(os.sched_getaffinity(0))}"
CONFIGURE = 'source tools/setup; setup_configure "$@"; ninja -C "$1" build.ninja'
SYSROOT = "build-arm/sysroot"
CROSS_TOOLS = ("clang++-22", "aarch64-linux-gnu-ld", "qemu-aarch64")
# The tests of the cross build compare its programs with these of the release build.
NATIVE_PROGRAMS = ("annulus", "annulus-sim")
SHOWN = 25  # of the longest, in the table of times
PR_SET_PDEATHSIG = 1
MEMORY = "/dev/shm"
MEMORY_BYTES_MIN = 6 << 30  # for the logs of two tests, and their nodes
# Of the tests with real processes, those that bear a disk that stalls, or need one.
ON_DISK = {"durable", "durable_without_io_uring", "chaos_udp_disk", "container", "debian",
           "packages"}
# One line "passed NAME" or "failed NAME" for each test that has run; read by --resume.
VERDICTS = ROOT / "build" / "test-verdicts.txt"
GUARDS = []  # See guarded().
INTERRUPTED = threading.Event()

# The tests of each tier, as patterns of BUILD/NAME or BUILD/suite:SUITE.
QUICK = ["release/suite:unit", "release/tidy", "release/sim_few_seeds",
         "release/redis_differential"]
DEFAULT = [
    *QUICK, "release/lint", "release/docs", "release/redis_families", "release/redis_large",
    "release/suite:threads", "release/spec",
    # One test each of failover, chaos, restart from disk, old data and DPDK.
    "release/failover_udp", "release/chaos_memif", "release/durable", "release/released_log",
    "release/servers_memif", "release/sim_throughput", "release/sim_liveness",
    "release/sim_clocks", "release/sim_leases", "release/sim_everything",
    "release/sim_exchange", "release/sim_ledger", "release/sim_new_field",
    # Faults that must not pass silently.
    "release/history", "release/divergence", "release/backup_disk", "release/redis_following",
    "release/fragile_reads", "release/redis_introspection", "release/valkey_families",
    "release/lost_disk", "release/sim_founding", "release/redis_sentinel", "release/volumes",
    "release/handover", "release/service_commands",
    # The simulator covers every layer up to recovery. The others handle bytes from the network.
    "asan/sim_few_seeds", "asan/dataplane", "asan/link", "asan/packet", "asan/proxy",
]
TIERS = {
    "quick": QUICK,
    "default": DEFAULT,
    "long": [*DEFAULT, "release/lint_using", "release/spec_large", "release/suite:cluster",
             "asan/suite:asan", "tsan/suite:tsan"],
    "compat": ["release/suite:compat"],
    "full": ["*/*"],
}


@dataclass
class Build:
    name: str
    directory: str
    options: list
    suites: list
    timeout_multiplier: int = 1
    environment: dict = field(default_factory=dict)
    is_cross: bool = False


@dataclass
class Counts:
    passed: int = 0
    failed: int = 0
    skipped: int = 0
    notes: list = field(default_factory=list)
    times: list = field(default_factory=list)  # (seconds, those of processors, of what)

    def add(self, other):
        self.passed += other.passed
        self.failed += other.failed
        self.skipped += other.skipped
        self.notes += other.notes
        self.times += other.times

    def fail(self, what):
        self.failed += 1
        self.notes.append(f"FAILED  {what}")


BUILDS = [
    # Warnings do not stop tools/demo. Changing that in its directory would compile it all again.
    Build("release", "build", [] if (ROOT / "build/build.ninja").exists() else ["-Dwerror=true"],
          []),
    Build("asan", "build-asan", ["-Dfuzz=false", *ASAN_OPTIONS], ["asan"], 4, ASAN_ENVIRONMENT),
    Build("tsan", "build-tsan", ["-Db_sanitize=thread", *SANITIZED], ["tsan"], 8,
          {"TSAN_OPTIONS": "halt_on_error=1"}),
    # The fuzzer's coverage counters would slow down the compiler and every test of `asan`.
    Build("fuzz", "build-fuzz", ["-Dfuzz=true", *ASAN_OPTIONS], ["fuzz"], 4, ASAN_ENVIRONMENT),
    # More optimization would cost more time in the compiler than it saves in the emulator.
    Build("arm", "build-arm", ["-Dwerror=true", "-Doptimization=1",
                               f"--cross-file={SYSROOT}/cross.ini"], ["arm"], is_cross=True),
]


def run(command, environment, **arguments):
    return subprocess.run(command, cwd=ROOT, env={**os.environ, **environment}, **arguments)


def names_of(build, test):
    """BUILD/NAME, followed by BUILD/suite:SUITE for each suite of the test."""
    suites = [suite.replace("annulus:", "suite:") for suite in test["suite"]]
    return [f"{build.name}/{name}" for name in [test["name"], *suites]]


def matches(names, patterns):
    """Only a pattern that spells out "suite:" can match a suite: 'release/s*' matches none."""
    return any(fnmatch(name, pattern) and ("suite:" in name) == ("suite:" in pattern)
               for name in names for pattern in patterns)


class Selection:
    """The tests that the command line asks for."""

    def __init__(self, arguments):
        parser = argparse.ArgumentParser(
            prog="tools/test", description=__doc__, allow_abbrev=False,
            usage="%(prog)s [TIER] [PATTERN ...] [--skip PATTERN] [--resume] [--list]",
            formatter_class=argparse.RawDescriptionHelpFormatter)
        parser.add_argument("patterns", nargs="*", help=argparse.SUPPRESS)
        parser.add_argument("--skip", action="append", default=[], metavar="PATTERN",
                            help="leave these tests out; may be repeated")
        parser.add_argument("--resume", action="store_true",
                            help="leave out the tests that have passed since a tier was last "
                                 "started without this option")
        parser.add_argument("--list", action="store_true", help="print the tests and run none")
        options = parser.parse_intermixed_args(arguments)
        self.patterns, self.skipped, self.lists = options.patterns, options.skip, options.list
        if self.patterns and self.patterns[0] in TIERS:
            self.tier = TIERS[self.patterns.pop(0)]
        else:
            self.tier = TIERS["full" if self.patterns else "default"]
        for pattern in self.patterns + self.skipped:
            if "/" not in pattern and pattern != "*":
                parser.error(f"'{pattern}' is neither a tier ({', '.join(TIERS)}) nor a pattern "
                             f"of BUILD/NAME; for a test of that name, write '*/{pattern}'")
        self.starts_over = not (self.patterns or options.resume or options.list)
        self.passed_before = passed_tests() if options.resume else set()

    def is_everything(self):
        return self.tier is TIERS["full"] and not self.patterns and not self.skipped

    def has_build(self, build):
        return all(matches([build.name], [pattern.split("/")[0] for pattern in patterns])
                   for patterns in (self.tier, self.patterns or ["*"]))

    def has_test(self, build, test):
        names = names_of(build, test)
        return (matches(names, self.tier) and matches(names, self.patterns or ["*"])
                and not matches(names, self.skipped) and names[0] not in self.passed_before)

    def unmatched(self, build, tests):
        """The tier's entries for this build that match none of its tests. Without this check, a
        renamed test would drop out of its tier unnoticed."""
        names = [name for test in tests for name in names_of(build, test)]
        return [pattern for pattern in self.tier
                if pattern.startswith(f"{build.name}/") and not matches(names, [pattern])]


def passed_tests():
    """The tests whose latest recorded run passed."""
    lines = VERDICTS.read_text().splitlines() if VERDICTS.exists() else []
    latest = {name: verdict for verdict, name in (line.split(" ", 1) for line in lines)}
    return {name for name, verdict in latest.items() if verdict == "passed"}


def record_verdict(name, passed):
    VERDICTS.parent.mkdir(exist_ok=True)
    with VERDICTS.open("a") as file:
        file.write(f"{'passed' if passed else 'failed'} {name}\n")


def all_tests_of(build):
    """The tests that can run in this build, as meson describes them."""
    told = run(["meson", "introspect", build.directory, "--tests"], {}, check=True,
               capture_output=True).stdout
    suites = {f"annulus:{suite}" for suite in build.suites}
    return [test for test in json.loads(told)
            if (suites & set(test["suite"]) if suites else "annulus:fuzz" not in test["suite"])]


def tests_of(build, selection):
    """The chosen tests of this build. Those that may take longest come first, so that none of them
    is left for the end."""
    tests = [test for test in all_tests_of(build) if selection.has_test(build, test)]
    return sorted(tests, key=lambda test: -test["timeout"])


def configure(build):
    """As tools/demo does it, so that either may come first; but nothing that tests need is
    optional. What went wrong, if anything did."""
    script = f"tools/arm-sysroot {SYSROOT}; {CONFIGURE}" if build.is_cross else CONFIGURE
    setup = run(["bash", "-ec", script, "configure", build.directory, "-Dtests=enabled",
                 *build.options], build.environment, stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT)
    return "" if setup.returncode == 0 else setup.stdout.decode(errors="replace")


def compile_targets(build, tests, selection):
    """Builds what the tests need. The whole tier `full` builds all of the project for both
    architectures, as an installation does."""
    # Clang is faster with huge pages for its heap.
    environment = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1", **build.environment}
    if (build.is_cross or not build.suites) and selection.is_everything():
        return run(["ninja", "-C", build.directory, JOBS], environment).returncode == 0
    told = run(["meson", "introspect", build.directory, "--targets"], {}, check=True,
               capture_output=True).stdout
    files = {target["id"]: target["filename"] for target in json.loads(told)}
    wanted = sorted({os.path.relpath(name, ROOT / build.directory)
                     for test in tests for id in test["depends"] for name in files[id]})
    ninja = ["ninja", "-C", build.directory, JOBS, *wanted]  # which builds all if none are wanted
    return not wanted or run(ninja, environment).returncode == 0


def compile_native_programs():
    release = BUILDS[0]
    wrong = configure(release)
    print(wrong, end="")
    return not wrong and run(["ninja", "-C", release.directory, JOBS, *NATIVE_PROGRAMS],
                             release.environment).returncode == 0


def why_impossible(build):
    """Why this machine cannot make the build; empty if it can."""
    if not build.is_cross:
        return ""
    if platform.machine() != "x86_64":
        return "it is compared with x86-64, which this machine is not"
    if shutil.which("micromamba") is None:
        return "micromamba is missing; it downloads the C++ library of GCC 16 for aarch64"
    missing = [tool for tool in CROSS_TOOLS if shutil.which(tool) is None]
    return f"{', '.join(missing)} missing; 'tools/test full' installs them" if missing else ""


class Ahead:
    """Compiles further builds beside the tests, with what these leave of the processors. What is
    not done when the tests are, or fails, is left for the builds' own turns."""

    def __init__(self, builds, selection):
        self.begun, self.builds, self.selection = time.monotonic(), builds, selection
        self.process = None
        if not builds:
            return
        begun, tell = os.pipe()
        self.process = os.fork()
        if self.process == 0:
            self.compile(tell)
        os.close(tell)
        os.read(begun, 1)  # it is a session of its own, and can be ended as one
        os.close(begun)

    def compile(self, tell):
        try:
            os.setsid()
            os.close(tell)
            os.nice(19)
            # Each test is a session, too, and among sessions the kernel goes by this: see sched(7).
            with suppress(OSError):  # where there is no such thing
                Path("/proc/self/autogroup").write_text("19")
            for stream in (1, 2):
                os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
            signal.signal(signal.SIGTERM, self.end)
            ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
            for build in self.builds:
                if configure(build) or not compile_targets(build, tests_of(build, self.selection),
                                                           self.selection):
                    break
        finally:
            os._exit(0)

    def end(self, *_):
        """Ninja, too, which removes what is half written: wait for that, then go no further."""
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        os.killpg(0, signal.SIGTERM)

    def stop(self, counts):
        if self.process:
            os.killpg(self.process, signal.SIGTERM)
            used = os.wait4(self.process, 0)[2]
            counts.times.append((time.monotonic() - self.begun, used.ru_utime + used.ru_stime,
                                 "compiled beside tests"))
            self.process = None


def gtest_cases(path, name, counts):
    """Counts the cases of one GoogleTest program from the XML it wrote; False if it wrote none."""
    try:
        tree = xml.parse(path)
    except (OSError, xml.ParseError):
        return False
    for case in tree.iter("testcase"):
        title = f"{name}: {case.get('classname')}.{case.get('name')}"
        if case.find("failure") is not None:
            counts.fail(title)
        elif case.find("skipped") is not None:
            counts.skipped += 1
            reason = " ".join((case.find("skipped").get("message") or "no reason given").split())
            counts.notes.append(f"skipped {title}: {reason}")
        elif case.get("status") == "run":
            counts.passed += 1
    return True


@contextmanager
def guarded(group):
    """Kills the process group when the block ends, or when this program does, even by SIGKILL. A
    test is a session of its own, so no signal for this program reaches its servers and guests."""
    with subprocess.Popen(["bash", "-c", f"read -r; kill -KILL -- -{group}"],
                          stdin=subprocess.PIPE, start_new_session=True) as guard:
        GUARDS.append(guard)
        if INTERRUPTED.is_set():
            guard.stdin.close()
        yield


def interrupt(number, _):
    """Ends the running tests, so that their threads remove their files before this program ends."""
    INTERRUPTED.set()
    for guard in GUARDS:
        guard.stdin.close()
    sys.exit(128 + number)


def end_tests_on_signals():
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, interrupt)


def run_limited(command, directory, environment, seconds):
    """Output and exit status of a command, and the processors' seconds that it took; it and all it
    started are killed when time is up."""
    process = subprocess.Popen(command, cwd=directory, env={**os.environ, **environment},
                               stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                               stderr=subprocess.STDOUT, start_new_session=True)
    late = threading.Event()

    def kill():
        late.set()
        os.killpg(process.pid, signal.SIGKILL)

    with guarded(process.pid):
        limit = threading.Timer(seconds, kill)
        limit.start()
        output = process.stdout.read().decode(errors="replace")
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)  # its id is not given away yet
        limit.cancel()
        limit.join()
    _, status, used = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    code = f"killed after {seconds} s" if late.is_set() else process.returncode
    return output, code, used.ru_utime + used.ru_stime


def memory_takes_files():
    """Whether there is room, programs run from there, and O_DIRECT works, as since Linux 6.6."""
    try:
        with tempfile.NamedTemporaryFile(dir=MEMORY) as probe:
            os.close(os.open(probe.name, os.O_RDWR | os.O_DIRECT))
    except OSError:
        return False
    system = os.statvfs(MEMORY)
    available = int(Path("/proc/meminfo").read_text().split("MemAvailable:")[1].split()[0]) << 10
    return (min(system.f_bavail * system.f_frsize, available) >= MEMORY_BYTES_MIN
            and not system.f_flag & os.ST_NOEXEC)


@contextmanager
def place_for_files(test):
    """The environment by which a test with real processes has its files in memory. A shared disk
    may stall for longer than a command may take, and what is killed loses the same on both."""
    processes = any(f"annulus:{suite}" in test["suite"]
                    for suite in ("cluster", "compat", "install", "perf"))
    if (not processes or test["name"] in ON_DISK or "ANNULUS_TESTS_ON_DISK" in os.environ
            or not memory_takes_files()):
        yield {}
        return
    with tempfile.TemporaryDirectory(dir=MEMORY, ignore_cleanup_errors=True) as directory:
        os.chmod(directory, 0o755)  # some run their nodes as nobody
        yield {"TMPDIR": directory}


def run_test(build, test):
    """Runs one test program and counts its cases."""
    name = f"{build.name}/{test['name']}"
    results = ROOT / build.directory / "meson-logs" / f"{test['name'].replace(' ', '_')}.xml"
    results.unlink(missing_ok=True)
    environment = {**build.environment, **test["env"], "GTEST_OUTPUT": f"xml:{results}"}
    begun = time.monotonic()
    with place_for_files(test) as place:
        # Where meson would run it: programs among its arguments are named from there.
        output, code, used = run_limited(test["cmd"], test["workdir"] or ROOT / build.directory,
                                         environment | place,
                                         test["timeout"] * build.timeout_multiplier)
    seconds = time.monotonic() - begun
    verdict = "ok" if code == 0 else "skipped" if code == 77 else f"FAILED ({code})"
    print(f"  {name:<40} {seconds:7.1f} s  {verdict}", flush=True)

    counts = Counts(times=[(seconds, used, name)])
    counted = test["protocol"] == "gtest" and gtest_cases(results, name, counts)
    if code == 77 and not counted:
        counts.skipped += 1
        reason = (output.strip().splitlines() or ["no reason given"])[-1]
        counts.notes.append(f"skipped {name}: {reason}")
    elif code == 0 and not counted:
        counts.passed += 1
    elif code not in (0, 77):
        said = ["    | " + line for line in output.splitlines()]
        if not counts.failed:
            counts.fail("\n".join([f"{name}: ended with {code}", *said[-8:]]))
        print("\n".join(said[-60:]), flush=True)
    if code != 77:
        record_verdict(name, not counts.failed)
    return counts


def compile_build(build, selection, counts):
    """Its tests, ready to run; none if it does not compile."""
    print(f"== {build.name} ({build.directory})", flush=True)
    begun, before = time.monotonic(), os.times()
    wrong = configure(build)
    if wrong:
        print(wrong)
        counts.fail(f"{build.name}: meson setup")
        return []
    for pattern in selection.unmatched(build, all_tests_of(build)):
        counts.fail(f"{pattern}: TIERS in tests/run.py lists it, but there is no such test")
    tests = tests_of(build, selection)
    compiled = not tests or compile_targets(build, tests, selection)
    if compiled and tests and build.is_cross:
        compiled = compile_native_programs()
    used = os.times()
    counts.times.append((time.monotonic() - begun, used.children_user - before.children_user +
                         used.children_system - before.children_system, f"{build.name}: compiled"))
    if not compiled:
        counts.fail(f"{build.name}: compilation")
        return []
    return tests


def run_tests(build, tests, counts):
    """Two at a time, for many wait more than they compute, and clusters with too little time answer
    late; those that want the machine for themselves, at the end, one by one."""
    for alone, workers in ((False, 2), (True, 1)):
        those = [test for test in tests if test["is_parallel"] != alone]
        with ThreadPoolExecutor(workers) as pool:
            for counted in pool.map(lambda test: run_test(build, test), those):
                counts.add(counted)


def table(times):
    """What took longest, with the sum of all."""
    lines = ["  seconds  processors'"]
    lines += [f"{seconds:9.1f}  {used:11.1f}  {name}"
              for seconds, used, name in sorted(times, reverse=True)[:SHOWN]]
    return "\n".join([*lines, f"{'':9}  {sum(used for _, used, _ in times):11.1f}  all"])


def list_tests(builds, selection):
    for build in builds:
        if wrong := configure(build):
            print(wrong)
            return 1
        for name in sorted(test["name"] for test in tests_of(build, selection)):
            print(f"{build.name}/{name}")
    return 0


def main():
    end_tests_on_signals()
    selection = Selection(sys.argv[1:])
    chosen = [build for build in BUILDS if selection.has_build(build)]
    builds = [build for build in chosen if not why_impossible(build)]
    if selection.lists:
        return list_tests(builds, selection)
    if selection.starts_over:
        VERDICTS.unlink(missing_ok=True)
    counts = Counts()
    for build in chosen:
        if reason := why_impossible(build):
            counts.skipped += 1
            counts.notes.append(f"skipped the build {build.name}: {reason}")
    begun = time.monotonic()
    while builds:
        build = builds.pop(0)
        tests = compile_build(build, selection, counts)
        ahead = Ahead(builds if tests else [], selection)
        try:
            run_tests(build, tests, counts)
        finally:
            ahead.stop(counts)
    print(table(counts.times))
    for note in counts.notes:
        print(note)
    if selection.passed_before:
        print(f"resumed: {len(selection.passed_before)} tests had passed and are not counted")
    print(f"{time.monotonic() - begun:.0f} seconds")
    print(f"{counts.passed} passed, {counts.failed} failed, {counts.skipped} skipped", flush=True)
    return 1 if counts.failed or not (counts.passed or selection.passed_before) else 0


if __name__ == "__main__":
    sys.exit(main())
