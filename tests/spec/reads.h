// The specification of a read by index (consensus/learner/index_questions.cc). A replica asks the
// acceptors, and executes the read once it has executed all instances below the index. One read is
// enough, because a read changes nothing that another one sees.
#pragma once

#include <algorithm>

#include "tests/spec/order.h"

namespace annulus::spec {

template <typename Bounds>
struct Read {
  using Cluster = Order<Bounds>;
  using Id = Cluster::Id;
  using Ballot = Cluster::Ballot;
  using Epoch = Cluster::Epoch;
  using Instance = Cluster::Instance;

  static constexpr Instance kNoIndex = Cluster::kUnknown;

  struct Answer {
    bool is_given = false;
    Ballot promised = Cluster::kNone;
    Instance accepted_below = 0;
    Instance index = 0;
  };

  bool has_arrived = false;
  Epoch epoch = 1;                  // of the configuration that the replica knows, however old
  Instance acknowledged_below = 0;  // when the read arrived
  Bounds::template ByAcceptor<Answer> answers{};

  /// Why a coordinator may not give this index, if that is so (IndexReporter::report).
  static Refusal bars_index(const Cluster& order, Id a, Ballot b, Instance index) {
    if (order.acceptors[a].leads != b || !order.has_won(b)) return "T25: it does not coordinate";
    if (index < order.terms[b].decided_below) return "T25: the index omits its decisions";
    if (!order.is_empty_from(b, index) && Cluster::keeps(kIndexCoversFound)) {
      return "T25: the index omits what its Phase 1 has found";
    }
    return kTaken;
  }

  /// The lowest index that the acceptor may give, or kNoIndex if it does not coordinate.
  static Instance index_of(const Cluster& order, Id a) {
    const Ballot b = order.acceptors[a].leads;
    if (b == Cluster::kNone) return kNoIndex;
    for (Instance index = 0; index <= Bounds::kInstances; ++index) {
      if (!bars_index(order, a, b, index)) return index;
    }
    return kNoIndex;
  }

  /// Why the acceptor cannot speak for a quorum (AcceptorStorage::knows_all_accepts), if it cannot.
  static Refusal bars_answer(const Cluster& order, Id a) {
    const auto& log = order.acceptors[a].log;
    for (Instance i = log.trimmed_below; i < log.accepted_below; ++i) {
      const auto& slot = log.slots[i];
      if (slot.is_lost && Cluster::keeps(kSilentIfDamaged)) return "its log is damaged";
      const bool is_change = slot.value.follows(log.epoch);
      if (is_change && Cluster::keeps(kSilentInChange)) return "the members may have changed";
    }
    return order.bars(a);
  }

  /// The read arrives at a replica.
  Refusal arrive(const Cluster& order, Epoch known) {
    if (has_arrived || order.configurations[known].members == 0) return "there is no such read";
    has_arrived = true;
    epoch = known;
    acknowledged_below = order.decided_below;
    return kTaken;
  }

  /// IndexReporter::on_frame. The answer names only what is durable, which is the least that an
  /// acceptor can name.
  Refusal answer(const Cluster& order, Id a) {
    const auto& log = order.acceptors[a].log;
    if (!has_arrived && Cluster::keeps(kAskAfterRead)) return "T20: the read has not arrived";
    if (answers[a].is_given || log.epoch != epoch) return "the replica ignores the answer";
    if (const Refusal why = bars_answer(order, a)) return why;
    Instance below = log.accepted_below;
    while (below > log.trimmed_below && log.slots[below - 1].is_lost) --below;
    answers[a] = {true, log.promised, below, index_of(order, a)};
    return kTaken;
  }

  /// The lowest index that the answers allow (IndexQuestions::index_for).
  Instance index(const Cluster& order) const {
    const auto has_quorum = [&](const Rule& rule, auto agrees) {
      const auto counts = [&](Id a) { return answers[a].is_given && agrees(answers[a]); };
      return order.count_members(epoch, counts) >= order.majority(epoch) || !Cluster::keeps(rule);
    };
    Instance lowest = kNoIndex;
    for (const Answer& given : answers) {
      if (!given.is_given) continue;
      const auto confirms = [&](const Answer& other) { return other.promised <= given.promised; };
      if (has_quorum(kQuorumConfirms, confirms)) lowest = std::min(lowest, given.index);
      const auto is_covered = [&](const Answer& other) {
        return other.accepted_below <= given.accepted_below;
      };
      if (has_quorum(kQuorumCovers, is_covered)) lowest = std::min(lowest, given.accepted_below);
    }
    return lowest;
  }
};

}  // namespace annulus::spec
