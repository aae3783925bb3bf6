// What lies in the checkpoint files of versions up to 4, and how it is read and verified.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "dataplane/wire_int.h"
#include "recovery/store/store_format.h"

namespace annulus::recovery {

// In version 1 the list's entries are shorter (read_list()). Segments of versions 1 and 2 have no
// seal. Versions 2 and 3 may hold key classes as of different instances, and versions up to 3 hold
// the sessions in an older layout.

/// First bytes of a head's block; the rest is zeros.
struct CheckpointHead {
  u64le checksum;  // XXH3 of the rest of the block
  u32le magic;
  std::uint8_t version;
  std::uint8_t copy;
  u16le reserved;
  u64le cluster;
  u32le node;
  u32le segments;
  u64le revision;  // of two heads the higher one counts
  u64le instance;  // what was executed after this one is to be executed again
  u64le bytes;     // of all segments but those of kind kAnswers
  u64le answered;  // the last instance of which segments hold anything
  u64le list;      // block where the list begins: CheckpointSegment[segments]
  u64le list_hash;
  // An OrderMark beyond `answered`. Earlier releases leave zeros here, and ignore it.
  u64le mark_below;
  u64le mark_hash;
};

/// Version 4 has only the first kind.
enum class SegmentKind : std::uint8_t {
  kFirst,    // as of CheckpointHead::instance
  kClass,    // a segment of a key class, as of its own position
  kAnswers,  // the sessions as of CheckpointHead::answered, or the weight of a service
};

/// In the list by kind, and then by service and key class.
struct CheckpointSegment {
  u64le block;
  u64le hash;      // XXH3 of its bytes
  u64le position;  // as of which instance it is
  u32le bytes;     // 0: there was nothing of the key class
  SegmentKind kind;
  std::uint8_t service;
  u16le key_class;  // of kind kClass
};
static_assert(sizeof(CheckpointSegment) == 32);

/// The last instance that any segment of the checkpoint contains.
inline consensus::Instance last_instance(const CheckpointHead& head) {
  const bool is_later = head.version > 1 && head.answered > head.instance;
  return consensus::Instance{is_later ? head.answered.get() : head.instance.get()};
}

/// False if it is damaged. One of an older version comes as this one has it.
bool read_list(Disk& disk, const CheckpointHead& head, std::vector<CheckpointSegment>& list);

/// Fails with what has become of the segment, in a few words. `into` is aligned to kBlockBytes and
/// holds whole blocks.
Status read_segment(Disk& disk, const CheckpointSegment& segment, std::span<std::byte> into);

}  // namespace annulus::recovery
