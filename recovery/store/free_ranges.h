// The free ranges of a state file, for its SpaceMap. A file under load has tens of thousands of
// small ones, so they are also sorted by length, and a search looks only at those that fit.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>

namespace annulus::recovery {

class FreeRanges {
 public:
  /// Frees [begin, end), and joins it with its free neighbours.
  void add(std::uint64_t begin, std::uint64_t end);
  /// Takes the front of the lowest range that has `bytes`, and returns its offset.
  std::optional<std::uint64_t> take(std::uint64_t bytes);

 private:
  using Ranges = std::map<std::uint64_t, std::uint64_t>;

  /// Ranges of so many blocks or more share one list. A write of the default size is shorter.
  static constexpr std::size_t kLongBlocks = 130;

  static std::size_t list_for(std::uint64_t bytes);
  void insert(std::uint64_t begin, std::uint64_t end);
  void erase(Ranges::iterator range);

  Ranges ends_;                                                  // by the beginning
  std::array<std::set<std::uint64_t>, kLongBlocks + 1> begins_;  // by the length in blocks
};

}  // namespace annulus::recovery
