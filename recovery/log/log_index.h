// Where the last record of each instance lies in an acceptor's log, for those that the log keeps.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <vector>

#include "consensus/wire/messages.h"
#include "recovery/log/log_format.h"

namespace annulus::recovery {

/// Sized for the smallest records. Its memory is touched as instances are logged, and that of the
/// ones given up is used again.
class LogIndex {
 public:
  explicit LogIndex(std::uint64_t blocks)
      : chunks_(blocks * (kBlockBytes / sizeof(LogRecord)) / kChunk + 3 +
                consensus::kUndecidedMax / kChunk),
        places_(static_cast<std::uint64_t*>(std::calloc(chunks_ * kChunk, sizeof(std::uint64_t)))),
        table_(chunks_) {
    CHECK(places_ != nullptr);
    free_.reserve(chunks_);
    for (std::uint64_t i = chunks_; i > 0; --i) free_.push_back(static_cast<std::uint32_t>(i));
  }

  bool fits(Instance instance) const {
    return instance >= from_ && raw(instance) / kChunk - raw(from_) / kChunk < chunks_;
  }
  RecordPlace at(Instance instance) const {
    const std::uint32_t chunk = fits(instance) ? table_[raw(instance) / kChunk % chunks_] : 0;
    if (chunk == 0) return {};
    RecordPlace place = RecordPlace::unpack(places_.get()[place_of(chunk, instance)]);
    // Of a position the lower bits are kept: it is one of the log's present ones.
    place.block = first_block_ + ((place.block - first_block_) & RecordPlace::kBlockMask);
    return place;
  }
  void set(Instance instance, const RecordPlace& place) {
    CHECK(fits(instance));
    std::uint32_t& chunk = table_[raw(instance) / kChunk % chunks_];
    if (chunk == 0) {
      chunk = free_.back();
      free_.pop_back();
      std::memset(places_.get() + place_of(chunk, Instance{0}), 0, kChunk * sizeof(std::uint64_t));
    }
    places_.get()[place_of(chunk, instance)] = place.packed();
  }
  /// Its last record was in `block` or after it, and cannot be read: at() has no blocks for it.
  void lose(Instance instance, std::uint64_t block) { set(instance, {block, 1, 0}); }
  /// Where its last record lies, or was lost; 0 if it has none.
  std::uint64_t last_block(Instance instance) const {
    const RecordPlace place = at(instance);
    return place.offset != 0 ? place.block : 0;
  }
  /// Forgets what is below `from`. All that is kept lies at `first_block` or after it.
  void trim(Instance from, std::uint64_t first_block) {
    first_block_ = first_block;
    if (from <= from_) return;
    const std::uint64_t old = raw(from_) / kChunk;
    const std::uint64_t gone = std::min(raw(from) / kChunk - old, chunks_);
    for (std::uint64_t i = old; i < old + gone; ++i) {
      std::uint32_t& chunk = table_[i % chunks_];
      if (chunk != 0) free_.push_back(chunk);
      chunk = 0;
    }
    from_ = from;
  }
  static std::uint64_t bytes_max(std::uint64_t blocks) {
    return blocks * (kBlockBytes / sizeof(LogRecord)) * sizeof(std::uint64_t);
  }

 private:
  static constexpr std::uint64_t kChunk = 4'096;  // instances

  struct Free {
    void operator()(void* memory) const { std::free(memory); }
  };
  static std::uint64_t place_of(std::uint32_t chunk, Instance instance) {
    return (chunk - 1) * kChunk + raw(instance) % kChunk;
  }

  std::uint64_t chunks_;
  std::unique_ptr<std::uint64_t, Free> places_;
  std::vector<std::uint32_t> table_;  // by instance / kChunk: chunk + 1, or 0
  std::vector<std::uint32_t> free_;   // chunk + 1, the last one used on top
  Instance from_{};
  std::uint64_t first_block_ = 0;
};

}  // namespace annulus::recovery
