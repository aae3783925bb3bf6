#!/usr/bin/env python3
"""Counts the instructions that each stage spends on a command, using callgrind.

The counts do not depend on the load of the machine. The section "Instructions per command" of
docs/internals/measuring.md describes the method and defines each figure.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import mean

from callgrind_polls import (CALLGRIND, CIPHER_PREFIX, ENVIRONMENT, OUTSIDE_POLLS, MeasurementError,
                             Poll, Profile, read_polls, sum_without_empty_polls)
from stepped_cluster import ACCEPTORS, ClusterCase, ClusterRun, count_cluster

ROOT = Path(__file__).resolve().parent.parent
DRIVER_FOLDER = "perf/instruction_driver"
DRIVER = f"{DRIVER_FOLDER}/instruction_driver"
STEPPED_CORES = "perf/libstepped_cores.so"
# Headers that the driver includes, and their paths in earlier releases.
EARLIER_HEADERS = {"node/assembly/node.h": "node/node.h",
                   "services/kv/kv_codec.h": "statemachine/kv/kv_codec.h"}
SKIPPED = 77
FUNCTIONS_SHOWN = 25
# The limit for the busiest of eight servers assumes that at least so many GETs share a question.
READ_SHARE_MAX = 0.35
READS_PER_QUESTION_MIN = 500


@dataclass(frozen=True)
class Case:
    """One run of the driver. `batches` is a multiple of the 16 batches of its waves."""
    workload: str
    workers: int
    batch_commands: int
    batches: int
    keys: int = 100_000

    def __str__(self) -> str:
        plural = "s" if self.workers > 1 else ""
        return f"{self.workload}, {self.workers} worker{plural}, batches of {self.batch_commands}"

    def shortened(self) -> "Case":
        return replace(self, batches=16, keys=2_000)


CASES = {
    "updates-1": Case("updates", 1, 256, 512),
    "updates-8": Case("updates", 8, 256, 512),
    "updates-32": Case("updates", 32, 256, 512),
    "mixed-1": Case("mixed", 1, 256, 64),
    "mixed-8": Case("mixed", 8, 256, 64),
    "small-batches": Case("updates", 1, 50, 2048),
}
READS = ClusterCase(threads=1, commands=48_000, keys=960, log_mb=32, pipeline=500, reads=True)
CLUSTER_CASES = {
    "cluster": ClusterCase(threads=1),
    "cluster-8": ClusterCase(threads=8),
    "reads-2": replace(READS, replicas=2),
    "reads-8": replace(READS, replicas=8),
}


class Counts:
    """The instructions per command of one run, without its empty polls."""

    def __init__(self, case: Case, polls: Iterable[Poll]) -> None:
        self.commands = case.batches * case.batch_commands
        self.profiles = sum_without_empty_polls(polls)
        totals = {account: profile.functions.total() / self.commands
                  for account, profile in self.profiles.items()}
        self.workers = [totals.pop(name) for name in list(totals) if name.startswith("worker")]
        if len(self.workers) != case.workers:
            raise MeasurementError(f"{case}: {len(self.workers)} stages named worker* did work")
        if missing := {"client", "receiving", "sending"} - totals.keys():
            raise MeasurementError(f"{case}: nothing was counted for {', '.join(sorted(missing))}")
        self.client = totals.pop("client")
        self.receiving = totals.pop("receiving")
        self.sending = totals.pop("sending")
        # A replica has one of each stage that is neither its learner nor a worker.
        self.other_stages = sum(totals.values())

    def busiest(self) -> float:
        return max(self.workers)

    def serial(self) -> float:
        """The work after ordering that more workers would not share. It needs several workers."""
        excess = self.busiest() - mean(sorted(self.workers)[:-1])
        return self.other_stages + self.sending + excess

    def after_ordering(self) -> float:
        return self.other_stages + sum(self.workers) + self.sending

    def replica(self) -> float:
        return self.receiving + self.after_ordering()


class ClusterCounts:
    """The instructions of one run of a cluster, without its empty polls."""

    def __init__(self, case: ClusterCase, run: ClusterRun) -> None:
        if case.reads and run.questions == 0:
            raise MeasurementError("the replicas counted no read_index.questions for the GETs")
        self.reads = case.reads
        self.questions = run.questions
        self.commands = case.commands
        self.servers = run.servers
        self.kinds: dict[str, Profile] = defaultdict(Profile)  # "worker" includes "worker2"
        self.all_stages = Profile()
        for i, (server, stages) in enumerate(run.servers.items()):
            expected = {"learner", "worker", "proxy"} if i < case.replicas else set()
            if i < ACCEPTORS and not case.reads:
                expected.add("acceptor")
            if missing := expected - stages.keys():
                raise MeasurementError(f"{server}: nothing was counted for {sorted(missing)}")
            for stage, profile in stages.items():
                self.kinds[stage.rstrip("0123456789")].add(profile)
                if stage != OUTSIDE_POLLS:
                    self.all_stages.add(profile)

    def total(self) -> float:
        return self.all_stages.without_cipher() / self.commands

    def busiest(self) -> tuple[float, str]:
        return max((profile.without_cipher() / self.commands, f"{server} {stage}")
                   for server, stages in self.servers.items()
                   for stage, profile in stages.items() if stage != OUTSIDE_POLLS)

    def busiest_server(self) -> tuple[float, str]:
        """Adds up all stages of each server, with the cipher."""
        return max((sum(profile.functions.total() for stage, profile in stages.items()
                        if stage != OUTSIDE_POLLS) / self.commands, server)
                   for server, stages in self.servers.items())


def measure(driver: Path, case: Case) -> Counts:
    arguments = [case.workload, case.workers, case.batch_commands, case.batches, case.keys]
    with tempfile.TemporaryDirectory(prefix="annulus-instructions-") as directory:
        output = Path(directory, "callgrind.out")
        run = subprocess.run(
            [*CALLGRIND, "--collect-atstart=no", f"--callgrind-out-file={output}", str(driver),
             *map(str, arguments)],
            env={**os.environ, **ENVIRONMENT}, capture_output=True, text=True)
        if "unhandled instruction bytes" in run.stderr:
            raise MeasurementError(f"valgrind does not know an instruction in {driver}. It "
                                   "supports no AVX-512; build with -Dmarch=x86-64-v3")
        if run.returncode != 0:
            raise MeasurementError(f"{case}: the driver failed ({run.returncode}):\n{run.stderr}")
        with output.open() as lines:
            return Counts(case, read_polls(lines))


def run_build_step(*command: str | Path) -> str:
    run = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if run.returncode != 0:
        raise MeasurementError(f"{' '.join(map(str, command))} failed:\n{run.stdout[-4000:]}")
    return run.stdout


def built(build: Path, target: str) -> Path:
    if not (build / target).exists():
        raise MeasurementError(f"{build / target} is missing; run: ninja -C {build} {target}")
    return build / target


def read_march(build: Path) -> str:
    """Returns the CPU target of a build, and refuses builds whose counts would mean nothing."""
    path = build / "meson-info/intro-buildoptions.json"
    if not path.exists():
        raise MeasurementError(f"{build} is not a build directory; name one with --build")
    options = {option["name"]: option["value"] for option in json.loads(path.read_text())}
    if options["buildtype"] != "release" or options["b_sanitize"] not in ("none", []):
        raise MeasurementError(f"{build} is not a release build without sanitizers")
    return str(options["march"])


def unpack(commit: str, tree: Path) -> None:
    """Unpacks a commit into a new or empty directory, unless an earlier run has done so."""
    commit_id = run_build_step("git", "-C", ROOT, "rev-parse", "--verify", f"{commit}^{{commit}}")
    stamp = tree / "unpacked-commit"
    if stamp.exists() and stamp.read_text() == commit_id:
        return
    tree.mkdir(parents=True, exist_ok=True)
    if any(tree.iterdir()):
        raise MeasurementError(f"{tree} holds something other than {commit}; use another directory")
    with tempfile.NamedTemporaryFile(suffix=".tar") as archive:
        run_build_step("git", "-C", ROOT, "archive", "--output", archive.name, commit_id.strip())
        run_build_step("tar", "-xf", archive.name, "-C", tree)
    stamp.write_text(commit_id)


def build_base(arguments: argparse.Namespace, march: str, target: str) -> Path:
    """Builds the program of the commit --base, or the present driver with its libraries."""
    commit = arguments.base
    tree: Path = (arguments.base_tree or arguments.build / f"base-{commit}").resolve()
    unpack(commit, tree)
    shutil.copytree(ROOT / DRIVER_FOLDER, tree / DRIVER_FOLDER, dirs_exist_ok=True)
    for present, earlier in EARLIER_HEADERS.items():
        if not (tree / present).exists():
            (tree / present).parent.mkdir(exist_ok=True)
            (tree / present).write_text(f'#include "{earlier}"\n')
    (tree / "perf/meson.build").write_text("subdir('instruction_driver')\n")
    build = tree / "build"
    again = ["--reconfigure"] if (build / "build.ninja").exists() else []
    run_build_step("meson", "setup", *again, build, tree, "-Dtests=disabled", "-Ddpdk=auto",
                   f"-Dmarch={march}")
    run_build_step("ninja", "-C", build, target)
    return build / target


def print_stages(results: dict[str, Counts]) -> None:
    columns = ["client", "receiving", "other stages", "busiest worker", "least busy",
               "all workers", "sending", "replica"]
    width = max(map(len, ["instructions per command", *results]))
    print(f"{'instructions per command':{width}}", *columns, sep="  ")
    for name, counts in results.items():
        row = [counts.client, counts.receiving, counts.other_stages, counts.busiest(),
               min(counts.workers), sum(counts.workers), counts.sending, counts.replica()]
        print(f"{name:{width}}",
              *(f"{value:{len(column)}.1f}" for column, value in zip(columns, row)), sep="  ")


def summarize(results: dict[str, Counts]) -> Iterator[tuple[str, str]]:
    """Yields the name and value of each figure whose cases were run."""
    if "updates-8" in results:
        yield "serial instructions per command, 8 workers", f"{results['updates-8'].serial():.1f}"
    for several, single, description in [
            ("updates-8", "updates-1", "8 workers"), ("updates-32", "updates-1", "32 workers"),
            ("mixed-8", "mixed-1", "8 workers, TTLs and transactions")]:
        if several in results and single in results:
            share = results[several].busiest() / results[single].busiest()
            yield f"busiest worker's share, {description}", f"{share:.3f} (1/{1 / share:.1f})"
    for name, counts in results.items():
        if name.startswith("small-batches"):
            suffix = name.removeprefix("small-batches")
            yield (f"instructions per command, 1 worker, batches of 50{suffix}",
                   f"{counts.after_ordering():.1f} ({counts.replica():.1f} with receiving)")


def print_profile(title: str, profile: Profile, commands: int, count: int | None = None) -> None:
    """Prints the functions that take at least half an instruction per command."""
    print(f"\n{title}:")
    shown = [(function, cost) for function, cost in profile.functions.most_common()
             if cost >= commands / 2 and not function.startswith(CIPHER_PREFIX)]
    for function, cost in shown[:count]:
        print(f"{cost / commands:8.1f}  {function.replace('annulus::', '')[:90]}")


def print_replicas(results: dict[str, Counts], functions: bool) -> None:
    print_stages(results)
    print()
    for name, value in summarize(results):
        print(f"{name + ':':62}{value}")
    for name, counts in results.items() if functions else []:
        groups: dict[str, Profile] = defaultdict(Profile)
        for account, profile in counts.profiles.items():
            groups["all workers" if account.startswith("worker") else account].add(profile)
        for group, profile in groups.items():
            print_profile(f"{name}, {group}", profile, counts.commands)


def print_cluster(name: str, counts: ClusterCounts, functions: bool) -> None:
    def print_row(title: str, values: Iterable[int]) -> None:
        print(f"{title:16}", *(f"{value / counts.commands:9.1f}" for value in values))

    kind = "GET" if counts.reads else "SET"
    print(f"\n{name}: instructions per {kind} of the cluster; only the last column has the cipher")
    print(f"{'':16}", *(f"{column:>9}" for column in [*counts.servers, "all", "cipher"]))
    for stage in sorted({stage for stages in counts.servers.values() for stage in stages},
                        key=lambda stage: (stage == OUTSIDE_POLLS, stage)):
        profiles = [stages.get(stage, Profile()) for stages in counts.servers.values()]
        costs = [profile.without_cipher() for profile in profiles]
        print_row(stage, [*costs, sum(costs), sum(profile.cipher() for profile in profiles)])
    print(f"all stages: {counts.total():.1f}, and "
          f"{counts.all_stages.cipher() / counts.commands:.1f} in the cipher")
    print("busiest stage: {:.1f} ({})".format(*counts.busiest()))
    print("busiest server, with the cipher: {:.1f} ({})".format(*counts.busiest_server()))
    if counts.reads:
        print(f"GETs for each question to the acceptors: {counts.commands / counts.questions:.0f}")
    if functions:
        print_profile(f"{name}, all stages", counts.all_stages, counts.commands, FUNCTIONS_SHOWN)
        for kind, profile in sorted(counts.kinds.items()):
            print_profile(f"{name}, {kind}", profile, counts.commands, FUNCTIONS_SHOWN)


def write_profiles(directory: Path, name: str, counts: ClusterCounts) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    profiles = {"all": counts.all_stages, **counts.kinds}
    profiles |= {f"{server}.{stage}": profile for server, stages in counts.servers.items()
                 for stage, profile in stages.items()}
    for part, profile in profiles.items():
        profile.write(directory / f"callgrind.out.{name}.{part}".replace(" ", "-"))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=ROOT / "build",
                        help="the build directory (default: build)")
    parser.add_argument("--case", action="append", choices=[*CASES, *CLUSTER_CASES],
                        help="run only this case; may be repeated (default: all but the clusters)")
    parser.add_argument("--base", metavar="COMMIT",
                        help="also build this commit, and run small-batches or cluster with it")
    parser.add_argument("--base-tree", type=Path, metavar="DIRECTORY",
                        help="where COMMIT is unpacked and built, unless it is there already "
                             "(default: base-COMMIT in the build directory)")
    parser.add_argument("--program", type=Path, metavar="FILE",
                        help="run the cluster cases with this annulus (default: the build's)")
    parser.add_argument("--commands", type=int, metavar="N",
                        help="commands that a cluster case counts (default: "
                             f"{ClusterCase.commands} SETs or {READS.commands} GETs)")
    parser.add_argument("--pipeline", type=int, metavar="N",
                        help="commands in a pipeline of a cluster case (default: "
                             f"{ClusterCase.pipeline} SETs or {READS.pipeline} GETs)")
    parser.add_argument("--profiles", type=Path, metavar="DIRECTORY",
                        help="write callgrind files of the cluster cases there, one for each stage")
    parser.add_argument("--functions", action="store_true",
                        help="also print the instructions of each function")
    parser.add_argument("--smoke", action="store_true",
                        help="run each case briefly, and fail if a replica's counts do not repeat")
    arguments = parser.parse_args()
    if any(count is not None and count < 1 for count in (arguments.commands, arguments.pipeline)):
        parser.error("--commands and --pipeline must be at least 1")
    arguments.build = arguments.build.resolve()
    arguments.case = arguments.case or list(CASES)
    return arguments


def measure_replicas(arguments: argparse.Namespace, march: str) -> dict[str, Counts]:
    runs = {name: (built(arguments.build, DRIVER), CASES[name])
            for name in arguments.case if name in CASES}
    if arguments.base and runs:
        driver = build_base(arguments, march, DRIVER)
        runs[f"small-batches at {arguments.base}"] = (driver, CASES["small-batches"])
    results = {}
    for name, (driver, case) in runs.items():
        results[name] = measure(driver, case.shortened() if arguments.smoke else case)
        if arguments.smoke:
            first, second = results[name].replica(), measure(driver, case.shortened()).replica()
            if abs(first - second) > first / 1000:
                raise MeasurementError(f"{case}: two runs counted {first:.1f} and {second:.1f}")
    return results


def measure_clusters(arguments: argparse.Namespace,
                     march: str) -> Iterator[tuple[str, ClusterCounts]]:
    runs = {name: (arguments.program or built(arguments.build, "annulus"), CLUSTER_CASES[name])
            for name in arguments.case if name in CLUSTER_CASES}
    if arguments.base and runs:
        program = build_base(arguments, march, "annulus")
        runs[f"cluster at {arguments.base}"] = (program, CLUSTER_CASES["cluster"])
    for name, (program, case) in runs.items():
        case = replace(case, commands=arguments.commands or case.commands,
                       pipeline=arguments.pipeline or case.pipeline)
        case = case.shortened() if arguments.smoke else case
        run = count_cluster(program.resolve(), built(arguments.build, STEPPED_CORES), case)
        yield name, ClusterCounts(case, run)


def check_read_scaling(two: ClusterCounts, eight: ClusterCounts) -> None:
    share = eight.busiest_server()[0] / two.busiest_server()[0]
    print(f"\nwith 8 replicas, the busiest server spends {share:.3f} of its instructions with 2")
    shared = min(each.commands / each.questions for each in (two, eight))
    if shared < READS_PER_QUESTION_MIN:
        print(f"fewer than {READS_PER_QUESTION_MIN} GETs shared a question; raise --pipeline")
    if share > READ_SHARE_MAX:
        raise MeasurementError(f"that is more than {READ_SHARE_MAX}; --functions shows the costs")


def report(arguments: argparse.Namespace) -> None:
    march = read_march(arguments.build)
    if replicas := measure_replicas(arguments, march):
        print_replicas(replicas, arguments.functions)
    clusters = {}
    for name, counts in measure_clusters(arguments, march):
        print_cluster(name, counts, arguments.functions)
        if arguments.profiles:
            write_profiles(arguments.profiles, name, counts)
        clusters[name] = counts
    if {"reads-2", "reads-8"} <= clusters.keys():
        check_read_scaling(clusters["reads-2"], clusters["reads-8"])
    if arguments.base and "cluster" in clusters:
        ratio = clusters["cluster"].total() / clusters[f"cluster at {arguments.base}"].total()
        print(f"\nthe cluster spends {ratio:.3f} of the instructions of {arguments.base}")


def main() -> int:
    arguments = parse_arguments()
    if shutil.which("valgrind") is None:
        print("valgrind is missing: apt-get install valgrind")
        return SKIPPED
    try:
        report(arguments)
    except MeasurementError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
