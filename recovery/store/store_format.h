// What lies in a replica's state file. One of two heads names the index of the newest root. The
// index lists the root's parts: the session directory, a record for each unit, and the manifests.
// Manifests list the extents of images and tails. Each extent is verified by whoever lists it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "consensus/types.h"
#include "dataplane/wire_int.h"
#include "recovery/disk.h"

namespace annulus::recovery {

constexpr std::uint32_t kCheckpointMagic = 0x4b484341;  // "ACHK"
constexpr std::uint8_t kCheckpointVersion = 5;
/// Earlier versions have their heads in the same blocks, and recovery/import reads them.
constexpr std::uint8_t kImportedVersionLast = 4;
/// The blocks of the two heads, and the first block of everything else.
constexpr std::uint64_t kHeadAt[] = {0, 8};
constexpr std::uint64_t kSegmentsAt = 16;
/// No extent is longer, on any replica.
constexpr std::uint32_t kExtentBytesMax = 4U << 20U;

constexpr std::uint64_t blocks_of(std::uint64_t bytes) {
  return (bytes + kBlockBytes - 1) / kBlockBytes;
}

/// Whose state it is.
struct CheckpointIdentity {
  std::uint64_t cluster = 0;
  consensus::NodeId node{};
  bool operator==(const CheckpointIdentity&) const = default;
};

enum class ExtentKind : std::uint8_t {
  kIndex = 1,      // Extent[]
  kDirectory = 2,  // statemachine::EngineState::begin_save()
  kUnits = 3,      // UnitRecord[]
  kManifest = 4,   // Extent[]
  kImage = 5,      // records (statemachine/storage/records.h)
  kPiece = 6,      // records
  kDependencies = 7,
};

/// Some bytes of the file. What is longer than one extent continues in the next one of its list. On
/// disk the hash precedes the bytes, so that a flipped bit can be told from a lost write.
struct Extent {
  u64le offset;
  u64le hash;   // XXH3 of the bytes, seeded by `cut`, `unit` and `kind`
  u64le cut;    // Cuts are numbered by each store.
  u64le after;  // A piece has the records of `instances` instances after this one.
  u32le instances;
  u32le bytes;
  u32le unit;  // its name
  ExtentKind kind;
  std::uint8_t zero[3];

  std::uint64_t end() const { return offset + sizeof hash + bytes; }
  consensus::Instance through() const { return consensus::Instance{after + instances}; }
};
static_assert(sizeof(Extent) == 48);

/// A unit that has none was never written.
struct UnitRecord {
  static constexpr std::uint32_t kSummarized = 1;
  static constexpr std::uint32_t kPlain = 2;  // See statemachine::ClassSummary.
  /// The higher bits then have the weight of the index, in units of kIndexWeightUnit. Release 0.8
  /// ignores them, and clears them when it writes a summary.
  static constexpr std::uint32_t kHasIndexWeight = 4;
  static constexpr std::uint32_t kIndexWeightShift = 3;
  static constexpr std::uint64_t kIndexWeightUnit = 32;

  u32le unit;         // its name
  u32le has_summary;  // 0, or kSummarized and perhaps the others
  /// The unit consists of the image extents of this cut, and the pieces of later cuts.
  u64le image_cut;
  u64le image_instance;
  u64le answers_from;  // The image is of no use before this instance. This release does not set it.
  u64le weight;
  u64le hash_low;
  u64le hash_high;

  /// Whether an extent of this unit that a manifest lists has not been replaced.
  bool needs(const Extent& extent) const {
    return extent.kind == ExtentKind::kImage
               ? extent.cut == image_cut
               : extent.kind == ExtentKind::kPiece && extent.cut > image_cut;
  }
};
static_assert(sizeof(UnitRecord) == 56);

/// The first bytes of a head's block in every version.
struct HeadPrefix {
  u64le checksum;  // XXH3 of the rest of the block
  u32le magic;
  std::uint8_t version;
  std::uint8_t copy;
  u16le reserved;
  u64le cluster;
  u32le node;
  u32le old_segments;
  u64le revision;  // The head with the higher revision is the newer one.
  u64le instance;
};

struct RootHead {
  HeadPrefix prefix;
  u64le order_bytes;  // about so many were ordered up to the instance
  u64le mark_below;   // an OrderMark at or after the instance
  u64le mark_hash;
  Extent index;
  u64le founding;  // the cluster's consensus::FoundingId; 0 before it has one
};

enum class HeadState : std::uint8_t { kUnused, kValid, kDamaged };

/// Reads the head at kHeadAt[copy] into `block`. Fails if the disk cannot be read, or if the head
/// is of a format that this release does not know.
Result<HeadState> read_head(Disk& disk, std::uint32_t copy, std::span<std::byte> block);
std::uint64_t checksum_of(std::span<const std::byte> block);

std::uint64_t hash_of(const Extent& extent, std::span<const std::byte> bytes);
/// The seed with which hash_of() calls hash_bytes().
std::uint64_t hash_seed_of(const Extent& extent);
/// `stored` is what was read from the extent's offset to its end. Fails with what has become of it.
Status verify(const Extent& extent, std::span<const std::byte> stored);
constexpr const char* kUnreadable = "the disk fails to read it, or the file was cut short";
constexpr const char* kBitsFlipped = "its checksum shows that it has changed since it was written";
constexpr const char* kWriteLost =
    "its slot is stale or was written over: the disk lost or misplaced a write";
/// A stored hash that differs in so few bits has rotted itself: other hashes differ in about 32.
constexpr int kRottenBitsMax = 8;

}  // namespace annulus::recovery
