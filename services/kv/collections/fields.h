// The layout of a hash in a Collection. A field is an item whose key is the field's ElementKey. A
// packed hash has its fields in the order in which they were added, as a small one has in Redis.
// They are sorted when the hash outgrows that, and stay in that order if it shrinks again.
// Expiry times lie in front of the fields. An expired field is absent, but stays until it is swept.
#pragma once

#include <optional>
#include <string_view>

#include "services/kv/collections/collection.h"
#include "services/kv/collections/element_key.h"
#include "services/kv/collections/field_timers.h"

namespace annulus::statemachine::kv {

class Fields {
 public:
  /// For put(): the field keeps the expiry time that it has.
  static constexpr Expiry kSameExpiry = ~Expiry{0};

  explicit Fields(Collection& items) : items_(items), timers_(items) {}

  /// Whether the items of a hash may be in any order. The replay of a sweep has no feature level.
  static bool is_unsorted(const Collection& items) {
    return items.is_packed() && (items.rules().keeps_field_order() || items.has_field_times());
  }

  bool contains(std::string_view field) { return expiry_of(field).has_value(); }
  std::optional<std::string_view> find(std::string_view field);
  /// Returns nothing if the field is absent.
  std::optional<Expiry> expiry_of(std::string_view field);
  /// Returns true if the field is new.
  bool put(std::string_view field, std::string_view value, Expiry expiry = kNoExpiry);
  /// Returns false and changes nothing if the field exists.
  bool add(std::string_view field, std::string_view value);
  /// Returns true if the field was there.
  bool remove(std::string_view field);
  /// Returns false if the field is absent, or has no expiry time and is to get none.
  bool set_expiry(std::string_view field, Expiry expiry);

  /// The fields, including the expired ones, are the items from this rank on.
  std::uint64_t first_rank() const { return timers_.items(); }
  /// Ascending ranks take constant time for each. It invalidates the items that were read.
  Expiry expiry_at(std::uint64_t rank) { return timers_.empty() ? kNoExpiry : timer_at(rank); }
  bool has_expired_at(std::uint64_t rank) { return items_.has_passed(expiry_at(rank)); }
  std::uint64_t count_expired() const { return timers_.empty() ? 0 : timers_.count_expired(); }
  std::uint64_t size() const { return items_.size() - first_rank() - count_expired(); }

  /// Removes expired fields until their cost reaches `budget`, and returns that cost. A short field
  /// costs 1.
  std::uint64_t remove_expired(std::uint64_t budget);
  /// Whether this object has removed or overwritten an expired field.
  bool has_removed_expired() const { return has_removed_expired_; }

 private:
  Position search(std::string_view field);
  void store(Position position, std::string_view value);
  void sort();
  Expiry timer_at(std::uint64_t rank);
  /// Returns the expiry time of the field that was searched last, even if it has passed.
  Expiry timer_of(Position position) {
    return position.found && !timers_.empty() ? timers_.find(key_) : kNoExpiry;
  }
  bool put_with_timers(std::string_view field, std::string_view value, Expiry expiry);
  void change_timer(Expiry before, Expiry after);
  void erase(std::uint64_t rank, Expiry expiry);
  void erase_expired(std::uint64_t rank, Expiry expiry);

  Collection& items_;
  FieldTimers timers_;
  bool has_removed_expired_ = false;
  ElementKey room_;
  std::string_view key_;  // of the field that was searched last
};

}  // namespace annulus::statemachine::kv
