#include "consensus/learner/read_index.h"

#include <algorithm>

#include "dataplane/counter_names.h"
#include "dataplane/defect.h"

namespace annulus::consensus {
namespace {

/// An answer takes a round trip, and longer on a busy host: a late one counts as much.
constexpr Nanos kAskAgain = 2 * kMillisecond;

}  // namespace

void ReadIndex::add(const Value& value, const Slice& bytes, Nanos now, bool tells) {
  counters_[ReadIndexCounter::kBatches].add();
  if (next_ - first_ == kBatchesMax) {
    counters_[ReadIndexCounter::kDropFull].add();
    return;
  }
  at(next_++) = {value, bytes, now, {}, tells};
  if (DEFECT(kIndexBeforeRead) && !asking() && question_ != 0) {
    at(next_ - 1).below = highest_;
    indexed_ = asked_ = next_;
  }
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
  asked_ = indexed_;
  deadline_ = kNever;
}

void ReadIndex::tick(Nanos now, Effects& effects) {
  if (!asking()) {
    if (next_ == indexed_) return;
    asked_ = next_;
    ++question_;
    answered_ = {};
    highest_ = {};
    counters_[ReadIndexCounter::kQuestions].add();
  } else if (now < deadline_) {
    return;
  } else {
    counters_[ReadIndexCounter::kRepeated].add();
  }
  deadline_ = now + kAskAgain;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (contains(answered_, i)) continue;
    effects.send_now(configuration_.acceptors[i].endpoint, MessageType::kIndexAsk,
                     IndexAsk{epoch_, question_});
  }
}

void ReadIndex::on_answer(const Received& in) {
  const auto& m = message<IndexAnswer>(in.frame);
  const auto acceptor = configuration_.acceptor_index(in.sender());
  const bool present = in.frame.header->config_epoch == configuration_.epoch;
  if (!asking() || m.epoch != epoch_ || m.question != question_ || !present || !acceptor) return;
  if (DEFECT(kIndexOfMinority) && *acceptor + 1 != configuration_.acceptors.size()) return;
  answered_ = answered_ | just(*acceptor);
  highest_ = std::max(highest_, Instance{m.accepted_below.get()});
  if (size(answered_) < configuration_.majority() && !DEFECT(kIndexOfMinority)) return;
  for (; indexed_ != asked_; ++indexed_) at(indexed_).below = highest_;
  deadline_ = kNever;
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
  if (first_ == indexed_) return false;
  Read& read = at(first_);
  if (read.below > delivered_below && !DEFECT(kReadBeforeIndex)) return false;
  delivery = release(read);
  ++first_;
  counters_[ReadIndexCounter::kReleased].add();
  return true;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ReadIndexCounter, "batches", "questions", "repeated", "released",
              "drop_full", "stale");
