#include "statemachine/storage/dependency_log.h"

#include <algorithm>

#include "statemachine/storage/records.h"

namespace annulus::statemachine {
namespace {

std::uint32_t key_of(const Access& access) {
  if (access.first != access.last) return DependencyLog::kAllKeys;
  return std::max(static_cast<std::uint32_t>(access.first * 0x9e3779b97f4a7c15ULL >> 32U), 1U);
}

}  // namespace

/// The keys of an effect are known only to its service, so it counts as a write of all of them.
void DependencyLog::describe(const Service& service, ClassId id, std::span<const std::byte> piece,
                             std::vector<Mark>& marks) {
  const std::size_t first = marks.size();
  Footprint footprint;
  while (!piece.empty()) {
    const auto& record = *reinterpret_cast<const RecordHead*>(piece.data());
    piece = piece.subspan(record.size());
    if (record.kind == RecordKind::kAnswer) continue;
    if (record.kind == RecordKind::kEffect) {
      marks.resize(first);
      return marks.push_back({raw(id), kAllKeys});
    }
    const bool is_command = record.kind == RecordKind::kCommand;
    footprint.clear();
    service.footprint(
        record.payload().subspan(is_command ? sizeof(CommandHeader) : sizeof(WriteHead)),
        footprint);
    for (const Access& access : footprint.accesses()) marks.push_back({raw(id), key_of(access)});
  }
}

void DependencyLog::clear() {
  keys_ = std::vector<bool>();
  all_keys_.clear();
}

std::vector<bool>::reference DependencyLog::bit(std::uint32_t key) {
  keys_.resize(kBits);
  return keys_[key % kBits];
}

void DependencyLog::add_all_keys(std::uint32_t unit) {
  if (all_keys_.size() <= unit) all_keys_.resize(unit + 1);
  all_keys_[unit] = true;
}

void DependencyLog::add_stored(const UnitTable& units, std::span<const std::byte> marks) {
  for (const Mark& mark :
       std::span{reinterpret_cast<const Mark*>(marks.data()), marks.size() / sizeof(Mark)}) {
    if (mark.key != kAllKeys) {
      bit(mark.key) = true;
    } else {
      add_all_keys(units.unit_of(ClassId{mark.key_class.get()}));
    }
  }
}

bool DependencyLog::admit(const Service& service, std::uint32_t unit,
                          std::span<const std::byte> body) {
  if (unit < all_keys_.size() && all_keys_[unit]) return false;
  Footprint footprint;
  service.footprint(body, footprint);
  const auto is_pending = [this](const Access& access) -> bool {
    return key_of(access) == kAllKeys || bit(key_of(access));
  };
  if (std::ranges::none_of(footprint.accesses(), is_pending)) return true;
  for (const Access& access : footprint.accesses()) {
    if (key_of(access) == kAllKeys) add_all_keys(unit);
    bit(key_of(access)) = true;
  }
  return false;
}

}  // namespace annulus::statemachine
