"""Hashes of the services' states, as a program has them once it has replayed a sample. The file
released/state_hashes.json has those that the releases have computed."""

import hashlib
import json
import re
import struct

from harness.process import run
from releases import RELEASED

RECORD = RELEASED / "state_hashes.json"
# As in recovery/backup/group_root.cc and recovery/store/store_format.h.
ROOT_HEAD = struct.Struct("<I12x")  # the number of units
UNIT_RECORD = struct.Struct("<II24x24s")  # its name, whether it has a summary, and that summary
CLASS_BITS = 24


def backup_hashes(backup):
    """Folds the weights and hashes that a backup lists for its key classes."""
    digests = {}
    for partitions, file in re.findall(r"^group = partitions (\w+) .*root (\S+)",
                                       (backup / "manifest").read_text(), re.M):
        root = (backup / file).read_bytes()
        (units,) = ROOT_HEAD.unpack_from(root)
        records = root[ROOT_HEAD.size:ROOT_HEAD.size + units * UNIT_RECORD.size]
        for unit, has_summary, summary in sorted(UNIT_RECORD.iter_unpack(records)):
            service = unit >> CLASS_BITS
            assert has_summary or not service, f"{backup} lists no hash for unit {unit:#x}"
            if service and any(summary):  # An empty class may or may not have been written.
                digests.setdefault(f"partitions {partitions}, service {service}",
                                   hashlib.sha256()).update(struct.pack("<I", unit) + summary)
    return {name: digest.hexdigest()[:16] for name, digest in digests.items()}


def directory_hashes(cluster, hashing_program):
    """`cluster` is a DevCluster, and the program is that of directory_hashes.cc."""
    ends = cluster.log_ends()
    assert len(ends) == 1, "the logs end at different instances, so a start may decide more or less"
    has_tags = any("hash_tags = true" in path.read_text()
                   for path in cluster.directory.glob("*/settings"))
    printed = run(hashing_program, cluster.directory, cluster.partitions, int(has_tags),
                  cluster.log_mb, cluster.memory_mb, ends.pop())
    return dict(re.findall(r"^(partition \d+, service \d+): (\w+)$", printed, re.M))


def expect_recorded(name, hashes, may_record):
    """A record is never replaced, because it says what the sample's clients were told."""
    assert hashes, f"{name} has no state"
    recorded = json.loads(RECORD.read_text())
    if may_record and name not in recorded:
        recorded[name] = hashes
        RECORD.write_text(json.dumps(recorded, indent=1, sort_keys=True) + "\n")
    assert name in recorded, f"{RECORD} lacks {name}; run samples.py --record with its release"
    assert hashes == recorded[name], f"{name} is replayed to {hashes}, not to {recorded[name]}"
