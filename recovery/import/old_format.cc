#include "recovery/import/old_format.h"

#include <bit>
#include <cstring>
#include <string>

#include "dataplane/hash.h"
#include "statemachine/batch.h"
#include "statemachine/segment.h"

namespace annulus::recovery {

namespace {
struct FirstVersionSegment {
  u64le block;
  u64le hash;
  u32le bytes;
  std::uint8_t service;
  std::uint8_t reserved;
  u16le key_class;
};
static_assert(sizeof(FirstVersionSegment) == 24);

constexpr std::size_t kSealAt = sizeof(statemachine::SegmentHeader) - sizeof(u64le);

/// A service's weight lies in a slot of its own, without one.
bool has_header(std::span<const std::byte> content) {
  return content.size() >= sizeof(statemachine::SegmentHeader);
}

u64le& seal_of(std::span<std::byte> content) {
  return *reinterpret_cast<u64le*>(content.data() + kSealAt);
}
}  // namespace

bool read_list(Disk& disk, const CheckpointHead& head, std::vector<CheckpointSegment>& list) {
  const std::uint64_t blocks = disk.bytes() / kBlockBytes;
  const bool first_version = head.version == 1;
  const std::uint64_t length =
      head.segments * (first_version ? sizeof(FirstVersionSegment) : sizeof(CheckpointSegment));
  const std::uint64_t needed = blocks_of(length);
  if (head.list > blocks || needed > blocks - head.list) return false;
  std::vector<std::byte> bytes(needed * kBlockBytes);
  if (!disk.read(head.list * kBlockBytes, bytes)) return false;
  if (dataplane::hash_bytes(std::span(bytes).first(length)) != head.list_hash) return false;
  list.clear();
  for (std::uint32_t i = 0; i < head.segments; ++i) {
    if (first_version) {
      const auto& old = reinterpret_cast<const FirstVersionSegment*>(bytes.data())[i];
      list.push_back(
          {old.block, old.hash, head.instance, old.bytes, SegmentKind::kFirst, old.service, 0});
    } else {
      list.push_back(reinterpret_cast<const CheckpointSegment*>(bytes.data())[i]);
    }
  }
  return true;
}

/// A stored segment has its own hash in a header word that is otherwise zero. That word shows
/// whether bits of the segment have flipped, or whether the disk has lost the write.
static Status unseal(const CheckpointSegment& segment, std::span<std::byte> content) {
  constexpr const char* kWithoutSeal = "it does not match its checksum";
  if (has_header(content) && seal_of(content) == segment.hash) {
    seal_of(content) = 0ull;
    if (dataplane::hash_bytes(content) == segment.hash) return {};
    seal_of(content) = segment.hash;
  } else if (dataplane::hash_bytes(content) == segment.hash) {
    return {};
  }
  if (!has_header(content)) return Error{kWithoutSeal};
  const std::uint64_t found = seal_of(content);
  if (std::popcount(found ^ segment.hash) <= kRottenBitsMax) {
    return Error{kBitsFlipped};
  }
  const auto& header = *reinterpret_cast<const statemachine::SegmentHeader*>(content.data());
  if (found == 0 && header.magic == statemachine::kSegmentMagic) return Error{kWithoutSeal};
  return Error{kWriteLost};
}

Status read_segment(Disk& disk, const CheckpointSegment& segment, std::span<std::byte> into) {
  const std::uint64_t whole = statemachine::padded(segment.bytes);
  const std::uint64_t bytes = blocks_of(whole) * kBlockBytes;
  if (bytes > into.size()) return Error{"it is longer than any of this replica's services"};
  if (!disk.read(segment.block * kBlockBytes, into.first(bytes))) return Error{kUnreadable};
  return unseal(segment, into.first(whole));
}

}  // namespace annulus::recovery
