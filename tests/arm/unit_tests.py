#!/usr/bin/env python3
"""Runs a program of unit tests under emulation. The cases that need something that qemu-user lacks
are left out, and are reported as skipped with that reason.

usage: unit_tests.py EMULATE PROGRAM
"""

import os
import subprocess
import sys
import xml.etree.ElementTree as xml
from pathlib import Path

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
        "UringDiskTest.AContainerThatForbidsRingsIsNamed": "qemu-user lacks seccomp filters",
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


def report_skipped(results, skipped):
    """Adds the cases to GoogleTest's own report, from which tests/run.py counts."""
    report = xml.parse(results)
    suite = xml.SubElement(report.getroot(), "testsuite", name="NotEmulated")
    for name, reason in skipped.items():
        group, case = name.split(".")
        element = xml.SubElement(suite, "testcase", classname=group, name=case, status="run")
        xml.SubElement(element, "skipped", message=reason)
    report.write(results)


def main():
    command = sys.argv[1:]
    skipped = SKIPPED.get(Path(command[1]).name.removesuffix("_test"), {})
    code = subprocess.call([*command, f"--gtest_filter=-{':'.join(skipped)}"])
    for name, reason in skipped.items():
        print(f"skipped {name}: {reason}")
    results = Path(os.environ.get("GTEST_OUTPUT", "").removeprefix("xml:"))
    if results.is_file():
        report_skipped(results, skipped)
    return code


if __name__ == "__main__":
    sys.exit(main())
