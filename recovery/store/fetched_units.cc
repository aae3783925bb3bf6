#include "recovery/store/fetched_units.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <utility>

#include "statemachine/storage/records.h"

namespace annulus::recovery {

using statemachine::LoadStep;

void FetchedUnits::open(std::uint64_t first_cut) {
  CHECK(units_.empty());
  first_cut_ = first_cut;
  units_.resize(table_.count());
}

void FetchedUnits::discard() {
  for (const Extent& extent : std::exchange(written_, {})) space_.release(extent.offset);
  packs_.clear();
  units_.clear();
}

/// The extents of a failed attempt could not be told from those of the next one.
bool FetchedUnits::begin(std::uint32_t unit, const std::optional<UnitRecord>& replacement) {
  if (units_.empty()) return false;
  const bool is_first = units_[unit].state == State::kUntouched;
  units_[unit] = {is_first ? State::kBegun : State::kDropped, replacement};
  return is_first;
}

void FetchedUnits::add(const LoadStep& step, const Extent& source) {
  if (units_.empty() || units_[step.unit].state != State::kBegun) return;
  Extent name{.cut = first_cut_, .unit = raw(table_.name(step.unit)), .kind = source.kind};
  if (source.kind == ExtentKind::kImage) return append(name, step.bytes);
  name.cut = first_cut_ + 1;
  name.after = source.after;
  name.instances =
      static_cast<std::uint32_t>(std::min(source.through(), step.through) - step.piece_after);
  add_records(step, name);
}

/// Extents end at multiples of 8 bytes, and the first 8 of a record have its size and instance.
void FetchedUnits::add_records(const LoadStep& step, const Extent& name) {
  using statemachine::RecordHead;
  constexpr std::size_t kPrefixBytes = offsetof(RecordHead, key_class);
  static_assert(kPrefixBytes == 8);
  Unit& unit = units_[step.unit];
  if (step.bytes.size() % kPrefixBytes != 0) {
    unit.state = State::kDropped;
    return;
  }
  std::size_t kept_from = 0;
  for (std::size_t at = 0; at < step.bytes.size();) {
    if (unit.record_bytes_left == 0) {
      RecordHead head{};
      std::memcpy(static_cast<void*>(&head), &step.bytes[at], kPrefixBytes);
      const consensus::Instance instance = step.piece_after + head.instance;
      unit.record_bytes_left = head.size();
      unit.keeps_record = instance > step.after && instance <= step.through;
    }
    const std::size_t count = std::min(unit.record_bytes_left, step.bytes.size() - at);
    if (!unit.keeps_record) {
      append(name, step.bytes.subspan(kept_from, at - kept_from));
      kept_from = at + count;
    }
    unit.record_bytes_left -= count;
    at += count;
  }
  append(name, step.bytes.subspan(kept_from));
}

void FetchedUnits::append(const Extent& name, std::span<const std::byte> bytes) {
  while (!bytes.empty()) {
    if (!packs_.empty()) bytes = packs_.back().add(name, bytes, 1);
    if (!bytes.empty()) packs_.emplace_back(options_.pack_bytes);
  }
}

bool FetchedUnits::confirm(std::uint32_t unit) {
  if (units_.empty() || units_[unit].state != State::kBegun) return false;
  units_[unit].state = State::kConfirmed;
  return true;
}

void FetchedUnits::write_pack(bool has_ended) {
  if (packs_.size() <= (has_ended ? 0U : 1U)) return;
  writer_.write(packs_.front(), written_);
  packs_.pop_front();
  writes_awaited_ = writer_.begun();
}

void FetchedUnits::move_to(Catalog& catalog, std::vector<Extent>& added,
                           std::vector<Extent>& removed) {
  CHECK(is_durable());
  for (std::uint32_t number = 0; number < units_.size(); ++number) {
    const Unit& unit = units_[number];
    if (unit.state != State::kConfirmed || !unit.replacement) continue;
    catalog.remove_through(number, first_cut_, removed);
    StoredUnit& stored = catalog.units[number];
    stored.is_stored = true;
    stored.record.image_cut = first_cut_;
    stored.record.image_instance = unit.replacement->image_instance;
    stored.record.answers_from = unit.replacement->answers_from;
  }
  std::erase_if(written_, [&](const Extent& extent) {
    const std::uint32_t unit = table_.unit_of(statemachine::ClassId{extent.unit.get()});
    if (units_[unit].state != State::kConfirmed) return false;
    catalog.add(unit, extent);
    added.push_back(extent);
    return true;
  });
  discard();
}

}  // namespace annulus::recovery
