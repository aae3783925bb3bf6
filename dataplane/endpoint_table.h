// Owns one object for each of a node's peers, and finds it for every packet. Objects stay where
// they are in memory while the table changes.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "dataplane/transport.h"

namespace annulus::dataplane {

template <typename Entry>
class EndpointTable {
 public:
  /// Returns null if the endpoint has no entry.
  Entry* find(const Endpoint& endpoint) const {
    const std::uint64_t key = key_of(endpoint);
    if (key == last_key_) return last_found_;
    const std::size_t at = position_of(key);
    last_key_ = key;
    return last_found_ = at < keys_.size() && keys_[at] == key ? entries_[at].get() : nullptr;
  }
  /// The endpoint must have no entry yet.
  Entry& add(const Endpoint& endpoint) {
    DCHECK(find(endpoint) == nullptr);
    last_key_ = key_of(endpoint);
    const auto at = static_cast<std::ptrdiff_t>(position_of(last_key_));
    keys_.insert(keys_.begin() + at, last_key_);
    last_found_ = entries_.insert(entries_.begin() + at, std::make_unique<Entry>())->get();
    return *last_found_;
  }
  template <typename Predicate>
  void erase_if(Predicate is_unwanted) {
    std::size_t kept = 0;
    for (std::size_t at = 0; at < keys_.size(); ++at) {
      if (is_unwanted(*entries_[at])) continue;
      keys_[kept] = keys_[at];
      entries_[kept++].swap(entries_[at]);
    }
    keys_.resize(kept);
    entries_.resize(kept);
    last_key_ = kNoKey;
  }

  /// Whether there are so many peers that an entry has left the cache by its next packet.
  bool is_crowded() const { return entries_.size() > 16; }
  /// They are sorted by endpoint.
  std::span<const std::unique_ptr<Entry>> entries() const { return entries_; }
  std::size_t size() const { return entries_.size(); }

 private:
  static constexpr std::uint64_t kNoKey = UINT64_MAX;

  static std::uint64_t key_of(const Endpoint& endpoint) {
    return std::uint64_t{endpoint.address} << 16 | endpoint.port;
  }
  /// Packets of many peers arrive in no order, so this search avoids branches on the keys.
  std::size_t position_of(std::uint64_t key) const {
    if (keys_.empty()) return 0;
    std::size_t first = 0;
    for (std::size_t count = keys_.size(); count > 1; count -= count / 2) {
      first += keys_[first + count / 2] < key ? count / 2 : 0;
    }
    return first + (keys_[first] < key ? 1 : 0);
  }

  std::vector<std::uint64_t> keys_;  // They lie apart, so that a search reads few cache lines.
  std::vector<std::unique_ptr<Entry>> entries_;
  mutable std::uint64_t last_key_ = kNoKey;
  mutable Entry* last_found_ = nullptr;
};

}  // namespace annulus::dataplane
