#include "consensus/learner/read_index.h"

#include <algorithm>

#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

/// A read is late after twice the usual wait, within these bounds. Earlier answers still count
/// then, so asking too soon costs only a few frames. In an outage the interval grows with the
/// read's age.
constexpr Nanos kAskAgainMin = kMillisecond;
constexpr Nanos kQuestionIntervalMax = 10 * kMillisecond;

}  // namespace

void ReadIndex::add(const Value& value, const Slice& bytes, Nanos now, bool tells) {
  counters_[ReadIndexCounter::kBatches].add();
  if (next_ - first_ == kBatchesMax) {
    counters_[ReadIndexCounter::kDropFull].add();
    return;
  }
  at(next_++) = {value, bytes, now, kNoIndex, tells, questions_.last() + 1};
}

void ReadIndex::add_stale(const Value& value, const Slice& bytes, Instance from, Nanos now) {
  counters_[ReadIndexCounter::kStale].add();
  if (stale_count_ == kStaleMax) {
    counters_[ReadIndexCounter::kDropFull].add();
    std::move(stale_.begin() + 1, stale_.end(), stale_.begin());
    --stale_count_;
  }
  stale_[stale_count_++] = {value, bytes, now, from + 1, true};
}

void ReadIndex::on_configuration() {
  questions_.on_configuration();
  answered_last_ = questions_.last();
  for (std::uint64_t i = decided_next_; i < next_; ++i) at(i).question = questions_.last() + 1;
}

void ReadIndex::tick(const View& view, Nanos now, Effects& effects) {
  // An index that is not decided may never be, so its read goes on asking for a lower one.
  while (decided_next_ < next_ && at(decided_next_).below <= view.decided_below) {
    usual_wait_ +=
        (std::min(now - at(decided_next_++).received, kQuestionIntervalMax) - usual_wait_) / 16;
  }
  if (decided_next_ == next_) {
    answered_last_ = questions_.last();
    deadline_ = kNever;
    return;
  }
  const auto late_at = [this, received = at(decided_next_).received] {
    const Nanos since = std::max(received, repeated_at_);
    const Nanos wait = std::max(2 * usual_wait_, (since - received) / 4);
    return since + std::clamp(wait, kAskAgainMin, kQuestionIntervalMax);
  };
  deadline_ = late_at();
  if (now >= deadline_) {
    counters_[ReadIndexCounter::kRepeated].add();
    questions_.forget_responders();
    repeated_at_ = now;
    deadline_ = late_at();
  } else if (!at(next_ - 1).is_leased && at(next_ - 1).question > questions_.last() &&
             questions_.last() - answered_last_ < kQuestionsMax) {
    counters_[ReadIndexCounter::kQuestions].add();
  } else {
    return;
  }
  questions_.ask(view.ballot, view.local, effects);
  lower_indexes();
}

void ReadIndex::on_answer(const Received& in) {
  if (questions_.on_answer(in)) lower_indexes();
}

void ReadIndex::on_leased_index(Instance index) {
  if (index == kNoIndex) return;
  for (std::uint64_t i = decided_next_; i < next_; ++i) {
    Read& read = at(i);
    if (read.below == kNoIndex) counters_[ReadIndexCounter::kLeased].add();
    read.below = std::min(read.below, index);
    read.is_leased = true;
  }
}

/// Every valid index stays valid, so each batch keeps the lowest that it has had.
void ReadIndex::lower_indexes() {
  std::uint64_t question = 0;
  IndexQuestions::Index index;
  for (std::uint64_t i = decided_next_; i < next_; ++i) {
    Read& read = at(i);
    if (read.question != question) index = questions_.index_for(read.question);
    if (index.below == kNoIndex) return;
    question = read.question;
    if (index.skips_accepts && index.below < read.below) {
      counters_[ReadIndexCounter::kSkippedAccepts].add();
    }
    read.below = std::min(read.below, index.below);
    answered_last_ = std::max(answered_last_, question);
  }
}

Delivery ReadIndex::release(Read& read) {
  const Instance executed = read.tells ? std::max(read.below - 1, kFirstInstance) : Instance{};
  Delivery delivery{DeliveryKind::kRead, executed, read.value, std::move(read.bytes),
                    read.received};
  read = Read{};
  return delivery;
}

bool ReadIndex::next(Instance delivered_below, Delivery& delivery) {
  const auto end = stale_.begin() + stale_count_;
  const auto ready = std::find_if(stale_.begin(), end,
                                  [&](const Read& read) { return read.below <= delivered_below; });
  if (ready != end) {
    delivery = release(*ready);
    std::move(ready + 1, end, ready);
    --stale_count_;
    return true;
  }
  if (first_ == next_ || at(first_).below == kNoIndex) return false;
  Read& read = at(first_);
  if (read.below > delivered_below) return false;
  delivery = release(read);
  ++first_;
  decided_next_ = std::max(decided_next_, first_);
  counters_[ReadIndexCounter::kReleased].add();
  return true;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ReadIndexCounter, "batches", "questions", "repeated", "released",
              "drop_full", "stale", "skipped_accepts", "leased");
