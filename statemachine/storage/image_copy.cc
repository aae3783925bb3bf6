#include "statemachine/storage/image_copy.h"

#include <algorithm>
#include <cstring>
#include <functional>
#include <utility>

#include "dataplane/defect.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {
namespace {

/// Answers are turned into records in portions of about this size.
constexpr std::size_t kAnswerBytesPerPortion = 32U << 10U;
constexpr std::uint32_t kForcedCopiesPerTurn = 2;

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
  if (!records.empty()) copied_.push_back(std::move(records));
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
  append_record(copied_.emplace_back(), RecordKind::kAnswerBytes, id,
                std::as_bytes(std::span{&bytes, 1}));
}

void ImageCopy::keep_some_answers() {
  std::vector<std::byte>& records = copied_.emplace_back();
  std::span<const std::byte>& rest = answers_.answers;
  while (!rest.empty() && records.size() < kAnswerBytesPerPortion) {
    const auto& answer = *reinterpret_cast<const CachedAnswer*>(rest.data());
    append_record(records, RecordKind::kAnswer, answered_in_,
                  rest.first(sizeof answer + answer.bytes));
    rest = rest.subspan(answer.size());
  }
}

void ImageCopy::release(SegmentId id) {
  protected_.erase(std::ranges::lower_bound(protected_, id, std::greater()));
  store_->unprotect(id);
  if (protected_.empty()) is_protecting_.store(false, std::memory_order_relaxed);
}

std::size_t ImageCopy::keep(SegmentId id) {
  std::vector<std::byte>& record = copied_.emplace_back();
  append_record(record, RecordKind::kSegment, class_id(store_->service(), 0), store_->bytes(id));
  release(id);
  return record.size();
}

void ImageCopy::copy_now(SegmentId id) {
  const std::scoped_lock lock(mutex_);
  if (!store_->is_protected(id)) return;
  if (DEFECT(kImageTorn)) return;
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
    const std::span<const std::byte> segment = store_->bytes(id);
    const RecordHead head =
        image_record(RecordKind::kSegment, class_id(store_->service(), 0), segment.size());
    if (head.size() <= into.size()) {
      std::memcpy(begin_record(into.data(), head), segment.data(), segment.size());
      release(id);
      return head.size();
    }
    if (keep_whole) return 0;
    keep(id);
  }
  const std::span<const std::byte> rest = std::span{copied_.front()}.subspan(read_of_first_);
  if (keep_whole && rest.size() > into.size()) return 0;
  const std::size_t count = std::min(rest.size(), into.size());
  std::memcpy(into.data(), rest.data(), count);
  read_of_first_ += count;
  if (count == rest.size()) {
    copied_.pop_front();
    read_of_first_ = 0;
  }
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
  read_of_first_ = 0;
  is_cancelled_ = true;
}

void ImageCopy::finish() {
  cancel();
  phase_.store(Phase::kIdle, std::memory_order_relaxed);
}

}  // namespace annulus::statemachine
