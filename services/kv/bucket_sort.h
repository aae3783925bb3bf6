// Sorts values in linear time if a number that decides most comparisons, such as a hash, is spread
// evenly. Otherwise it takes about as long as std::sort().
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <numeric>
#include <span>
#include <vector>

namespace annulus::statemachine::kv {

/// A value with a lower `word_of(value)` is always before one with a higher.
template <typename Value, typename WordOf, typename IsBefore>
void bucket_sort(std::span<Value> values, const WordOf& word_of, const IsBefore& is_before) {
  constexpr std::size_t kDirectlySortedMax = 16;
  constexpr int kBucketBitsMax = 16;
  if (values.size() <= kDirectlySortedMax) {
    std::ranges::sort(values, is_before);
    return;
  }
  const std::vector<Value> unsorted(values.begin(), values.end());
  std::uint64_t lowest = UINT64_MAX;
  std::uint64_t highest = 0;
  for (const Value& value : unsorted) {
    lowest = std::min<std::uint64_t>(lowest, word_of(value));
    highest = std::max<std::uint64_t>(highest, word_of(value));
  }
  const int bucket_bits = std::min<int>(std::bit_width(values.size()) + 1, kBucketBitsMax);
  const int shift = std::max<int>(std::bit_width(highest - lowest) - bucket_bits, 0);
  std::vector<std::size_t> next(((highest - lowest) >> shift) + 1);
  for (const Value& value : unsorted) ++next[(word_of(value) - lowest) >> shift];
  std::exclusive_scan(next.begin(), next.end(), next.begin(), std::size_t{0});
  for (const Value& value : unsorted) values[next[(word_of(value) - lowest) >> shift]++] = value;
  std::size_t begin = 0;
  for (const std::size_t end : next) {
    if (end - begin > 1) std::ranges::sort(values.subspan(begin, end - begin), is_before);
    begin = end;
  }
}

}  // namespace annulus::statemachine::kv
