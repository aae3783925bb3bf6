#!/usr/bin/env python3
"""Runs a program of unit tests under emulation. The cases that need something that qemu-user lacks
are left out, and are reported as skipped with that reason.

usage: unit_tests.py NAME EMULATE PROGRAM FILE...
"""

import os
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as xml
from pathlib import Path

# qemu-user never frees its records of mappings, and the cases of a large program would fill memory.
CASES_PER_PROCESS = 40
# Each of these cases restarts whole clusters, which leaves over 500 MiB of such records.
FEWER_CASES_PER_PROCESS = {"recoverer": 3}
# One of these cases maps terabytes, a table at a time. In a small address space, qemu-user reuses
# the addresses and their records, which makes mapping slower.
SMALL_ADDRESS_SPACE = {"collections": {"QEMU_RESERVED_VA": "256G"}}
# By program, the cases that cannot run, each with its reason.
SKIPPED = {
    "dataplane": {
        "UdpTransport.AMutedMemberGetsNoMulticastWhileOthersOfItsMachineDo":
            "qemu-user lacks IP_MULTICAST_ALL",
        "UdpTransport.CountsWhatTheKernelDropsForWantOfRoom": "qemu-user lacks SO_MEMINFO",
    },
    "dpdk_start": {
        "StartErrors.SecondProcessWithTheSamePrefix":
            "it starts its own program, which the kernel cannot run",
    },
    "recovery": {
        "DirectoryTest.ANewDirectoryIsDurableWithAllAboveIt": "qemu-user lacks ptrace()",
        "UringDiskTest.ThreadsTakeOverWhicheverCallIsRefused": "qemu-user lacks seccomp filters",
        "UringDiskTest.ThreadsReportNoWriteAsDoneWithoutItsSync": "qemu-user lacks seccomp filters",
        "UringDiskTest.WhyThereIsNoRoomIsWhatTheSystemSays": "qemu-user lacks seccomp filters",
        "UringDiskTest.WritesSucceedWhenTheKernelGetsNoThreadForThem":
            "it is about the kernel's io_uring, which qemu-user lacks",
    },
    "slow_command_watch": {
        "SlowCommandWatchTest.NamesTheCommandThatAnyServiceHasReachedWithinACall":
            "qemu-user lacks process_vm_readv()",
    },
    "statemachine": {
        "SegmentStore.HasTheMemoryOfItsNextSegmentsTouchedByAnotherThread":
            "qemu-user ignores MADV_POPULATE_WRITE",
    },
}


def skipped_suite(skipped):
    suite = xml.Element("testsuite", name="NotEmulated")
    for name, reason in skipped.items():
        group, case = name.split(".")
        element = xml.SubElement(suite, "testcase", classname=group, name=case, status="run")
        xml.SubElement(element, "skipped", message=reason)
    return suite


def count_shards(program, command):
    listed = subprocess.check_output([*command, "--gtest_list_tests", "--gtest_output="], text=True)
    cases = sum(line.startswith("  ") for line in listed.splitlines())
    return 1 + cases // FEWER_CASES_PER_PROCESS.get(program, CASES_PER_PROCESS)


def run_shard(command, shard, shards, report):
    """Adds the shard's cases to the report, and returns its exit status."""
    sharding = {"GTEST_SHARD_INDEX": str(shard), "GTEST_TOTAL_SHARDS": str(shards)}
    with tempfile.TemporaryDirectory() as directory:
        results = Path(directory, "results.xml")
        code = subprocess.call([*command, f"--gtest_output=xml:{results}"],
                               env=os.environ | sharding)
        if results.is_file():
            report.extend(xml.parse(results).getroot())
    return code


def main():
    program = sys.argv[1]
    os.environ.update(SMALL_ADDRESS_SPACE.get(program, {}))
    skipped = SKIPPED.get(program, {})
    command = [*sys.argv[2:], f"--gtest_filter=-{':'.join(skipped)}"]
    report = xml.Element("testsuites")
    report.append(skipped_suite(skipped))
    for name, reason in skipped.items():
        print(f"skipped {name}: {reason}", flush=True)
    shards = count_shards(program, command)
    code = 0
    # It stops at a failure, so that the end of the output shows it.
    for shard in range(shards):
        code = code or run_shard(command, shard, shards, report)
    # tests/run.py counts the cases in this file.
    if results := os.environ.get("GTEST_OUTPUT", "").removeprefix("xml:"):
        xml.ElementTree(report).write(results)
    return code


if __name__ == "__main__":
    sys.exit(main())
