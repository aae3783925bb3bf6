// What a backup keeps of one group's root. Unlike a Catalog it can be read without the services.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "recovery/store/catalog.h"

namespace annulus::recovery {

struct GroupRoot {
  /// Leaves out the dependency logs, which a replica can do without.
  static GroupRoot of(const Catalog& catalog, const statemachine::UnitTable& table);
  /// The error does not name the file.
  static Result<GroupRoot> parse(std::span<const std::byte> bytes);
  std::vector<std::byte> encode() const;
  std::uint64_t extent_bytes() const;
  /// Whether loading it executes commands of this service.
  bool has_tail_of(std::uint8_t service) const;

  std::vector<std::byte> directory;  // see statemachine::EngineState::begin_save()
  std::vector<UnitRecord> units;
  /// Unit by unit, the image and then the pieces. In a backup, each offset is a backup_offset().
  std::vector<Extent> extents;
};

constexpr std::uint64_t backup_offset(std::uint32_t file, std::uint32_t position) {
  return std::uint64_t{file} << 32U | position;
}
inline std::uint32_t file_of(const Extent& extent) {
  return static_cast<std::uint32_t>(extent.offset >> 32U);
}
inline std::uint32_t position_of(const Extent& extent) {
  return static_cast<std::uint32_t>(extent.offset);
}

}  // namespace annulus::recovery
