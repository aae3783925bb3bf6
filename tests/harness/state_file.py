"""Finds and damages the parts of a replica's state file."""

import os
import struct
from collections import namedtuple
from pathlib import Path

BLOCK = 4_096
HEADS = (0, 8 * BLOCK)
# As in recovery/store/store_format.h.
Extent = namedtuple("Extent", "offset cut after bytes unit kind")
EXTENT = "<Q8xQQ4xIIB3x"
UNIT_RECORD = "<I4xQ40x"  # the unit, and the cut of its image
UNITS, MANIFEST, IMAGE, PIECE = 3, 4, 5, 6


def number(path, at, size=8):
    with open(path, "rb") as file:
        return int.from_bytes(os.pread(file.fileno(), size, at), "little")


def flip(path, at):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([number(path, at, 1) ^ 1]), at)


def newest_head(path):
    """Offsets are those of RootHead, in recovery/store/store_format.h."""
    return max(HEADS, key=lambda at: number(path, at + 32))


def extents_by_unit(path):
    """The extents of images and tails that the newest root needs."""
    data = Path(path).read_bytes()

    def items(layout, extent):
        return struct.iter_unpack(layout, data[extent.offset + 8:extent.offset + 8 + extent.bytes])

    index = Extent(*struct.unpack_from(EXTENT, data, newest_head(path) + 72))
    parts = [Extent(*fields) for fields in items(EXTENT, index)]
    image_cuts = dict(record for part in parts if part.kind == UNITS
                      for record in items(UNIT_RECORD, part))
    found = {}
    for part in parts:
        for extent in map(Extent._make, items(EXTENT, part) if part.kind == MANIFEST else []):
            cut = image_cuts.get(extent.unit)
            if cut is not None and (extent.kind == IMAGE and extent.cut == cut
                                    or extent.kind == PIECE and extent.cut > cut):
                found.setdefault(extent.unit, []).append(extent)
    return found


def middle_segment(path):
    """Where an extent begins. Most units are classes of the key-value store."""
    units = extents_by_unit(path)
    return max(units[sorted(units)[len(units) // 2]], key=lambda extent: extent.bytes).offset
