// How far replicas let proposals go, by what they report. Pure; part of the coordinator, and all
// times are those that it was awake for.
//
// Rule: proposals stay within a lead of each replica that moves, and within what acceptors keep in
// memory above the floor, which is the lowest place of a replica that counts.
// - With logs, a replica may lag while two others of its group are current. It then limits nothing
//   and takes its backlog from the logs. Of the current ones, the two furthest ahead set the pace.
//   From the start of a recovery until it is current again, one other current replica is enough.
// - The lead is a learner's window. That of one further back shrinks by a tenth of each step it
//   takes, so it comes near under any load. One that stands still has none.
// - A replica counts from when it moves within what is kept, with or without its state, until it
//   stands in the way and has stopped. Without logs, one that may hold its state counts even then,
//   until replicas ahead of it say that they hold the same: the last holder is never left behind.
//
// Who counts is no value of the order, as it is for logs (log_retention.h): acceptors let go of
// memory only as proposals come, so nobody else acts on it, and clients would wait for the change
// of members.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>

#include "consensus/acceptor/acceptor.h"
#include "consensus/learner/learner_progress.h"

namespace annulus::consensus {

class Credit {
 public:
  /// See CoordinatorCounter::kLearnersLeft and those after it.
  struct Events {
    dataplane::Counter& left;
    dataplane::Counter& back;
    dataplane::Counter& awaited;
    dataplane::Counter& gone;
    dataplane::Counter& recovery_awaited;
  };
  /// What a replica says of itself.
  struct Report {
    std::uint64_t epoch = 0;
    Instance delivered_below{};
    bool holds_state = true;  // of all before `delivered_below`, so that others can have it
    bool is_recovering = false;
    MergeStanding merges = {};
  };
  /// How far the order is.
  struct Front {
    Instance next{};
    Instance decided_below{};
    bool recovering = false;  // `next` was proposed in an earlier term
  };

  Credit(const Configuration& configuration, const Acceptor& acceptor, std::uint32_t window,
         const Events& events)
      : configuration_(configuration), acceptor_(acceptor), window_(window), events_(events) {}

  void begin_term(Instance next, Nanos now);
  /// Another member has its place, or none.
  void forget(std::uint32_t learner) { replicas_[learner] = {}; }
  void on_report(std::uint32_t learner, const Report& report, Instance next, Nanos now);
  /// Takes a replica's position from an acceptor.
  void on_passed_on(std::uint32_t learner, std::uint64_t epoch, Instance below, Instance next,
                    Nanos now);
  /// `first` was just decided: who has delivered all before did not stand still until now.
  void on_decided(Instance first, Nanos now);
  /// Proposals wait: goes on without those that the rule allows. `stall`: how long the network may
  /// hold a replica up. Returns how soon to ask again.
  Nanos release(const Front& front, Nanos stall, Nanos now);

  /// How far values may be proposed. `leaving` is about to be taken out, and holds nobody up.
  Instance below(const Front& front, NodeId leaving) const;
  /// And changes of members: further, for a replica that is waited for may need an acceptor
  /// replaced.
  Instance changes_below(NodeId leaving) const;

  /// The replicas of whose groups enough others are current.
  std::bitset<kLearnersMax> may_lag() const { return may_lag_; }
  /// Those of them that are not current themselves.
  std::bitset<kLearnersMax> behind() const { return may_lag_ & ~current_; }
  Instance place(std::uint32_t learner) const { return replicas_[learner].place.below(); }
  /// Its window takes whatever is proposed.
  bool near(std::uint32_t learner) const { return replicas_[learner].lead == window_; }
  Nanos silence(std::uint32_t learner, Nanos now) const { return now - replicas_[learner].heard; }
  /// It has said in this term that it holds its state, can go on from there, and still reports.
  bool holds(std::uint32_t learner, const Front& front, Nanos now) const;
  /// As of the same report.
  const MergeStanding& merges(std::uint32_t learner) const { return replicas_[learner].merges; }
  /// Whether others hold all its partitions, and with logs would after a loss of power. `alike`:
  /// and just these, so that they can give them.
  bool held_elsewhere(std::uint32_t learner, bool alike, const Front& front, Nanos now) const;

 private:
  static constexpr std::uint64_t kNoLead = ~std::uint64_t{0};
  enum class Said : std::uint8_t { kNothing, kHolds, kLacks };  // of its state
  struct Replica {
    LearnerProgress place;
    bool counts = false;
    bool is_optional = false;    // It may lag, and is not one of those that set the pace.
    bool is_recovering = false;  // as of its last report
    bool is_returning = false;   // It has restarted or recovered, and not been current since.
    Said said = Said::kNothing;  // by this start of it, in this term
    MergeStanding merges = {};
    std::uint64_t lead = kNoLead;
    Nanos moved = 0;     // or since when it has something to deliver
    Nanos heard = 0;     // of it, by whomever
    Nanos reported = 0;  // by itself
  };

  void note_moved(Replica& replica, const LearnerProgress& before, Instance next, Nanos now);
  bool is_current(std::uint32_t learner, Instance next, Nanos now) const;
  void choose_optional(Instance next, Nanos now);
  void set_lead(Replica& replica, std::uint64_t lead) const;
  void leave_behind(Replica& replica) const;
  bool dispensable(std::uint32_t learner, const Front& front, Nanos now) const;
  Instance limit(const Replica& replica, const Front& front) const;
  /// Whether one that has delivered no more cannot go on by itself.
  bool lost(Instance below) const {
    return !acceptor_.storage().keeps_all() && below < acceptor_.window().trimmed_below();
  }

  const Configuration& configuration_;
  const Acceptor& acceptor_;
  const std::uint64_t window_;
  Events events_;
  std::array<Replica, kLearnersMax> replicas_{};
  std::bitset<kLearnersMax> current_;
  std::bitset<kLearnersMax> may_lag_;
};

}  // namespace annulus::consensus
