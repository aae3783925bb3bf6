// Tells whether a name occurs twice among many, in 16 bytes of memory for each.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <span>
#include <string_view>
#include <utility>

#include "dataplane/hash.h"

namespace annulus::statemachine::kv::redis::rdb {

/// It compares 128 bits of hashes, so it never misses a duplicate.
class DuplicateFinder {
 public:
  /// Names in different scopes differ. The scope must not be a seed, because the hash of a short
  /// name under one seed often equals that of a similar name under another.
  void add(std::string_view name, std::uint64_t scope = 0) {
    const auto bytes = std::as_bytes(std::span(name));
    hashes_.emplace_back(dataplane::hash_bytes(bytes, 0), dataplane::hash_bytes(bytes, 1) + scope);
  }

  bool has_duplicate() {
    std::sort(hashes_.begin(), hashes_.end());
    return std::adjacent_find(hashes_.begin(), hashes_.end()) != hashes_.end();
  }

 private:
  std::deque<std::pair<std::uint64_t, std::uint64_t>> hashes_;
};

}  // namespace annulus::statemachine::kv::redis::rdb
