// The model's record of watched keys, and of how often each has changed since. No history lasts
// long enough, or watches enough keys, for a registration to be dropped.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace annulus::history {

class WatchModel {
 public:
  /// Registers the key, unless it is registered already.
  void watch(const std::string& key);
  bool is_watched(const std::string& key) const { return watches_.contains(key); }
  void note_change(const std::string& key);
  /// The version of a watched key, as kWatchKeys answers it.
  std::string version_of(const std::string& key, bool exists) const;
  std::uint64_t hash() const;

 private:
  struct Watch {
    std::uint64_t stamp = 0;
    std::uint64_t changes = 0;
  };
  std::map<std::string, Watch> watches_;
  std::map<std::uint64_t, std::uint64_t> watch_calls_;  // by key class
};

}  // namespace annulus::history
