#include "services/entity/timer_queue.h"

#include <algorithm>
#include <utility>

#include "statemachine/entity_encoding.h"

namespace annulus::statemachine::entity {
namespace {

/// Decodes the number that begins at `offset` of a key.
std::uint64_t number_in(std::string_view key, std::size_t offset = 0) {
  CHECK(key.size() >= offset + sizeof(std::uint64_t));
  return kv::leading_word(&key[offset]);
}

/// Returns the rank of the first parked timer, in a collection whose keys begin with the time.
std::uint64_t first_parked_rank(const kv::Collection& timers) {
  constexpr std::uint64_t kParkedBit = TimerQueue::Timer::kParkedBit;
  if (timers.empty() || number_in(timers.key_at(timers.size() - 1)) < kParkedBit) {
    return timers.size();
  }
  return timers.lower_bound(Encoder().key(kParkedBit));
}

TimerQueue::Timer timer_in(std::string_view key) {
  return {number_in(key), number_in(key, sizeof(std::uint64_t))};
}

}  // namespace

TimerQueue::Timer TimerQueue::Timer::parked(std::uint64_t ordered_ms) const {
  constexpr std::uint64_t kFirstDelayMs = 1'000;
  const std::uint64_t doublings =
      is_parked() ? std::min((time_ms - kParkedBit) % (kDoublingsMax + 1) + 1, kDoublingsMax) : 0;
  const std::uint64_t next_ms = ordered_ms + (kFirstDelayMs << doublings);
  return {kParkedBit + next_ms * (kDoublingsMax + 1) + doublings, id};
}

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
  return by_time_.empty() ? Timer{} : timer_in(by_time_.key_at(0));
}

void TimerQueue::set(const Timer& timer) {
  const kv::Position position = by_id_.search(Encoder().key(timer.id));
  if (position.found) erase(position.rank, timer.id);
  by_id_.insert(position.rank, {Encoder().key(timer.id), Encoder().key(timer.time_ms)});
  by_time_.put(Encoder().key(std::pair(timer.time_ms, timer.id)), "");
  if (timer.is_parked()) parked_changes_.push_back({timer, true});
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
  if (const Timer timer{time_ms, id}; timer.is_parked()) parked_changes_.push_back({timer, false});
}

void TimerQueue::clear() {
  for (std::uint64_t rank = first_parked_rank(by_time_); rank < by_time_.size(); ++rank) {
    parked_changes_.push_back({timer_in(by_time_.key_at(rank)), false});
  }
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
    return std::string(Encoder().key(time_ms)).append(entity.text);
  };
  store_.open(index_, {"", entity.key_class}, Part::kClassTimers);
  if (from_ms != 0) CHECK(index_.remove(key_for(from_ms)));
  if (to_ms != 0) index_.put(key_for(to_ms), "");
  index_.commit();
}

std::optional<ClassTimers::Parked> ClassTimers::due_retry(std::uint32_t key_class) {
  store_.open(index_, {"", key_class}, Part::kClassTimers);
  const std::uint64_t rank = first_parked_rank(index_);
  if (rank == index_.size()) return std::nullopt;
  const std::string_view key = index_.key_at(rank);
  const TimerQueue::Timer timer = timer_in(key);
  if (timer.retry_ms() > store_.ordered_ms(key_class)) return std::nullopt;
  return Parked{timer, std::string(key.substr(2 * sizeof(std::uint64_t)))};
}

std::uint64_t ClassTimers::parked_count(std::uint32_t key_class) {
  store_.open(index_, {"", key_class}, Part::kClassTimers);
  return index_.size() - first_parked_rank(index_);
}

void ClassTimers::apply(const EntityName& entity, const TimerQueue::ParkedChange& change) {
  std::string key(Encoder().key(std::pair(change.timer.time_ms, change.timer.id)));
  key.append(entity.text);
  store_.open(index_, {"", entity.key_class}, Part::kClassTimers);
  CHECK(change.is_added ? index_.put(key, "") : index_.remove(key));
  index_.commit();
}

std::uint64_t ClassTimers::waiting_count(std::uint32_t key_class) {
  store_.make_key(waits_key_, {"", key_class}, Part::kClassWaits);
  return store_.load<u64le>(waits_key_);
}

void ClassTimers::count_waiting(std::uint32_t key_class, bool begins) {
  const std::uint64_t count = waiting_count(key_class);
  CHECK(begins || count != 0);
  store_.save(waits_key_, u64le{begins ? count + 1 : count - 1});
}

}  // namespace annulus::statemachine::entity
