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
#include "statemachine/storage/tail_block.h"

namespace annulus::statemachine {

/// The records of one unit in one cut. Whoever may touch the unit owns it. Several workers execute
/// a whole service at a time, so they take `lock` for such a unit.
class alignas(64) TailPiece {
 public:
  bool empty() const { return last_.empty(); }
  /// Calls `visit` for each block, in the order of the records.
  template <typename Visit>
  void for_each_block(Visit&& visit) const {
    for (const TailBlock& block : earlier_) visit(block);
    visit(last_);
  }
  std::byte* append(std::size_t count) {
    if (count > last_.room()) [[unlikely]] {
      grow(count);
    }
    return last_.append(count);
  }
  void clear() {
    last_.clear();
    earlier_.clear();
    summary.reset();
    weight_max.reset();
    bytes = review_at = 0;
    is_long = is_incomplete = has_owed_image = is_unloaded = false;
  }

  /// As of the cut. The owner of a key class sets it if the class has changed or is copied.
  std::optional<ClassSummary> summary;
  /// Takes the place of the summary if the records have writes that were not executed yet.
  std::optional<std::uint64_t> weight_max;
  /// The size of all records, including those that were left out in favour of an image.
  std::uint64_t bytes = 0;
  /// When `bytes` passes this, the owner checks whether an image would be smaller.
  std::uint64_t review_at = 0;
  /// The unit's recent pieces have outgrown the small blocks, so this one begins with a large one.
  bool is_long = false;
  /// The unit has changed in a way that the records do not tell, so it needs a new image.
  bool is_incomplete = false;
  /// The cut closes gaps, and the unit's owner has begun an image for that.
  bool has_owed_image = false;
  /// The unit was not loaded yet at the cut, so its memory must be left alone.
  bool is_unloaded = false;
  std::atomic<bool> lock{false};

 private:
  [[gnu::noinline]] void grow(std::size_t count) {
    TailBlock next = last_.successor(count, is_long);
    if (last_.is_small()) {
      const std::span<const std::byte> records = last_.records();
      std::copy(records.begin(), records.end(), next.append(records.size()));
    } else if (!last_.empty()) {
      earlier_.push_back(std::move(last_));
    }
    last_ = std::move(next);
  }

  TailBlock last_;
  std::vector<TailBlock> earlier_;
};

/// What a key class was like at its last cut. Whoever may touch the class owns it.
struct LastSeal {
  std::uint64_t weight = 0;
  /// The size of its last piece, or half of what this was before if that is more. So a single short
  /// cut does not hide that the class is busy.
  std::uint64_t recent_piece_bytes = 0;
  bool was_image_smaller = false;  // than the piece of its tail
  bool lacks_summary = false;      // The store has only a bound on its weight.
};

struct Cut {
  explicit Cut(std::uint32_t units) : pieces(units) {}

  consensus::Instance after{};
  consensus::Instance through{};
  /// How many states the engine had loaded before. A cut of an earlier state is of no use.
  std::uint64_t loads = 0;
  std::uint64_t placements = 0;  // StorageLink::placements as of `through`
  bool is_recorded = false;      // Otherwise every piece is incomplete.
  /// Units that owe an image (ImageCopy::owe()) get it as of this cut, while `owed_bytes_left` is
  /// positive. A worker has to copy most of these images at once, so their size is limited.
  bool closes_gaps = false;
  /// The last such cut has left some of those images to this one, and may have come just before.
  bool is_follow_up = false;
  // The workers count these two while they seal the cut. They publish nothing.
  std::atomic<std::int64_t> owed_bytes_left{0};
  std::atomic<std::uint32_t> images_left_owed{0};
  /// What workers have charged to EngineOptions::cut_allowance_bytes. It publishes nothing.
  std::atomic<std::uint64_t> charged_bytes{0};
  std::vector<TailPiece> pieces;
  /// The units whose images are as of this cut. They ascend, until the owed ones are appended for
  /// the store.
  std::vector<std::uint32_t> images;
  std::vector<std::byte> directory;  // the saved EngineState as of `through`
};

}  // namespace annulus::statemachine
