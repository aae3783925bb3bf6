// The layout of a hash in a Collection. A field is an item whose key is the field's ElementKey. A
// packed hash has its fields in the order in which they were added, as a small one has in Redis.
// They are sorted when the hash outgrows that, and stay in that order if it shrinks again.
#pragma once

#include <optional>
#include <string_view>

#include "services/kv/collections/collection.h"
#include "services/redis/elements.h"

namespace annulus::statemachine::kv::redis {

class Fields {
 public:
  explicit Fields(Collection& items) : items_(items) {}

  /// Whether the items of a hash may be in any order.
  static bool is_unsorted(const Collection& items) {
    return items.is_packed() && items.feature_level() >= kInsertionOrderLevel;
  }

  bool contains(std::string_view field) { return search(field).found; }
  std::optional<std::string_view> find(std::string_view field);
  /// Returns true if the field is new.
  bool put(std::string_view field, std::string_view value);
  /// Returns false and changes nothing if the field exists.
  bool add(std::string_view field, std::string_view value);
  /// Returns true if the field was there.
  bool remove(std::string_view field);

 private:
  static constexpr std::uint16_t kInsertionOrderLevel = 3;

  Position search(std::string_view field);
  void store(Position position, std::string_view value);
  void sort();

  Collection& items_;
  ElementKey room_;
  std::string_view key_;  // of the field that was searched last
};

}  // namespace annulus::statemachine::kv::redis
