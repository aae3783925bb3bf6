// The expiry times of the fields of one hash. They are items in front of the fields, which stay as
// they are: the FieldTimes, a record for each time in the order of the times, and another in the
// order of the fields. Any four bytes can begin the key of a field, so the records have empty keys
// and are found by a binary search over their ranks. Only Fields uses this class.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "services/kv/collections/collection.h"
#include "services/kv/collections/element_key.h"

namespace annulus::statemachine::kv {

/// A `key` is the ElementKey of a field, and does not lie in the collection.
class FieldTimers {
 public:
  explicit FieldTimers(Collection& items) : items_(items) {
    if (items.has_field_times()) [[unlikely]] {
      count_ = items.field_times().count;
    }
  }

  /// What the first expiry time of a hash adds to its items, besides its own weight.
  static constexpr std::size_t kHeadWeight =
      item_weight(FieldTimes::kKey.size(), sizeof(FieldTimes));
  static constexpr std::size_t timer_weight(std::size_t field_bytes) {
    return 2 * item_weight(0, kElementHashBytes + sizeof(Expiry)) + field_bytes;
  }

  bool empty() const { return count_ == 0; }
  /// The number of items in front of the fields.
  std::uint64_t items() const { return empty() ? 0 : 1 + 2 * count_; }
  /// It takes constant time for the key of the last call, and for the one after it.
  Expiry find(std::string_view key);

  // These two need a time to be there.
  std::uint64_t count_expired() const;
  /// Returns the key of the field that expires first.
  std::string earliest_key();

  /// `before` is what find() returns. Either time may be kNoExpiry. It must also be called after a
  /// field without a time was added or removed, because the hash ends with its last field.
  void change(std::string_view key, Expiry before, Expiry after);

 private:
  struct FieldRecord {
    std::string_view key;
    Expiry expiry;
  };

  Expiry time_at(std::uint64_t index) const;
  FieldRecord field_at(std::uint64_t index) const;
  std::uint64_t field_index_of(std::string_view key);
  std::uint64_t time_index_of(std::string_view record, std::uint64_t guess) const;
  void add(std::string_view key, Expiry expiry);
  void remove(std::string_view key, Expiry expiry);
  void update_head();

  Collection& items_;
  std::uint64_t count_ = 0;
  std::uint64_t last_field_index_ = 0;
};

}  // namespace annulus::statemachine::kv
