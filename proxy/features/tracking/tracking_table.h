// Which keys and prefixes the clients of one thread may have cached. A client is known by a reader
// number that is never used again, so the keys of one that has left can be dropped later.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

namespace annulus::proxy {

class TrackingTable {
 public:
  using Readers = std::vector<std::uint64_t>;

  std::uint64_t add_reader();
  /// `prefixes` are all that were added for it.
  void remove_reader(std::uint64_t reader, std::span<const std::string> prefixes);

  /// The reader has a reply that reflects the key as of this instance.
  void add_key(std::string_view name, std::uint64_t reader, std::uint64_t as_of);
  /// Removes and returns the readers that have read the key before `instance`, except `kept`.
  Readers take_outdated(std::string_view name, std::uint64_t instance, std::uint64_t kept = 0);
  /// Returns an arbitrary key. There must be one.
  std::string any_key();
  void clear_keys();
  /// Frees some of the keys that were cleared, or whose readers have left. Returns true if it has
  /// more to do.
  bool tidy();

  void add_prefix(const std::string& prefix, std::uint64_t reader);
  /// Calls `visit(prefix, reader)` for each prefix of `name` and each of its readers.
  template <typename Visit>
  void for_each_prefix(std::string_view name, const Visit& visit) const {
    for (const auto& [length, group] : prefixes_) {
      if (length > name.size()) return;
      const auto found = group.find(name.substr(0, length));
      if (found == group.end()) continue;
      for (const std::uint64_t reader : found->second) visit(found->first, reader);
    }
  }

  bool empty() const { return keys_.empty() && prefixes_.empty(); }
  std::size_t keys() const { return keys_.size(); }
  std::size_t items() const { return items_; }
  std::size_t prefixes() const;
  /// Estimates the memory of the keys and their readers.
  std::size_t bytes() const { return name_bytes_ + 112 * keys_.size() + 2 * sizeof(Item) * items_; }

 private:
  struct Item {
    std::uint64_t reader;
    std::uint64_t as_of;
  };
  struct NameHash : std::hash<std::string_view> {
    using is_transparent = void;
  };
  /// The items of a key are sorted by reader.
  using Keys = std::unordered_map<std::string, std::vector<Item>, NameHash, std::equal_to<>>;

  Readers take_items(Keys::iterator key, std::uint64_t instance, std::uint64_t kept);

  Keys keys_;
  Keys cleared_;
  /// The prefixes are grouped by their length.
  std::map<std::size_t, std::map<std::string, std::set<std::uint64_t>, std::less<>>> prefixes_;
  std::unordered_map<std::uint64_t, std::size_t> items_of_reader_;
  std::uint64_t reader_next_ = 1;
  std::size_t items_ = 0;
  std::size_t orphans_ = 0;  // the items of readers that were removed
  std::size_t name_bytes_ = 0;
  std::size_t unswept_buckets_ = 0;
  std::size_t bucket_ = 0;  // where any_key() goes on
};

}  // namespace annulus::proxy
