// The image of one unit on its way from memory to the store. The unit's owner only protects its
// segments and goes on. The store's core then copies them one by one, and a worker that is about to
// change one of them copies that one first. Neither waits for the other: if both copy a segment,
// the copy of the one that ends its protection counts.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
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
  Progress progress() const;
  /// Ends the image, whether or not all of it was read.
  void finish();

  // For the sequencer.
  bool is_wanted() const { return phase_.load(std::memory_order_relaxed) == Phase::kWanted; }
  bool accept() { return advance(Phase::kWanted, Phase::kBegun); }
  /// Copies one segment before the store has the image, and returns its size, or 0 if none is left.
  std::size_t copy_ahead();

  // For whoever may touch the unit.
  /// The unit's tail lacks a record. The debt lasts until the next begin(), and any thread may ask.
  void owe() { is_owed_.store(true, std::memory_order_relaxed); }
  bool is_owed() const { return is_owed_.load(std::memory_order_relaxed); }
  /// The image consists of `records` and of the segments as they are now, whose ids ascend.
  void begin(std::vector<std::byte> records, SegmentStore* store,
             const std::vector<SegmentId>& segments);
  /// Adds the answers of a class to the image that was just begun.
  void add_answers(ClassId id, AnswerSnapshot answers);
  bool is_protecting() const { return protected_count_.load(std::memory_order_relaxed) != 0; }
  void copy_now(SegmentId id) override;
  void cancel() override;

 private:
  enum class Phase : std::uint8_t { kIdle, kWanted, kBegun };

  struct Segment {
    SegmentStore::Protection protection;
    std::uint32_t bytes = 0;
    /// The winner of the protection sets it before the id can be used again. Its release store
    /// pairs with the store's load, and publishes `record`.
    std::atomic<bool> is_released{false};
    /// The owner's copy. It belongs to the store once the owner has ended the protection.
    std::shared_ptr<std::byte> record;
  };

  /// finish() releases the members for the next begin(), which follows an accept().
  bool advance(Phase from, Phase to) {
    return phase_.compare_exchange_strong(from, to, std::memory_order_acq_rel);
  }
  RecordHead head_of(const Segment& segment) const;
  bool is_protected(const Segment& segment) const;
  bool release(Segment& segment);
  std::size_t keep(Segment& segment);
  bool try_to_copy(Segment& segment, std::byte* place);
  void take_record_of(Segment& segment);
  void take_some_answers();

  std::atomic<Phase> phase_{Phase::kIdle};
  std::atomic<std::uint32_t> protected_count_{0};  // It publishes nothing.
  std::atomic<bool> is_owed_{false};
  std::atomic<bool> is_cancelled_{false};  // The end of a protection publishes it.
  // Only begin() changes these. The cut publishes them to the store.
  SegmentStore* store_ = nullptr;  // A whole service may destroy it once all segments are copied.
  std::uint8_t service_ = 0;
  std::vector<Segment> segments_;
  std::size_t copied_ahead_ = 0;
  // The rest belongs to the store from the cut until finish().
  std::size_t segments_read_ = 0;
  std::vector<std::byte> records_;
  std::shared_ptr<std::byte> segment_record_;
  std::span<const std::byte> unread_;  // in one of those two
  ClassId answered_in_{};
  AnswerSnapshot answers_;  // that have not been in records_ yet
};

}  // namespace annulus::statemachine
