#include "statemachine/storage/image_copy.h"

#include <algorithm>
#include <cstring>
#include <functional>
#include <utility>

#include "statemachine/storage/block_recycler.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {
namespace {

/// Answers are turned into records in portions of about this size.
constexpr std::size_t kAnswerBytesPerPortion = 32U << 10U;
constexpr std::uint32_t kForcedCopiesPerTurn = 2;
/// A segment of the key-value store with its head, and as many as the store has under way.
constexpr std::size_t kCopyBlockBytes = (256U << 10U) + sizeof(RecordHead);
constexpr std::uint32_t kCopyBlocksMax = 512;

thread_local std::uint32_t forced_copies_of_thread = 0;

}  // namespace

CopyBudget::CopyBudget() : copies_before_(forced_copies_of_thread) {}

bool CopyBudget::is_spent() const {
  return forced_copies_of_thread - copies_before_ >= kForcedCopiesPerTurn;
}

void ImageCopy::begin(std::vector<std::byte> records, SegmentStore* store,
                      std::vector<SegmentId> segments) {
  const std::scoped_lock lock(mutex_);
  is_cancelled_ = false;
  is_owed_.store(false, std::memory_order_relaxed);
  if (!records.empty()) keep_records(std::move(records));
  store_ = store;
  protected_ = std::move(segments);
  std::ranges::sort(protected_, std::greater());
  for (const SegmentId id : protected_) store_->protect(id, *this);
  is_protecting_.store(!protected_.empty(), std::memory_order_relaxed);
}

void ImageCopy::add_answers(ClassId id, AnswerSnapshot answers) {
  const std::scoped_lock lock(mutex_);
  answered_in_ = id;
  answers_ = std::move(answers);
  const u64le bytes = answers_.answers.size();
  if (bytes <= kAnswerBytesPerPortion) return;
  std::vector<std::byte> records;
  append_record(records, RecordKind::kAnswerBytes, id, std::as_bytes(std::span{&bytes, 1}));
  keep_records(std::move(records));
}

void ImageCopy::keep_records(std::vector<std::byte> records) {
  const auto kept = std::make_shared<const std::vector<std::byte>>(std::move(records));
  copied_.push_back({kept, *kept});
}

void ImageCopy::keep_some_answers() {
  std::vector<std::byte> records;
  std::span<const std::byte>& rest = answers_.answers;
  while (!rest.empty() && records.size() < kAnswerBytesPerPortion) {
    const auto& answer = *reinterpret_cast<const CachedAnswer*>(rest.data());
    append_record(records, RecordKind::kAnswer, answered_in_,
                  rest.first(sizeof answer + answer.bytes));
    rest = rest.subspan(answer.size());
  }
  keep_records(std::move(records));
}

void ImageCopy::release(SegmentId id) {
  protected_.erase(std::ranges::lower_bound(protected_, id, std::greater()));
  store_->unprotect(id);
  if (protected_.empty()) is_protecting_.store(false, std::memory_order_relaxed);
}

std::size_t ImageCopy::keep(SegmentId id) {
  static BlockRecycler& blocks = BlockRecycler::create(kCopyBlockBytes, kCopyBlocksMax);
  const std::size_t bytes = head_of(id).size();
  const std::shared_ptr<std::byte> memory = blocks.take(bytes);
  move_segment(id, memory.get());
  copied_.push_back({memory, {memory.get(), bytes}});
  return bytes;
}

RecordHead ImageCopy::head_of(SegmentId id) const {
  return image_record(RecordKind::kSegment, class_id(store_->service(), 0),
                      store_->bytes(id).size());
}

/// Writes the segment's record to `place`, and lets workers change the segment again.
void ImageCopy::move_segment(SegmentId id, std::byte* place) {
  const std::span<const std::byte> segment = store_->bytes(id);
  std::memcpy(begin_record(place, head_of(id)), segment.data(), segment.size());
  release(id);
}

void ImageCopy::copy_now(SegmentId id) {
  const std::scoped_lock lock(mutex_);
  if (!store_->is_protected(id)) return;
  keep(id);
  ++forced_copies_of_thread;
}

std::size_t ImageCopy::copy_ahead() {
  const std::scoped_lock lock(mutex_);
  return protected_.empty() ? 0 : keep(protected_.back());
}

std::size_t ImageCopy::read(std::span<std::byte> into, bool keep_whole) {
  const std::scoped_lock lock(mutex_);
  if (copied_.empty() && !answers_.answers.empty()) keep_some_answers();
  if (copied_.empty()) {
    if (protected_.empty()) return 0;
    const SegmentId id = protected_.back();
    if (const std::size_t bytes = head_of(id).size(); bytes <= into.size()) {
      move_segment(id, into.data());
      return bytes;
    }
    if (keep_whole) return 0;
    keep(id);
  }
  std::span<const std::byte>& rest = copied_.front().unread;
  if (keep_whole && rest.size() > into.size()) return 0;
  const std::size_t count = std::min(rest.size(), into.size());
  std::memcpy(into.data(), rest.data(), count);
  rest = rest.subspan(count);
  if (rest.empty()) copied_.pop_front();
  return count;
}

ImageCopy::Progress ImageCopy::progress() {
  const std::scoped_lock lock(mutex_);
  if (is_cancelled_) return Progress::kCancelled;
  const bool is_done = copied_.empty() && protected_.empty() && answers_.answers.empty();
  return is_done ? Progress::kDone : Progress::kCopying;
}

void ImageCopy::cancel() {
  const std::scoped_lock lock(mutex_);
  while (!protected_.empty()) release(protected_.back());
  copied_.clear();
  answers_ = {};
  is_cancelled_ = true;
}

void ImageCopy::finish() {
  cancel();
  phase_.store(Phase::kIdle, std::memory_order_relaxed);
}

}  // namespace annulus::statemachine
