#include "statemachine/storage/image_copy.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "statemachine/storage/block_recycler.h"
#include "statemachine/storage/records.h"

#ifdef __SANITIZE_THREAD__
extern "C" void AnnotateIgnoreReadsBegin(const char* file, int line);
extern "C" void AnnotateIgnoreReadsEnd(const char* file, int line);
#endif

namespace annulus::statemachine {
namespace {

/// Answers are turned into records in portions of about this size.
constexpr std::size_t kAnswerBytesPerPortion = 32U << 10U;
constexpr std::uint32_t kForcedCopiesPerTurn = 2;
/// A segment of the key-value store with its head, and as many as the store has under way.
constexpr std::size_t kCopyBlockBytes = (256U << 10U) + sizeof(RecordHead);
constexpr std::uint32_t kCopyBlocksMax = 512;

thread_local std::uint32_t forced_copies_of_thread = 0;

std::shared_ptr<std::byte> take_copy_block(std::size_t bytes) {
  static BlockRecycler& blocks = BlockRecycler::create(kCopyBlockBytes, kCopyBlocksMax);
  return blocks.take(bytes);
}

/// Another thread may be changing the source, in which case the caller discards the copy.
void copy_optimistically(std::byte* to, const std::byte* from, std::size_t bytes) {
#ifdef __SANITIZE_THREAD__
  AnnotateIgnoreReadsBegin(__FILE__, __LINE__);
  std::memcpy(to, from, bytes);
  AnnotateIgnoreReadsEnd(__FILE__, __LINE__);
#else
  std::memcpy(to, from, bytes);
#endif
}

}  // namespace

CopyBudget::CopyBudget() : copies_before_(forced_copies_of_thread) {}

bool CopyBudget::is_spent() const {
  return forced_copies_of_thread - copies_before_ >= kForcedCopiesPerTurn;
}

void ImageCopy::begin(std::vector<std::byte> records, SegmentStore* store,
                      const std::vector<SegmentId>& segments) {
  DCHECK(std::ranges::is_sorted(segments));
  is_cancelled_.store(false, std::memory_order_relaxed);
  is_owed_.store(false, std::memory_order_relaxed);
  unread_ = records_ = std::move(records);
  store_ = store;
  service_ = store != nullptr ? store->service() : 0;
  segments_ = std::vector<Segment>(segments.size());
  copied_ahead_ = segments_read_ = 0;
  protected_count_ += static_cast<std::uint32_t>(segments.size());
  for (std::size_t i = 0; i < segments.size(); ++i) {
    segments_[i].protection = store_->protect(segments[i], *this);
    segments_[i].bytes = store_->header(segments[i]).used_bytes;
  }
}

void ImageCopy::add_answers(ClassId id, AnswerSnapshot answers) {
  answered_in_ = id;
  answers_ = std::move(answers);
  const u64le bytes = answers_.answers.size();
  if (bytes <= kAnswerBytesPerPortion) return;
  append_record(records_, RecordKind::kAnswerBytes, id, std::as_bytes(std::span{&bytes, 1}));
  unread_ = records_;
}

RecordHead ImageCopy::head_of(const Segment& segment) const {
  return image_record(RecordKind::kSegment, class_id(service_, 0), segment.bytes);
}

bool ImageCopy::is_protected(const Segment& segment) const {
  return !segment.is_released.load(std::memory_order_acquire) && store_->lasts(segment.protection);
}

/// Lets the owner change the segment again. Returns false if the other side has been first.
bool ImageCopy::release(Segment& segment) {
  if (!is_protected(segment) || !store_->end(segment.protection)) return false;
  segment.is_released.store(true, std::memory_order_release);
  protected_count_.fetch_sub(1, std::memory_order_relaxed);
  return true;
}

/// Makes the owner's copy, and returns its size.
std::size_t ImageCopy::keep(Segment& segment) {
  const RecordHead head = head_of(segment);
  segment.record = take_copy_block(head.size());
  std::memcpy(begin_record(segment.record.get(), head), store_->at(segment.protection.id),
              segment.bytes);
  if (!release(segment)) segment.record.reset();
  return head.size();
}

void ImageCopy::copy_now(SegmentId id) {
  const auto id_of = [](const Segment& each) { return each.protection.id; };
  const auto found = std::ranges::lower_bound(segments_, id, {}, id_of);
  CHECK(found != segments_.end() && id_of(*found) == id);
  keep(*found);
  ++forced_copies_of_thread;
}

std::size_t ImageCopy::copy_ahead() {
  while (copied_ahead_ < segments_.size()) {
    if (Segment& segment = segments_[copied_ahead_++]; is_protected(segment)) return keep(segment);
  }
  return 0;
}

void ImageCopy::cancel() {
  is_cancelled_.store(true, std::memory_order_relaxed);
  for (Segment& segment : segments_) release(segment);
}

/// Makes the store's copy. Returns false if the owner has been first, and may have torn it.
bool ImageCopy::try_to_copy(Segment& segment, std::byte* place) {
  if (!is_protected(segment)) return false;
  copy_optimistically(begin_record(place, head_of(segment)), store_->at(segment.protection.id),
                      segment.bytes);
  return release(segment);
}

/// Nothing becomes unread if the image has been cancelled.
void ImageCopy::take_record_of(Segment& segment) {
  const std::size_t bytes = head_of(segment).size();
  segment_record_ = is_protected(segment) ? take_copy_block(bytes) : nullptr;
  if (segment_record_ == nullptr || !try_to_copy(segment, segment_record_.get())) {
    segment_record_ = std::move(segment.record);
  }
  if (segment_record_ != nullptr) unread_ = {segment_record_.get(), bytes};
}

void ImageCopy::take_some_answers() {
  records_.clear();
  std::span<const std::byte>& rest = answers_.answers;
  while (!rest.empty() && records_.size() < kAnswerBytesPerPortion) {
    const auto& answer = *reinterpret_cast<const CachedAnswer*>(rest.data());
    append_record(records_, RecordKind::kAnswer, answered_in_,
                  rest.first(sizeof answer + answer.bytes));
    rest = rest.subspan(answer.size());
  }
  unread_ = records_;
}

std::size_t ImageCopy::read(std::span<std::byte> into, bool keep_whole) {
  if (is_cancelled_.load(std::memory_order_relaxed)) return 0;
  if (unread_.empty() && !answers_.answers.empty()) take_some_answers();
  if (unread_.empty() && segments_read_ < segments_.size()) {
    Segment& segment = segments_[segments_read_];
    const std::size_t bytes = head_of(segment).size();
    if (keep_whole && bytes > into.size()) return 0;
    ++segments_read_;
    if (bytes <= into.size() && try_to_copy(segment, into.data())) return bytes;
    take_record_of(segment);
  }
  if (unread_.empty() || (keep_whole && unread_.size() > into.size())) return 0;
  const std::size_t count = std::min(unread_.size(), into.size());
  std::memcpy(into.data(), unread_.data(), count);
  unread_ = unread_.subspan(count);
  if (unread_.empty()) segment_record_.reset();
  return count;
}

ImageCopy::Progress ImageCopy::progress() const {
  if (is_cancelled_.load(std::memory_order_relaxed)) return Progress::kCancelled;
  const bool is_done =
      unread_.empty() && segments_read_ == segments_.size() && answers_.answers.empty();
  return is_done ? Progress::kDone : Progress::kCopying;
}

void ImageCopy::finish() {
  for (; segments_read_ < segments_.size(); ++segments_read_) {
    if (Segment& segment = segments_[segments_read_]; !release(segment)) segment.record.reset();
  }
  unread_ = {};
  records_ = std::vector<std::byte>();
  segment_record_.reset();
  answers_ = {};
  phase_.store(Phase::kIdle, std::memory_order_release);
}

}  // namespace annulus::statemachine
