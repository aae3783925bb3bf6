#include "services/entity/open_entity.h"

#include <cstring>
#include <utility>

namespace annulus::statemachine::entity {

void OpenEntity::commit() {
  for (std::size_t i = 0; i < maps_open_; ++i) maps_[i]->items.commit();
  if (are_events_open_) events_.commit();
  if (are_timers_open_) {
    record_.first_timer_ms = timers_.first().time_ms;
    timers_.commit();
  }
  if (std::memcmp(&record_, &accepted_, sizeof record_) != 0) store_.store_record(name_, record_);
  close();
}

void OpenEntity::accept(ClassTimers& class_timers) {
  class_timers.move(name_, accepted_.first_timer_ms, record_.first_timer_ms);
  accepted_ = record_;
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
  if (maps_open_ == maps_.size()) maps_.push_back(std::make_unique<OpenMap>(invocation_));
  OpenMap& opened = *maps_[maps_open_++];
  store_.open(opened.items, name_, Part::kMap, map_name);
  opened.name = opened.items.stored_key();
  opened.name.remove_prefix(opened.name.size() - map_name.size());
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
