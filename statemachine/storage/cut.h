// What was written between two places in the order, sorted by unit. Workers fill it while they
// execute, and nobody stops when it ends: each descriptor names the cut that it belongs to. Once
// all of those are finished, the sequencer hands the cut to the store.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "consensus/types.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine {

/// The records of one unit in one cut. Whoever may touch the unit owns it. Several workers execute
/// a whole service at a time, so they take `lock` for such a unit.
class alignas(64) TailPiece {
 public:
  bool empty() const { return last_.used == 0; }
  /// Calls `visit` for each stretch of whole records, in their order.
  template <typename Visit>
  void for_each_block(Visit&& visit) const {
    for (const Block& block : earlier_) visit(block.bytes());
    visit(last_.bytes());
  }
  std::byte* append(std::size_t count) {
    if (count > last_.capacity - last_.used) [[unlikely]] {
      grow(2 * (last_.capacity + count));
    }
    return last_.memory.get() + std::exchange(last_.used, last_.used + count);
  }
  /// Keeps the largest block for the next cut, unless most of it was idle.
  void clear() {
    const bool is_oversized = last_.capacity > kBytesAlwaysKept && last_.capacity > 8 * last_.used;
    if (is_oversized && earlier_.empty()) last_ = {};
    last_.used = 0;
    earlier_.clear();
    summary.reset();
    bytes = review_at = 0;
    is_incomplete = has_owed_image = false;
  }

  /// As of the cut. The owner of a key class sets it if the class has changed or is copied.
  std::optional<ClassSummary> summary;
  /// The size of all records, including those that were left out in favour of an image.
  std::uint64_t bytes = 0;
  /// When `bytes` passes this, the owner checks whether an image would be smaller.
  std::uint64_t review_at = 0;
  /// The unit has changed in a way that the records do not tell, so it needs a new image.
  bool is_incomplete = false;
  /// The cut closes gaps, and the unit's owner has begun an image for that.
  bool has_owed_image = false;
  std::atomic<bool> lock{false};

 private:
  static constexpr std::size_t kBytesAlwaysKept = 16U << 10U;
  /// Records that take more bytes than this stay where they are when the piece grows.
  static constexpr std::size_t kBytesMovedMax = 256U << 10U;

  struct Block {
    std::unique_ptr<std::byte[]> memory;
    std::size_t used = 0;
    std::size_t capacity = 0;

    std::span<const std::byte> bytes() const { return {memory.get(), used}; }
  };

  void grow(std::size_t capacity) {
    Block larger{std::make_unique_for_overwrite<std::byte[]>(capacity), 0, capacity};
    if (last_.used > kBytesMovedMax) {
      earlier_.push_back(std::move(last_));
    } else if (last_.used != 0) {
      std::memcpy(larger.memory.get(), last_.memory.get(), last_.used);
      larger.used = last_.used;
    }
    last_ = std::move(larger);
  }

  Block last_;
  std::vector<Block> earlier_;
};

/// What a key class was like at its last cut. Whoever may touch the class owns it.
struct LastSeal {
  std::uint64_t weight = 0;
  bool was_image_smaller = false;  // than the piece of its tail
};

struct Cut {
  explicit Cut(std::uint32_t units) : pieces(units) {}

  consensus::Instance after{};
  consensus::Instance through{};
  /// How many states the engine had loaded before. A cut of an earlier state is of no use.
  std::uint64_t loads = 0;
  bool is_recorded = false;  // Otherwise every piece is incomplete.
  /// Every unit that owes an image (ImageCopy::owe()) gets it as of this cut.
  bool closes_gaps = false;
  /// What workers have charged to EngineOptions::cut_allowance_bytes. It publishes nothing.
  std::atomic<std::uint64_t> charged_bytes{0};
  std::vector<TailPiece> pieces;
  /// The units whose images are as of this cut. They ascend, until the owed ones are appended for
  /// the store.
  std::vector<std::uint32_t> images;
  std::vector<std::byte> directory;  // the saved EngineState as of `through`
};

}  // namespace annulus::statemachine
