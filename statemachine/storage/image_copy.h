// The image of one unit on its way from memory to the store. The unit's owner only protects its
// segments and goes on. The store's core then copies them one by one, and a worker that is about to
// change one of them copies that one first. So nobody waits for more than one segment.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <mutex>
#include <span>
#include <vector>

#include "statemachine/batch/batch_index.h"
#include "statemachine/segment.h"
#include "statemachine/sessions/answer_log.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {

/// Counts the segments that the calling thread has to copy from now on, because it is about to
/// change them. A worker ends its turn when the budget is spent.
class CopyBudget {
 public:
  CopyBudget();
  bool is_spent() const;

 private:
  std::uint32_t copies_before_;
};

class ImageCopy final : public SegmentCopier {
 public:
  enum class Progress : std::uint8_t { kCopying, kDone, kCancelled };

  // For the store. It calls read() only after it has got the cut that lists the unit.
  /// Asks for an image as of the next cut, unless one is wanted or under way.
  void want() { advance(Phase::kIdle, Phase::kWanted); }
  /// Copies the next bytes of the image, at most one segment, and returns their number. Returns 0
  /// if `keep_whole` is set and the next segment does not fit.
  std::size_t read(std::span<std::byte> into, bool keep_whole);
  Progress progress();
  /// Ends the image, whether or not all of it was read.
  void finish();

  // For the sequencer.
  bool is_wanted() const { return phase_.load(std::memory_order_relaxed) == Phase::kWanted; }
  bool accept() { return advance(Phase::kWanted, Phase::kBegun); }
  /// Copies one segment ahead of read(), and returns its size. Returns 0 if none is left.
  std::size_t copy_ahead();

  // For whoever may touch the unit.
  /// The unit's tail lacks a record. The debt lasts until the next begin(), and any thread may ask.
  void owe() { is_owed_.store(true, std::memory_order_relaxed); }
  bool is_owed() const { return is_owed_.load(std::memory_order_relaxed); }
  /// The image consists of `records` and of the segments as they are now.
  void begin(std::vector<std::byte> records, SegmentStore* store, std::vector<SegmentId> segments);
  /// Adds the answers of a class to the image that was just begun.
  void add_answers(ClassId id, AnswerSnapshot answers);
  bool is_protecting() const { return is_protecting_.load(std::memory_order_relaxed); }
  void copy_now(SegmentId id) override;
  void cancel() override;

 private:
  enum class Phase : std::uint8_t { kIdle, kWanted, kBegun };

  struct Records {
    std::shared_ptr<const void> memory;
    std::span<const std::byte> unread;  // in `memory`
  };

  /// Nothing is published through the phase: the mutex guards all that belongs to the image.
  bool advance(Phase from, Phase to) {
    return phase_.compare_exchange_strong(from, to, std::memory_order_relaxed);
  }
  std::size_t keep(SegmentId id);
  RecordHead head_of(SegmentId id) const;
  void move_segment(SegmentId id, std::byte* place);
  void keep_records(std::vector<std::byte> records);
  void keep_some_answers();
  void release(SegmentId id);

  std::atomic<Phase> phase_{Phase::kIdle};
  std::atomic<bool> is_protecting_{false};
  std::atomic<bool> is_owed_{false};
  std::mutex mutex_;
  SegmentStore* store_ = nullptr;
  std::vector<SegmentId> protected_;  // descending
  std::list<Records> copied_;
  ClassId answered_in_{};
  AnswerSnapshot answers_;  // that are not in copied_ yet
  bool is_cancelled_ = false;
};

}  // namespace annulus::statemachine
