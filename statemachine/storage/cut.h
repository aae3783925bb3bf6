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
#include <vector>

#include "consensus/types.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine {

/// The records of one unit in one cut. Whoever may touch the unit owns it. Several workers execute
/// a whole service at a time, so they take `lock` for such a unit.
class alignas(64) TailPiece {
 public:
  std::span<const std::byte> bytes() const { return {memory_.get(), used_}; }
  std::byte* append(std::size_t bytes) {
    if (bytes > capacity_ - used_) [[unlikely]] {
      grow(2 * (used_ + bytes));
    }
    return memory_.get() + std::exchange(used_, used_ + bytes);
  }
  /// Keeps the memory for the next cut, unless most of it was idle.
  void clear() {
    const bool is_oversized = capacity_ > kBytesAlwaysKept && capacity_ > 8 * used_;
    used_ = 0;
    if (is_oversized) {
      memory_.reset();
      capacity_ = 0;
    }
    summary.reset();
    is_incomplete = has_owed_image = false;
  }

  /// As of the cut. The owner of a key class sets it if the class has changed or is copied.
  std::optional<ClassSummary> summary;
  /// The unit has changed in a way that the records do not tell, so it needs a new image.
  bool is_incomplete = false;
  /// The cut closes gaps, and the unit's owner has begun an image for that.
  bool has_owed_image = false;
  std::atomic<bool> lock{false};

 private:
  static constexpr std::size_t kBytesAlwaysKept = 16U << 10U;

  void grow(std::size_t capacity) {
    auto memory = std::make_unique_for_overwrite<std::byte[]>(capacity);
    if (used_ != 0) std::memcpy(memory.get(), memory_.get(), used_);
    memory_ = std::move(memory);
    capacity_ = capacity;
  }

  std::unique_ptr<std::byte[]> memory_;
  std::size_t used_ = 0;
  std::size_t capacity_ = 0;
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
  std::vector<std::byte> directory;  // EngineState::save() as of `through`
};

}  // namespace annulus::statemachine
