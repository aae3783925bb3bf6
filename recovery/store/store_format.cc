#include "recovery/store/store_format.h"

#include <bit>
#include <string>

#include "dataplane/hash.h"

namespace annulus::recovery {

std::uint64_t checksum_of(std::span<const std::byte> block) {
  return dataplane::hash_bytes(block.subspan(sizeof(HeadPrefix::checksum)));
}

Result<HeadState> read_head(Disk& disk, std::uint32_t copy, std::span<std::byte> block) {
  if (Status read = disk.read(kHeadAt[copy] * kBlockBytes, block); !read) return read.error();
  const auto& head = *reinterpret_cast<const HeadPrefix*>(block.data());
  if (head.magic == 0 && head.checksum == 0) return HeadState::kUnused;
  if (head.magic != kCheckpointMagic || head.checksum != checksum_of(block) || head.copy != copy) {
    return HeadState::kDamaged;
  }
  if (head.version == 0 || head.version > kCheckpointVersion) {
    return Error{disk.name() + ": is a checkpoint of format " + std::to_string(head.version) +
                 ", and this release reads formats up to " + std::to_string(kCheckpointVersion) +
                 ". The file is not damaged: run the release that wrote it, or move the file away, "
                 "and the replica fetches its state from another one"};
  }
  return HeadState::kValid;
}

std::uint64_t hash_seed_of(const Extent& extent) {
  const std::uint64_t name =
      std::uint64_t{extent.unit.get()} << 8U | static_cast<std::uint8_t>(extent.kind);
  return extent.cut * 0x9e3779b97f4a7c15ULL ^ name;
}

std::uint64_t hash_of(const Extent& extent, std::span<const std::byte> bytes) {
  return dataplane::hash_bytes(bytes, hash_seed_of(extent));
}

Status verify(const Extent& extent, std::span<const std::byte> stored) {
  if (hash_of(extent, stored.subspan(sizeof extent.hash)) == extent.hash) return {};
  const std::uint64_t found = *reinterpret_cast<const u64le*>(stored.data());
  return Error{std::popcount(found ^ extent.hash) <= kRottenBitsMax ? kBitsFlipped : kWriteLost};
}

}  // namespace annulus::recovery
