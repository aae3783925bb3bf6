#include "services/entity/event_log.h"

#include <algorithm>
#include <utility>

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
  record_.event_limit =
      (record_.event_limit & EntityRecord::kConsumersBit) | (std::uint64_t{count} + 1);
  trim();
}

void EventLog::clear(std::uint64_t now_ms) {
  // Even a subscriber who has seen everything misses this event, and so learns of the deletion.
  if (record_.event_last != 0) append("", now_ms);
  items_.erase(0, items_.size());
  if (record_.has_consumers()) consumers().erase(0, consumers().size());
  record_.event_limit = 0;
}

void EventLog::trim() {
  const std::uint64_t limit = record_.event_limit & ~EntityRecord::kConsumersBit;
  std::uint64_t kept = limit == 0 ? EntityService::Context::kEventsKept : limit - 1;
  if (items_.size() <= kept) return;
  for_each_lag([&kept](std::string_view, std::uint64_t lag) { kept = std::max(kept, lag); });
  CHECK(kept <= items_.size());
  if (items_.size() > kept) items_.erase(0, items_.size() - kept);
}

kv::Collection& EventLog::consumers() {
  if (!std::exchange(are_consumers_open_, true)) {
    store_->open(consumers_, entity_, Part::kConsumers);
  }
  return consumers_;
}

std::uint64_t EventLog::check_before(std::uint64_t rank) const {
  if (rank == items_.size()) return record_.event_check;
  const std::string_view item = items_.at(rank).value;
  CHECK(item.size() >= sizeof(u64le));
  return *reinterpret_cast<const u64le*>(item.data());
}

/// Makes the cursor a place in the log, or returns why it is none.
std::optional<EntityService::Reply> EventLog::resolve(EventCursor& cursor) const {
  if (cursor == kOldestEvent) cursor = {oldest(), check_before(0)};
  if (cursor == kNewEvents) cursor = {end(), record_.event_check};
  if (cursor.next < oldest()) {
    return EntityService::Reply(
        CommandStatus::kNotFound,
        "event " + std::to_string(cursor.next) + " is no longer kept, and the log begins at " +
            std::to_string(oldest()) + ". Read the entity's state, and subscribe again");
  }
  if (cursor.next <= end() && cursor.check == check_before(cursor.next - oldest())) return {};
  return EntityService::Reply(
      CommandStatus::kRefused,
      "the cursor is from before a restore, or from another entity. Read the entity's state, "
      "and subscribe again");
}

EventLog::Consumer EventLog::decode(std::string_view value) {
  CHECK(value.size() == sizeof(Consumer) || value.size() == sizeof(Consumer::next));
  const auto* const numbers = reinterpret_cast<const u64le*>(value.data());
  return {numbers[0], value.size() == sizeof(Consumer) ? numbers[1] : u64le{}};
}

std::optional<EventLog::Consumer> EventLog::find(std::string_view consumer) {
  return consumers().find(consumer).transform(decode);
}

/// A restore or a deletion changes the holder too, and the cursor's error then explains more.
EntityService::Reply EventLog::refuse_other_holder(std::uint64_t holder, EventCursor cursor) const {
  std::optional<EntityService::Reply> error = resolve(cursor);
  if (error && (holder == 0 || error->status == CommandStatus::kRefused)) return *std::move(error);
  return {CommandStatus::kWrongType, std::string(kv::as_text(kv::object_bytes(u64le{holder})))};
}

EntityService::Reply EventLog::read_as(std::string_view consumer, std::uint64_t holder,
                                       EventCursor from) {
  const std::uint64_t current = find(consumer).value_or(Consumer{}).holder;
  return current == holder ? read(from, kEventsPerFetch) : refuse_other_holder(current, from);
}

EntityService::Reply EventLog::acknowledge(std::string_view consumer, const Holders& holders,
                                           EventCursor cursor) {
  const std::optional<Consumer> stored = find(consumer);
  const std::uint64_t current = stored.value_or(Consumer{}).holder;
  if (current != holders.own && current != holders.replaced) {
    if (holders.own != 0) return refuse_other_holder(current, cursor);
    // A follower of release 0.8 shows the text only with this status.
    return {CommandStatus::kTooLarge,
            "another follower has taken the consumer over. To take it back, use a program that is "
            "built with release 0.9 or later"};
  }
  if (stored) {
    if (const std::uint64_t next = stored->next; cursor == kNewEvents || cursor.next <= next) {
      cursor = {next, check_before(next - oldest())};
      if (current == holders.own) return read(cursor, 0);
    }
  } else if (consumers_.size() == kConsumersMax) {
    return {CommandStatus::kTooLarge, "the entity has " + std::to_string(kConsumersMax) +
                                          " consumers already. Remove one that is no longer used"};
  }
  if (std::optional<EntityService::Reply> error = resolve(cursor)) return *std::move(error);
  const Consumer value{cursor.next, holders.own};
  const std::size_t bytes = holders.own != 0 ? sizeof value : sizeof value.next;
  consumers_.put(consumer, kv::as_text(kv::object_bytes(value)).substr(0, bytes));
  record_.event_limit = record_.event_limit | EntityRecord::kConsumersBit;
  trim();
  return read(cursor, 0);
}

EntityService::Reply EventLog::remove_consumer(std::string_view consumer, std::uint64_t holder) {
  const std::optional<Consumer> stored = find(consumer);
  if (stored && holder != 0 && stored->holder != holder) {
    return refuse_other_holder(stored->holder, kNewEvents);
  }
  consumers_.remove(consumer);
  if (consumers_.empty()) record_.event_limit = record_.event_limit & ~EntityRecord::kConsumersBit;
  trim();
  return read(kNewEvents, 0);
}

EntityService::Reply EventLog::read(EventCursor from, std::uint32_t count_max) const {
  constexpr std::size_t kPageBytesMax = 32'768;
  if (std::optional<EntityService::Reply> error = resolve(from)) return *std::move(error);
  const std::uint64_t first = from.next - oldest();
  std::string page(kv::as_text(kv::object_bytes(EventPageHead{from.next, from.check, end()})));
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
