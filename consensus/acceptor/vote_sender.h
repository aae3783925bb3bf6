// Collects an acceptor's votes of one burst into Phase2B messages. Each message also carries the
// learners' progress, which is the credit that limits the coordinator's proposals (credit.h).
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "consensus/acceptor/acceptor_types.h"
#include "consensus/effects.h"
#include "consensus/latency.h"
#include "consensus/learner/learner_progress.h"
#include "consensus/ring.h"

namespace annulus::consensus {

class VoteSender {
 public:
  VoteSender(const Configuration& configuration, const AcceptorOptions& options)
      : configuration_(configuration),
        ring_delay_(kMillisecond, options.ring_late_floor, options.ring_late_ceiling) {}

  /// Returns the entry to fill in, for a vote that goes to the acceptor with the index `to`.
  Phase2BEntry& add(Ballot ballot, std::uint32_t to, Effects& effects) {
    if (count_ == kPhase2BEntriesMax || to_ != to || ballot_ != ballot) {
      flush(effects);
      to_ = to;
      ballot_ = ballot;
    }
    return votes_[count_++];
  }
  void flush(Effects& effects) {
    if (count_ != 0) send(ballot_, to_, effects);
  }
  void drop_votes() { count_ = 0; }
  /// The time from an accept to its decision. A spare votes when the ring takes longer than usual.
  QuantileEstimate& ring_delay() { return ring_delay_; }

  void on_learner_status(std::uint32_t learner, std::uint64_t epoch, Instance below, Nanos now) {
    LearnerProgress& progress = learners_[learner];
    // A learner that repeats itself may be waited for, if its credit was lost on the way.
    credits_changed_ |= progress.tell(epoch, below, now) || progress.below() == below;
  }
  /// Takes a credit that the ring predecessor has passed on.
  void on_credit(const LearnerCredit& credit, Nanos now) {
    if (credit.learner >= kLearnersMax) return;
    const Instance below{credit.delivered_below.get()};
    credits_changed_ |= learners_[credit.learner].pass_on(credit.epoch, below, now);
  }
  void forget_learner(std::uint32_t learner) { learners_[learner] = {}; }
  const LearnerProgress& learner(std::uint32_t index) const { return learners_[index]; }
  void repeat_credits() { credits_changed_ = true; }
  bool credits_changed() const { return credits_changed_; }
  /// Sends the credits without votes to the coordinator of `ballot`. Call flush() first.
  void send_credits(Ballot ballot, std::uint32_t self, Effects& effects) {
    credits_changed_ = false;
    const auto to = configuration_.acceptor_index(coordinator_of(ballot));
    if (to && *to != self && std::ranges::any_of(learners_, &LearnerProgress::known)) {
      send(ballot, *to, effects);
    }
  }

 private:
  void send(Ballot ballot, std::uint32_t to, Effects& effects) {
    const auto credits = static_cast<std::uint16_t>(
        std::ranges::count_if(learners_, [](const LearnerProgress& each) { return each.known(); }));
    Outgoing& out = effects.send_now(
        configuration_.acceptors[to].endpoint, MessageType::kPhase2B,
        sizeof(Phase2B) + count_ * sizeof(Phase2BEntry) + credits * sizeof(LearnerCredit));
    auto& m = *reinterpret_cast<Phase2B*>(out.message());
    m = {raw(ballot), static_cast<std::uint16_t>(count_), credits};
    auto* credit = reinterpret_cast<LearnerCredit*>(
        std::copy_n(votes_.begin(), count_, reinterpret_cast<Phase2BEntry*>(&m + 1)));
    for (std::uint32_t i = 0; i < kLearnersMax; ++i) {
      if (learners_[i].known()) *credit++ = {i, learners_[i].epoch(), raw(learners_[i].below())};
    }
    count_ = 0;
    credits_changed_ = false;
  }

  const Configuration& configuration_;
  QuantileEstimate ring_delay_;
  std::array<Phase2BEntry, kPhase2BEntriesMax> votes_;  // all for to_ and of ballot_
  std::uint32_t count_ = 0;
  std::uint32_t to_ = 0;
  Ballot ballot_{};
  std::array<LearnerProgress, kLearnersMax> learners_{};
  bool credits_changed_ = false;
};

}  // namespace annulus::consensus
