// The specification of rule T30: how an acceptor whose log is a copy comes to vote again
// (consensus/verification/copy_check.cc). A copy that joins as a new member instead takes no
// further step here, because that is a change of members.
#pragma once

#include <algorithm>
#include <compare>

#include "tests/spec/order.h"
#include "tests/spec/reads.h"

namespace annulus::spec {

/// What one copy has heard since it started.
template <typename Bounds>
struct CopyCheck {
  using Cluster = Order<Bounds>;
  using Id = Cluster::Id;
  using Ballot = Cluster::Ballot;
  using Instance = Cluster::Instance;

  struct Peer {
    bool has_answered = false;
    bool is_preferred = false;  // It has its original log, or a newer copy.
    bool stores_target = false;
    Ballot promised = Cluster::kNone;
  };

  /// Newer logs compare greater.
  struct Age {
    Ballot promised;
    Instance voted_below;
    auto operator<=>(const Age&) const = default;
  };

  Ballot highest_promise = Cluster::kNone;
  // The target is the latest coordinator that has answered, and what it had found or proposed then.
  Ballot target = Cluster::kNone;
  Instance target_below = 0;
  Bounds::template ByAcceptor<Peer> peers{};

  /// The acceptor starts from a copy of its log, which may be of any earlier time.
  void start(Cluster& order, Id self, const Cluster::Log& copy) {
    order.acceptors[self].log = copy;
    order.acceptors[self].is_copy = true;
    order.restart(self, copy.chosen_below);
    *this = {};
  }

  /// A member has been silent for a second (CopyCheck::kForgetAfter). The specification assumes
  /// that it takes that long to put an old log back, and that no copy is resuming meanwhile.
  void miss(Id a) { peers[a].has_answered = peers[a].is_preferred = false; }

  /// A member describes its log, and answers a question for its index if it may.
  Refusal hear(const Cluster& order, Id self, Id a) {
    if (const Refusal why = bars_asking(order, self, a)) return why;
    const auto& member = order.acceptors[a];
    const auto rank = age_of(member.log) <=> age_of(order.acceptors[self].log);
    const bool is_newer = Cluster::keeps(kNewestCopies) && rank != 0 ? rank > 0 : a < self;
    if (!peers[a].has_answered && Cluster::keeps(kLaterTarget)) set_target(Cluster::kNone, 0);
    peers[a].has_answered = true;
    peers[a].is_preferred = !member.is_copy || is_newer;
    highest_promise = std::max(highest_promise, member.promised);
    if (Read<Bounds>::bars_answer(order, a) || member.promised != member.log.promised) {
      return kTaken;
    }
    peers[a].promised = std::max(peers[a].promised, member.promised);
    const Instance index = Read<Bounds>::index_of(order, a);
    if (index == Read<Bounds>::kNoIndex || member.leads <= target) return kTaken;
    set_target(member.leads,
               std::max({index, order.terms[member.leads].next, member.log.accepted_below}));
    return kTaken;
  }

  /// A member says that it has stored the chosen values up to the target.
  Refusal confirm(const Cluster& order, Id self, Id a) {
    if (const Refusal why = bars_asking(order, self, a)) return why;
    if (target == Cluster::kNone) return "no coordinator has answered";
    if (const Refusal why = Read<Bounds>::bars_answer(order, a)) return why;
    const bool is_behind = order.acceptors[a].log.chosen_below < target_below;
    if (is_behind && Cluster::keeps(kOthersStore)) return "T30: it lacks a value of the target";
    if (peers[a].promised != target && Cluster::keeps(kPromiseBeforeStore)) {
      return "T30: it has not promised the target's ballot";
    }
    peers[a].stores_target = true;
    if (Cluster::keeps(kPromiseAfterStore)) peers[a].promised = Cluster::kNone;
    return kTaken;
  }

  /// CopyCheck::judge. The copy resumes if a majority without it knows what it may have forgotten,
  /// or if it is among the newest logs that it takes to form a majority.
  Refusal resume(Cluster& order, Id self) {
    auto& copy = order.acceptors[self];
    if (!copy.is_copy) return "its log is no copy";
    const auto count = [&](auto predicate) {
      return order.count_members(copy.log.epoch,
                                 [&](Id a) { return a != self && predicate(peers[a]); });
    };
    const int majority = order.majority(copy.log.epoch);
    const int silent = count([](const Peer& peer) { return !peer.has_answered; });
    const int preferred = count([](const Peer& peer) { return peer.is_preferred; });
    const int following = count([&](const Peer& peer) {
      return peer.has_answered && peer.stores_target && peer.promised == target;
    });
    if (silent != 0 && Cluster::keeps(kCopyHearsAll)) return "T30: a member has not answered";
    if (following < majority && preferred + silent >= majority) {
      return "T30: its forgotten votes may matter";
    }
    if (Cluster::keeps(kCopyPromises)) copy.promised = std::max(copy.promised, highest_promise);
    order.sync(self);
    copy.is_copy = false;
    *this = {};
    return kTaken;
  }

 private:
  void set_target(Ballot ballot, Instance below) {
    target = ballot;
    target_below = below;
    for (Peer& peer : peers) peer.stores_target = false;
  }

  static Refusal bars_asking(const Cluster& order, Id self, Id a) {
    const auto epoch = order.acceptors[self].log.epoch;
    const bool is_peer = a != self && (order.configurations[epoch].members >> a & 1) != 0;
    if (!order.acceptors[self].is_copy || !is_peer) return "it does not ask that acceptor";
    return order.acceptors[a].log.epoch == epoch ? kTaken : "the answer is of other members";
  }

  /// Values of earlier ballots may never have been decided, so they do not make a log newer.
  static Age age_of(const Cluster::Log& log) {
    Instance below = log.accepted_below;
    while (below > log.chosen_below && log.slots[below - 1].ballot < log.promised) --below;
    return {log.promised, below};
  }
};

}  // namespace annulus::spec
