#include "services/kv/collections/field_timers.h"

#include <algorithm>
#include <bit>

namespace annulus::statemachine::kv {
namespace {

/// Returns the first index below `count` for which `is_before` is false, or `count`. It tries
/// `guess` and its neighbour first.
template <typename IsBefore>
std::uint64_t partition_near(std::uint64_t guess, std::uint64_t count, const IsBefore& is_before) {
  std::uint64_t low = 0;
  std::uint64_t high = count;
  for (int step = 0; low < high; ++step) {
    const std::uint64_t at = step < 2 ? std::clamp(guess, low, high - 1) : (low + high) / 2;
    if (is_before(at)) {
      low = at + 1;
    } else {
      high = at;
    }
  }
  return low;
}

/// Both kinds of records begin with the time, high byte first. The field's key follows, or in the
/// order of the times only its hash.
std::string timer_record(Expiry expiry, std::string_view rest) {
  const u64le swapped = std::byteswap(expiry);
  std::string record(as_text(object_bytes(swapped)));
  record += rest;
  return record;
}

}  // namespace

Expiry FieldTimers::time_at(std::uint64_t index) const {
  return leading_word(items_.at(1 + index).value.data());
}

FieldTimers::FieldRecord FieldTimers::field_at(std::uint64_t index) const {
  const std::string_view record = items_.at(1 + count_ + index).value;
  return {record.substr(sizeof(Expiry)), leading_word(record.data())};
}

std::uint64_t FieldTimers::field_index_of(std::string_view key) {
  last_field_index_ = partition_near(last_field_index_, count_,
                                     [&](std::uint64_t at) { return field_at(at).key < key; });
  return last_field_index_;
}

std::uint64_t FieldTimers::time_index_of(std::string_view record, std::uint64_t guess) const {
  return partition_near(guess, count_,
                        [&](std::uint64_t at) { return items_.at(1 + at).value < record; });
}

Expiry FieldTimers::find(std::string_view key) {
  const std::uint64_t index = field_index_of(key);
  if (index == count_) return kNoExpiry;
  const FieldRecord record = field_at(index);
  return record.key == key ? record.expiry : kNoExpiry;
}

/// The search always looks at the earliest time that has not passed, so a read learns of it.
std::uint64_t FieldTimers::count_expired() const {
  return partition_near(0, count_,
                        [this](std::uint64_t at) { return items_.has_passed(time_at(at)); });
}

std::string FieldTimers::earliest_key() {
  const Expiry expiry = time_at(0);
  const std::string hash(items_.at(1).value.substr(sizeof(Expiry)));
  for (std::uint64_t index = field_index_of(hash);; ++index) {
    const FieldRecord record = field_at(index);
    CHECK(index < count_ && record.key.starts_with(hash));
    if (record.expiry == expiry) return std::string(record.key);
  }
}

void FieldTimers::change(std::string_view key, Expiry before, Expiry after) {
  if (before != after && before != kNoExpiry) remove(key, before);
  if (before != after && after != kNoExpiry) add(key, after);
  if (items_.has_field_times()) update_head();
}

void FieldTimers::add(std::string_view key, Expiry expiry) {
  if (!items_.has_field_times()) {
    items_.insert(0, {FieldTimes::kKey, as_text(object_bytes(FieldTimes{}))});
  }
  items_.insert(1 + count_ + field_index_of(key), {{}, timer_record(expiry, key)});
  const std::string record = timer_record(expiry, key.substr(0, kElementHashBytes));
  items_.insert(1 + time_index_of(record, count_), {{}, record});
  ++count_;
}

void FieldTimers::remove(std::string_view key, Expiry expiry) {
  const std::string record = timer_record(expiry, key.substr(0, kElementHashBytes));
  items_.erase(1 + count_ + field_index_of(key));
  const std::uint64_t index = time_index_of(record, 0);
  CHECK(index < count_ && time_at(index) == expiry);
  items_.erase(1 + index);
  --count_;
}

void FieldTimers::update_head() {
  if (empty()) return items_.erase(0);
  const bool all_expire = items_.size() - items() == count_;
  const FieldTimes times{count_, time_at(0), all_expire ? time_at(count_ - 1) : kNoExpiry};
  items_.replace(0, {FieldTimes::kKey, as_text(object_bytes(times))});
}

}  // namespace annulus::statemachine::kv
