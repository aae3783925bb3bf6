// Tells whether a name occurs twice among many, in 16 to 26 bytes of memory for each.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <deque>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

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

  /// Only the few names that share some bits of their hashes with another one are sorted.
  bool has_duplicate() const {
    if (hashes_.size() < 2) return false;
    constexpr std::uint64_t kMarksPerWord = 32;
    // Each mark has two bits: whether one name has it, and whether several do.
    std::vector<std::uint64_t> marks(std::bit_ceil(hashes_.size()) / 2);
    const auto word_of = [&](const Hashes& name) -> std::uint64_t& {
      return marks[name.second / kMarksPerWord & (marks.size() - 1)];
    };
    const auto bit_of = [](const Hashes& name) {
      return std::uint64_t{1} << 2 * (name.second % kMarksPerWord);
    };
    for (const Hashes& name : hashes_) {
      word_of(name) |= bit_of(name) | (word_of(name) & bit_of(name)) << 1U;
    }
    std::vector<Hashes> similar;
    for (const Hashes& name : hashes_) {
      if ((word_of(name) & bit_of(name) << 1U) != 0) similar.push_back(name);
    }
    std::ranges::sort(similar);
    return std::ranges::adjacent_find(similar) != similar.end();
  }

 private:
  using Hashes = std::pair<std::uint64_t, std::uint64_t>;

  std::deque<Hashes> hashes_;
};

}  // namespace annulus::statemachine::kv::redis::rdb
