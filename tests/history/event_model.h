// The keyspace events that the model expects. A command names its own events, and this adds those
// that follow from the coming and going of keys.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

namespace annulus::history {

/// A message of PUBLISH has its channel in `key`, and its payload in `name`.
struct Event {
  std::string key;
  std::string name;
  bool operator==(const Event&) const = default;
};
using Events = std::vector<Event>;

/// Appends the events of one command to `all`, with "new" before the first event of a key that was
/// not `present`, and "del" after that of a key which no longer exists.
inline void append_events(const Events& own, std::set<std::string> present,
                          const std::function<bool(const std::string&)>& exists, Events& all) {
  for (const Event& event : own) {
    const bool is_there = exists(event.key);
    if (is_there && present.insert(event.key).second && event.name != "new") {
      all.push_back({event.key, "new"});
    }
    if (event.name != "del") all.push_back(event);
    if (!is_there && present.erase(event.key) != 0 && event.name != "rename_from") {
      all.push_back({event.key, "del"});
    }
  }
}

}  // namespace annulus::history
