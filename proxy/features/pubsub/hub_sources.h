// Keeps the messages of a key in order when a split or a merge sends them to another hub. A hub's
// sources are the key classes whose messages it may have. HubClient delivers the messages of a hub
// only while no other hub has unread messages from the same classes.
#pragma once

#include <algorithm>
#include <cstdint>

#include "services/kv/table/kv_directory.h"

namespace annulus::proxy {

class HubSources {
 public:
  /// Until the hub has been read, all classes from its own on count as its sources.
  explicit HubSources(std::uint32_t hub_class) : first_(hub_class) {}

  /// Whether the hub may have unread messages from some of these classes.
  bool overlaps(std::uint32_t first, std::uint32_t count) const {
    return std::max(first, first_) < std::min(first + count, unread_end_);
  }

  /// A reading has delivered all messages below `cursor`. When it was made, the log ended at
  /// `log_next`, and `count` classes sent their messages to the hub.
  void on_delivered(std::uint32_t count, std::uint64_t cursor, std::uint64_t log_next) {
    if (first_ + count != present_end_) changed_below_ = log_next;
    present_end_ = first_ + count;
    unread_end_ = cursor >= changed_below_ ? present_end_ : std::max(unread_end_, present_end_);
  }

 private:
  std::uint32_t first_;
  std::uint32_t present_end_ = statemachine::kv::kKeyClasses;
  std::uint32_t unread_end_ = statemachine::kv::kKeyClasses;
  std::uint64_t changed_below_ = 0;  // Messages from this number on are of the present sources.
};

}  // namespace annulus::proxy
