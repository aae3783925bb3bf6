#include "services/entity/open_entity.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "services/entity/class_consumers.h"

namespace annulus::statemachine::entity {

void OpenMap::open(EntityStore& store, const EntityName& entity, std::string_view map_name) {
  store.open(items, entity, Part::kMap, map_name);
  name = items.stored_key();
  name.remove_prefix(name.size() - map_name.size());
  checked_shape = nullptr;
  last_read.reset();
}

kv::Position OpenMap::search(std::string_view key) {
  const std::optional<std::uint64_t> guess = std::exchange(last_read, std::nullopt);
  if (guess && *guess < items.size() && items.key_at(*guess, key.size() + 1) == key) {
    return {*guess, true};
  }
  return items.search(key);
}

void OpenMap::clear() {
  if (items.empty()) return;
  const std::uint64_t before = items.weight();
  items.erase(0, items.size());
  catalog.remove(name);
  ++changes;
  invocation.map_growth += invocation.note_growth(before, items.weight());
}

void OpenEntity::commit() {
  for (std::size_t i = 0; i < maps_open_; ++i) maps_[i]->items.commit();
  if (are_events_open_) events_.commit();
  if (are_timers_open_) {
    const std::uint64_t first_ms = std::min(timers_.first().time_ms, EntityRecord::kNeverMs);
    if (!are_timers_postponed() || !is_due(first_ms)) record_.first_timer_ms = first_ms;
    timers_.commit();
  }
  if (std::memcmp(&record_, &accepted_, sizeof record_) != 0) store_.save(record_key_, record_);
  close();
}

std::int64_t OpenEntity::commit_overhead_max() const {
  // The record, the events, the consumers and the two collections of timers have an entry each, as
  // a map has.
  const std::size_t entries = maps_open_ + 5;
  // An entry is rounded up to whole granules, and the size of its items is not known here.
  constexpr std::size_t kHeadBytesMax =
      std::max(sizeof(EntityRecord), sizeof(kv::TreeHead) + kv::KvEntry::kExtensionBytes);
  constexpr std::size_t kEntryWeightMax =
      kv::entry_weight(EntityStore::Key::kBytesMax, kHeadBytesMax) + kGranuleBytes;
  return static_cast<std::int64_t>(entries * kEntryWeightMax + erased_weight_);
}

void OpenEntity::accept(ClassTimers& class_timers) {
  if (record_.first_timer_ms.get() != accepted_.first_timer_ms.get()) {
    class_timers.move(name_, accepted_.listed_ms(), record_.listed_ms());
    if (record_.waits_for_memory() != accepted_.waits_for_memory()) [[unlikely]] {
      class_timers.count_waiting(name_.key_class, record_.waits_for_memory());
    }
  }
  if (!timers_.parked_changes().empty()) [[unlikely]] {
    for (const auto& change : timers_.parked_changes()) class_timers.apply(name_, change);
    timers_.parked_changes().clear();
  }
  if (record_.has_consumers() != accepted_.has_consumers()) [[unlikely]] {
    ClassConsumers(store_).set(name_, record_.has_consumers());
  }
  accepted_ = record_;
}

void OpenEntity::erase() {
  const std::span in_use(maps_.data(), maps_open_);
  for (const auto& each : in_use) each->clear();
  // An entity may have more maps than a command can keep open.
  OpenMap other(invocation_, catalog_);
  for (const std::string& map_name : catalog_.possible_names()) {
    const auto is_same = [&map_name](const auto& each) { return each->name == map_name; };
    if (std::ranges::any_of(in_use, is_same)) continue;
    other.open(store_, name_, map_name);
    erased_weight_ += other.items.weight();
    other.clear();
    other.items.commit();
  }
  const std::uint64_t before = timers().weight() + events().weight();
  timers_.clear();
  events_.clear(now_ms());
  invocation_.note_growth(before, timers_.weight() + events_.weight());
}

void OpenEntity::postpone_timers(ClassTimers& class_timers, std::uint64_t reason) {
  constexpr std::uint64_t kRetryAfterMs = 500;
  const std::uint64_t retry_ms = store_.ordered_ms(name_.key_class) + kRetryAfterMs;
  mark_timers(class_timers, retry_ms | EntityRecord::kPostponedBit | reason);
}

void OpenEntity::leave_timers_to_driver(ClassTimers& class_timers) {
  CHECK(has_due_timer());
  mark_timers(class_timers, record_.first_timer_ms | EntityRecord::kPostponedBit);
}

void OpenEntity::resume_timers(ClassTimers& class_timers) {
  mark_timers(class_timers, timers().first().time_ms);
  CHECK(has_due_timer());
}

void OpenEntity::mark_timers(ClassTimers& class_timers, std::uint64_t first_timer_ms) {
  CHECK(record_.first_timer_ms != 0);
  record_.first_timer_ms = first_timer_ms;
  commit();
  accept(class_timers);
}

OpenMap& OpenEntity::map(std::string_view map_name) {
  for (std::size_t i = 0; i < maps_open_; ++i) {
    if (maps_[i]->name == map_name) return *maps_[i];
  }
  invocation_.require_size("the name of a map", map_name.size(), EntityService::kNameBytesMax);
  if (maps_open_ == EntityService::kMapsMax) {
    invocation_.refuse(CommandStatus::kTooLarge,
                       "it uses more than " + std::to_string(maps_open_) +
                           " maps of one entity. Use one map whose keys are pairs");
  }
  if (maps_open_ == maps_.size()) maps_.push_back(std::make_unique<OpenMap>(invocation_, catalog_));
  OpenMap& opened = *maps_[maps_open_++];
  opened.open(store_, name_, map_name);
  return opened;
}

TimerQueue& OpenEntity::timers() {
  if (!std::exchange(are_timers_open_, true)) timers_.open(store_, name_);
  return timers_;
}

EventLog& OpenEntity::events() {
  if (!std::exchange(are_events_open_, true)) events_.open(store_, name_);
  return events_;
}

}  // namespace annulus::statemachine::entity
