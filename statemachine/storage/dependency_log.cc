#include "statemachine/storage/dependency_log.h"

#include <algorithm>

#include "statemachine/execution/loading/load_support.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {
namespace {

std::uint32_t key_of(const Access& access) {
  if (access.first != access.last) return DependencyLog::kAllKeys;
  return std::max(static_cast<std::uint32_t>(access.first * 0x9e3779b97f4a7c15ULL >> 32U), 1U);
}

}  // namespace

/// The keys of an effect are known only to its service, so it counts as a write of all of them.
void DependencyLog::describe(const Service& service, const LoadSupport* ticks, ClassId id,
                             std::span<const std::byte> piece, std::vector<Mark>& marks) {
  const std::size_t first = marks.size();
  Pending found;
  Footprint footprint;
  while (!piece.empty()) {
    const auto& record = *reinterpret_cast<const RecordHead*>(piece.data());
    piece = piece.subspan(record.size());
    if (record.kind == RecordKind::kAnswer) continue;
    if (record.kind == RecordKind::kEffect) {
      if (ticks != nullptr && ticks->is_effect_of_tick(record.payload())) {
        found.has_tick = true;
        continue;
      }
      marks.resize(first);
      return marks.push_back({raw(id), kAllKeys});
    }
    const bool is_command = record.kind == RecordKind::kCommand;
    const std::span<const std::byte> body =
        record.payload().subspan(is_command ? sizeof(CommandHeader) : sizeof(WriteHead));
    found.has_timed_command |= ticks != nullptr && !ticks->ignores_clock(body);
    footprint.clear();
    service.footprint(body, footprint);
    for (const Access& access : footprint.accesses()) marks.push_back({raw(id), key_of(access)});
  }
  if (found.has_tick) marks.push_back({raw(id), kTick});
  if (found.has_timed_command) marks.push_back({raw(id), kTimedWrite});
}

void DependencyLog::clear() { *this = {}; }

std::vector<bool>::reference DependencyLog::bit(std::uint32_t key) {
  keys_.resize(kBits);
  return keys_[key % kBits];
}

DependencyLog::Pending& DependencyLog::pending(std::uint32_t unit) {
  if (pending_.size() <= unit) pending_.resize(unit + 1);
  return pending_[unit];
}

void DependencyLog::add_stored(const UnitTable& units, std::span<const std::byte> marks) {
  for (const Mark& mark :
       std::span{reinterpret_cast<const Mark*>(marks.data()), marks.size() / sizeof(Mark)}) {
    if (mark.key != kAllKeys) bit(mark.key) = true;
    if (mark.key > kTimedWrite) continue;
    const std::uint32_t unit = units.unit_of(ClassId{mark.key_class.get()});
    has_unmarked_cut_ |= unit == kSystemUnit && mark.key == kAllKeys;
    pending(unit).has_all_keys |= mark.key == kAllKeys;
    pending(unit).has_tick |= mark.key == kTick;
    pending(unit).has_timed_command |= mark.key == kTimedWrite;
  }
}

bool DependencyLog::admit(const Service& service, const UnitTable& units, std::uint32_t unit,
                          std::span<const std::byte> body) {
  Pending& earlier = pending(unit);
  if (earlier.has_all_keys) return false;
  const ClassId id = units.name(unit);
  const LoadSupport* const ticks = units.storage(service_of(id))->load_support();
  const bool is_timed = ticks != nullptr && !ticks->ignores_clock(body);
  const bool waits_for_tick = ticks != nullptr && earlier.has_tick &&
                              (is_timed || earlier.has_timed_command || has_unmarked_cut_ ||
                               ticks->is_changed_by_ticks(key_class_of(id)));
  Footprint footprint;
  service.footprint(body, footprint);
  const auto is_pending = [this](const Access& access) -> bool {
    return key_of(access) == kAllKeys || bit(key_of(access));
  };
  if (!waits_for_tick && std::ranges::none_of(footprint.accesses(), is_pending)) return true;
  earlier.has_timed_command |= is_timed;
  for (const Access& access : footprint.accesses()) {
    if (key_of(access) == kAllKeys) add_all_keys(unit);
    bit(key_of(access)) = true;
  }
  return false;
}

}  // namespace annulus::statemachine
