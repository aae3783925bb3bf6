// A *term* is the time for which a coordinator uses one ballot. Only the coordinator changes its
// Term, and its parts and the other roles of its node read it.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/coordinator/credit.h"
#include "consensus/latency.h"

namespace annulus::consensus {

/// While the term is active, from <= decided_below <= next <= decided_below + proposals.size().
struct Term {
  enum class State : std::uint8_t { kIdle, kPhase1, kActive };
  struct Proposal {
    Value value;
    Slice bytes;  // kept until the value is decided
    AcceptorSet votes{};
    Nanos received = 0;
    Nanos proposed = 0;
    bool decided = false;
    Nanos slowest_vote = 0;  // the delay of the last of `votes`
  };
  static constexpr Instance kNoBarrier{~std::uint64_t{0}};

  bool idle() const { return state == State::kIdle; }
  /// Whether Phase 1 is over, so that the coordinator may propose.
  bool active() const { return state == State::kActive; }
  /// Whether a change of members has been proposed, which will end this term.
  bool changes_members() const { return barrier != kNoBarrier; }
  Decided decided() const { return {ballot, from, decided_below}; }
  Credit::Front front() const { return {next, decided_below, next < recovered_below}; }
  /// `instance` must be one of the last proposals.size() that were proposed.
  auto& proposal(this auto& term, Instance instance) {
    return term.proposals[raw(instance) & (term.proposals.size() - 1)];
  }

  std::uint32_t self = 0;  // the node's index among the acceptors
  std::vector<Proposal> proposals;
  State state = State::kIdle;
  Ballot ballot{};
  Ballot highest_seen{};           // of any coordinator
  Instance from = kFirstInstance;  // Earlier terms have decided all instances below.
  /// The instances below get the values that Phase 1 has recovered. From here on, no lower ballot
  /// can decide anything.
  Instance recovered_below = kFirstInstance;
  Instance decided_below = kFirstInstance;
  Instance next = kFirstInstance;  // the next instance to propose
  Instance barrier = kNoBarrier;   // the instance after a change of members, which is not proposed
  Nanos quorum_time = 0;           // how long a majority took for its last write, or 0
};

/// The alarm of a coordinator and its parts. An alarm that fires late shows that the process was
/// paused. The parts measure their patience by awake(), so that they blame nobody for that.
class TermTimer {
 public:
  void schedule(Nanos at) { alarm_.schedule(at); }
  void cancel() { alarm_ = {}; }
  Nanos deadline() const { return alarm_.deadline(); }
  /// Returns whether the deadline has come, and clears it if so.
  bool take(Nanos now) {
    const Nanos due = alarm_.deadline();
    if (!alarm_.take(now)) return false;
    attention_.on_timer(due, now);
    return true;
  }
  /// The time without the pauses of the process.
  Nanos awake(Nanos now) const { return attention_.awake(now, alarm_.deadline()); }

 private:
  Alarm alarm_;
  Attention attention_;
};

}  // namespace annulus::consensus
