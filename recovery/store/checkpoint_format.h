// What lies in a replica's checkpoint file (checkpoint_file.h), and how it is read and verified.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "dataplane/wire_int.h"
#include "recovery/disk.h"

namespace annulus::recovery {

constexpr std::uint32_t kCheckpointMagic = 0x4b484341;  // "ACHK"
/// All versions are read. In version 1 the list's entries are shorter (read_list()). Segments of
/// versions 1 and 2 have no seal. Versions 2 and 3 may hold key classes as of different instances,
/// and versions up to 3 hold the sessions in an older layout: recovery/import converts both.
constexpr std::uint8_t kCheckpointVersion = 4;
constexpr std::uint8_t kImportedVersionLast = 3;
/// Where the two heads lie, and the first block of lists and segments.
constexpr std::uint64_t kHeadAt[] = {0, 8};
constexpr std::uint64_t kSegmentsAt = 16;

/// Whose state it is.
struct CheckpointIdentity {
  std::uint64_t cluster = 0;
  consensus::NodeId node{};
  bool operator==(const CheckpointIdentity&) const = default;
};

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

enum class HeadState : std::uint8_t { kUnused, kValid, kDamaged };

constexpr std::uint64_t blocks_of(std::uint64_t bytes) {
  return (bytes + kBlockBytes - 1) / kBlockBytes;
}
/// The last instance that any segment of the checkpoint contains.
inline consensus::Instance last_instance(const CheckpointHead& head) {
  const bool is_later = head.version > 1 && head.answered > head.instance;
  return consensus::Instance{is_later ? head.answered.get() : head.instance.get()};
}
/// Of a head's block.
std::uint64_t checksum_of(std::span<const std::byte> block);
std::uint64_t hash_of(std::span<const CheckpointSegment> list);

/// The head that lies at kHeadAt[copy]. Fails if the disk cannot be read, or if it is of a format
/// that this release does not know.
Result<HeadState> read_head(Disk& disk, std::uint32_t copy, CheckpointHead& head);
/// False if it is damaged. One of an older version comes as this one has it.
bool read_list(Disk& disk, const CheckpointHead& head, std::vector<CheckpointSegment>& list);

/// On disk a segment bears its hash, in a word of its header that is otherwise zero. By that one
/// that has rotted is told from a slot that was never given it.
void seal(const CheckpointSegment& segment, std::span<std::byte> content);
/// Makes of what was read what was in memory. Fails with what has become of it, in a few words.
Status unseal(const CheckpointSegment& segment, std::span<std::byte> content);
constexpr const char* kUnreadable = "the disk fails to read it, or the file was cut short";
/// Likewise. `into` is aligned to kBlockBytes and holds whole blocks.
Status read_segment(Disk& disk, const CheckpointSegment& segment, std::span<std::byte> into);

}  // namespace annulus::recovery
