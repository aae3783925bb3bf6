#include "services/entity/timer_queue.h"

#include <utility>

#include "statemachine/entity_encoding.h"

namespace annulus::statemachine::entity {
namespace {

/// Decodes the number that begins at `offset` of a key.
std::uint64_t number_in(std::string_view key, std::size_t offset = 0) {
  CHECK(key.size() >= offset + sizeof(std::uint64_t));
  return kv::leading_word(&key[offset]);
}

}  // namespace

void TimerQueue::open(EntityStore& store, const EntityName& entity) {
  store.open(by_time_, entity, Part::kTimersByTime);
  store.open(by_id_, entity, Part::kTimersById);
}

void TimerQueue::commit() {
  CHECK(by_time_.size() == by_id_.size());
  by_time_.commit();
  by_id_.commit();
}

TimerQueue::Timer TimerQueue::first() const {
  if (by_time_.empty()) return {};
  const std::string_view key = by_time_.key_at(0);
  return {number_in(key), number_in(key, sizeof(std::uint64_t))};
}

void TimerQueue::set(const Timer& timer) {
  const kv::Position position = by_id_.search(Encoder().key(timer.id));
  if (position.found) erase(position.rank, timer.id);
  by_id_.insert(position.rank, {Encoder().key(timer.id), Encoder().key(timer.time_ms)});
  by_time_.put(Encoder().key(std::pair(timer.time_ms, timer.id)), "");
}

bool TimerQueue::cancel(std::uint64_t id) {
  const kv::Position position = by_id_.search(Encoder().key(id));
  if (position.found) erase(position.rank, id);
  return position.found;
}

void TimerQueue::erase(std::uint64_t rank_by_id, std::uint64_t id) {
  const std::uint64_t time_ms = number_in(by_id_.at(rank_by_id).value);
  by_id_.erase(rank_by_id);
  CHECK(by_time_.remove(Encoder().key(std::pair(time_ms, id))));
}

void TimerQueue::clear() {
  by_time_.erase(0, by_time_.size());
  by_id_.erase(0, by_id_.size());
}

ClassTimers::First ClassTimers::first(std::uint32_t key_class) {
  store_.open(index_, {"", key_class}, Part::kClassTimers);
  if (index_.empty()) return {};
  const std::string_view key = index_.key_at(0);
  return {number_in(key), std::string(key.substr(sizeof(std::uint64_t)))};
}

void ClassTimers::move(const EntityName& entity, std::uint64_t from_ms, std::uint64_t to_ms) {
  if (from_ms == to_ms) return;
  const auto key_for = [&entity](std::uint64_t time_ms) {
    return std::string(Encoder().key(time_ms & ~EntityRecord::kPostponedBit)).append(entity.text);
  };
  store_.open(index_, {"", entity.key_class}, Part::kClassTimers);
  if (from_ms != 0) CHECK(index_.remove(key_for(from_ms)));
  if (to_ms != 0) index_.put(key_for(to_ms), "");
  index_.commit();
}

}  // namespace annulus::statemachine::entity
