#include "services/entity/event_log.h"

#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::entity {

void EventLog::append(std::string_view event, std::uint64_t now_ms) {
  item_.assign(kv::as_text(kv::object_bytes(record_.event_check))).append(event);
  items_.insert(items_.size(), {"", item_});
  record_.event_check = dataplane::hash_bytes(kv::as_bytes(item_), now_ms);
  record_.event_last = record_.event_last + 1;
  trim();
}

void EventLog::keep(std::uint32_t count) {
  record_.event_limit = std::uint64_t{count} + 1;
  trim();
}

void EventLog::clear(std::uint64_t now_ms) {
  // Even a subscriber who has seen everything misses this event, and so learns of the deletion.
  if (record_.event_last != 0) append("", now_ms);
  items_.erase(0, items_.size());
  record_.event_limit = 0;
}

void EventLog::trim() {
  const std::uint64_t kept =
      record_.event_limit == 0 ? EntityService::Context::kEventsKept : record_.event_limit - 1;
  if (items_.size() > kept) items_.erase(0, items_.size() - kept);
}

std::uint64_t EventLog::check_before(std::uint64_t rank) const {
  if (rank == items_.size()) return record_.event_check;
  const std::string_view item = items_.at(rank).value;
  CHECK(item.size() >= sizeof(u64le));
  return *reinterpret_cast<const u64le*>(item.data());
}

EntityService::Reply EventLog::read(EventCursor from, std::uint32_t count_max) const {
  constexpr std::size_t kPageBytesMax = 32'768;
  const std::uint64_t end = record_.event_last + 1;
  const std::uint64_t oldest = end - items_.size();
  if (from == kOldestEvent) from = {oldest, check_before(0)};
  if (from == kNewEvents) from = {end, record_.event_check};
  if (from.next < oldest) {
    return {CommandStatus::kNotFound,
            "event " + std::to_string(from.next) + " is no longer kept, and the log begins at " +
                std::to_string(oldest) + ". Read the entity's state, and subscribe again"};
  }
  const std::uint64_t first = from.next - oldest;
  if (from.next > end || from.check != check_before(first)) {
    return {CommandStatus::kRefused,
            "the cursor is from before a restore, or from another entity. Read the entity's state, "
            "and subscribe again"};
  }
  std::string page(kv::as_text(kv::object_bytes(EventPageHead{from.next, from.check, end})));
  for (std::uint64_t rank = first; rank < items_.size() && rank - first < count_max; ++rank) {
    const std::uint64_t check = check_before(rank + 1);
    const std::string_view event = items_.at(rank).value.substr(sizeof(u64le));
    if (rank != first && page.size() + sizeof(EventHead) + event.size() > kPageBytesMax) break;
    const EventHead head{check, static_cast<std::uint32_t>(event.size())};
    page.append(kv::as_text(kv::object_bytes(head))).append(event);
  }
  return page;
}

}  // namespace annulus::statemachine::entity
