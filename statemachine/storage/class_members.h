// Finds the segments of a key class without a search of the whole store, and without a lock. One
// turn of a worker may list those of all classes. SegmentStore owns it, and any thread may use it.
#pragma once

#include <atomic>
#include <bit>
#include <cstdint>

#include "statemachine/segment.h"

namespace annulus::statemachine {

/// It has a bitmap of segments for each of 256 buckets. A class's bucket is its number modulo that.
class ClassMembers {
 public:
  explicit ClassMembers(std::uint32_t segments_max)
      : words_((segments_max / kSegmentsPerLine + 1) * kBuckets * kWordsPerLine) {}

  void add(std::uint32_t key_class, std::uint32_t segment) {
    word_of(key_class, segment).fetch_or(bit_of(segment), std::memory_order_relaxed);
  }
  void remove(std::uint32_t key_class, std::uint32_t segment) {
    const std::uint64_t bit = bit_of(segment);
    CHECK((word_of(key_class, segment).fetch_and(~bit, std::memory_order_relaxed) & bit) != 0);
  }

  /// Visits in ascending order the segments below `end` of all classes in the bucket of this one.
  template <typename Visit>
  void for_each_in_bucket(std::uint32_t key_class, std::uint32_t end, const Visit& visit) {
    for (std::uint32_t first = 0; first < end; first += 64) {
      std::uint64_t bits = word_of(key_class, first).load(std::memory_order_relaxed);
      for (; bits != 0; bits &= bits - 1) {
        visit(first + static_cast<std::uint32_t>(std::countr_zero(bits)));
      }
    }
  }

 private:
  static constexpr std::uint32_t kBuckets = 256;
  static constexpr std::uint32_t kWordsPerLine = 8;
  static constexpr std::uint32_t kSegmentsPerLine = 64 * kWordsPerLine;

  static std::uint64_t bit_of(std::uint32_t segment) { return std::uint64_t{1} << (segment % 64); }
  /// The bitmaps are interleaved by cache lines, so a small store touches only a few pages.
  std::atomic<std::uint64_t>& word_of(std::uint32_t key_class, std::uint32_t segment) {
    const std::uint32_t line = segment / kSegmentsPerLine * kBuckets + key_class % kBuckets;
    return words_[line * kWordsPerLine + segment / 64 % kWordsPerLine];
  }

  /// They publish nothing: the owner of a class reads only bits that it has set, or has taken over.
  SegmentTable<std::atomic<std::uint64_t>> words_;
};

}  // namespace annulus::statemachine
