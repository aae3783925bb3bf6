// The instances that an acceptor holds in memory, and the marks of how far they are chosen.
//
// An accepted value stays for `retain` instances. Chosen values leave earlier if they take more
// than `retain_bytes`, but none leaves before it is durable. Without a log, a value that has left
// is trimmed: the acceptor answers "trimmed" for it, never "empty" (T15).
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/acceptor/acceptor_types.h"
#include "consensus/acceptor/log.h"
#include "consensus/acceptor/route.h"
#include "consensus/verification/order_history.h"
#include "consensus/wire/assembly.h"

namespace annulus::consensus {

class InstanceWindow {
 public:
  /// Commands leave this much of `retain` to changes of members, so that acceptors can be replaced
  /// while the cluster waits for a replica. The last kLearnersMax are for removing replicas.
  static constexpr std::uint32_t kChangesKept = 64;

  struct Slot {
    Instance instance{};
    Ballot ballot{};  // at which `held` was accepted; 0 if nothing was
    Assembly held;
    Ballot incoming_ballot{};
    Assembly incoming;  // the fragments of an incomplete proposal
    bool chosen = false;
    std::uint64_t bytes_through = 0;  // of chosen values up to this one, once all those are known
    std::uint64_t number = 0;         // of the accept's write; see WriteTracker
    // The votes that came along the ring, and their value. They are parked until it is held.
    Ballot votes_ballot{};
    AcceptorSet votes{};
    ValueId votes_id;
    std::uint64_t votes_hash = 0;
    std::uint32_t votes_from = 0;  // the ring predecessor, which holds the value
    Nanos accepted_at = 0;
    // These are for traces. Only the coordinator that has decided the instance sets the last three.
    Nanos durable_at = 0;
    Nanos submitted_at = 0;
    Nanos decided_at = 0;
    AcceptorSet deciders{};
    Nanos voted_at = 0;  // when this acceptor last voted as a spare
    Nanos asked_at = 0;  // when it last pulled what is missing
    std::uint32_t pulls = 0;
    bool answer_useless = false;  // The acceptor that was asked does not know the outcome yet.
    Route route;

    bool has_accepted(Instance wanted) const { return instance == wanted && ballot != kNoBallot; }
    /// Whether the value is a configuration that follows `present`.
    bool changes(const Configuration& present) const {
      return held.value().follows(present.epoch) && instance >= present.from;
    }
    /// Only the log may have the bytes of a value that was chosen before a restart.
    bool in_memory() const { return held.value().bytes == 0 || held.bytes(); }
    bool parked() const { return votes_ballot > ballot; }
    bool votes_match() const {
      return votes_ballot == ballot && votes_id == held.value().id &&
             votes_hash == held.value().content_hash;
    }
  };

  struct Accepted {
    Ballot ballot{};
    const Value* value = nullptr;
    const dataplane::Slice* bytes = nullptr;
    bool chosen = false;
  };

  /// `configuration` and `counters` outlive it.
  InstanceWindow(const Configuration& configuration, const AcceptorOptions& options,
                 AcceptorCounters& counters);

  /// Loads what the log recovered. The instances in `relearn` and after it do not count as chosen.
  void restore(const RecoveredAcceptor& recovered, const std::optional<InstanceRange>& relearn,
               dataplane::BufferPool& pool);
  /// Starts an empty window at `first`.
  void begin_at(Instance first);
  /// Drops all instances before `below`, which are decided and which the others have trimmed.
  void skip_to(Instance below);
  /// Records that the log keeps nothing before `below`.
  void trim(Instance below) { trimmed_below_ = below; }

  /// The slot that `instance` maps to. It may hold another instance.
  Slot& slot(Instance instance) { return slots_[raw(instance) & (slots_.size() - 1)]; }
  const Slot& slot(Instance instance) const { return slots_[raw(instance) & (slots_.size() - 1)]; }
  /// What is held for `instance`. The ballot is 0 if nothing was accepted.
  Accepted accepted(Instance instance) const {
    const Slot& place = slot(instance);
    if (!place.has_accepted(instance)) return {};
    return {place.ballot, &place.held.value(), &place.held.bytes(), place.chosen};
  }
  /// A configuration that is known to be chosen, for the node to adopt; null if there is none.
  const dataplane::Slice* chosen_configuration() const {
    const Slot& place = slot(chosen_below_);
    const bool chosen = place.has_accepted(chosen_below_) && place.chosen;
    return chosen && place.changes(configuration_) ? &place.held.bytes() : nullptr;
  }
  /// The coordinator calls it when an instance and all earlier ones are decided.
  void note_decision(Instance instance, Nanos submitted_at, AcceptorSet deciders, Nanos now) {
    Slot& place = slot(instance);
    place.submitted_at = submitted_at;
    place.decided_at = now;
    place.deciders = deciders;
  }
  /// The slot of `instance`, after evicting an older one; null if the instance is out of reach.
  /// `durable` is the number of the last durable write.
  Slot* admit(Instance instance, std::uint64_t durable);
  void note_accepted(const Slot& slot);
  /// Advances chosen_below() up to the first instance that is open or changes the members.
  void advance_chosen(std::uint64_t durable);
  /// Votes and routes name acceptors by their index, which holds within one configuration only.
  void forget_votes();

  /// The latest decisions that the acceptor has heard of. It may lack their values.
  const Decided& decided() const { return decided_; }
  void set_decided(const Decided& decided) { decided_ = decided; }
  /// Whether it has to fetch decided values before it can accept new ones. That is never true of a
  /// whole majority, because one of them has accepted the last decided instance.
  bool is_far_behind() const { return chosen_below_ + kUndecidedMax < decided_.below; }
  /// Every instance below is known to be chosen.
  Instance chosen_below() const { return chosen_below_; }
  Instance accepted_below() const { return accepted_below_; }
  Instance seen_below() const { return seen_below_; }
  /// The chosen values are in memory from here on.
  Instance held_from() const { return held_from_; }
  Instance trimmed_below() const { return trimmed_below_; }
  std::uint32_t retain() const { return options_.retain; }
  /// The running hash of the values below chosen_below().
  OrderHistory& history() { return history_; }
  const OrderHistory& history() const { return history_; }
  /// Whether it holds a change of members that is not in force here, but may be decided.
  bool has_pending_change() const;
  /// How far commands may extend the order while everything from `from` on stays in memory.
  Instance kept_until(Instance from) const;
  /// How far changes of members may extend it while commands wait.
  Instance kept_for_changes(Instance from) const { return from + options_.retain; }

 private:
  void evict(Slot& slot);

  const Configuration& configuration_;
  const AcceptorOptions options_;
  AcceptorCounters& counters_;
  std::vector<Slot> slots_;
  OrderHistory history_;
  Decided decided_;
  Instance chosen_below_ = kFirstInstance;
  Instance accepted_below_ = kFirstInstance;
  Instance changes_below_ = kFirstInstance;  // one past the highest accepted change of members
  Instance seen_below_ = kFirstInstance;     // one past the highest instance that has a slot
  Instance trimmed_below_ = kFirstInstance;
  Instance held_from_ = kFirstInstance;
  std::uint64_t chosen_bytes_ = 0;   // of the values below chosen_below_
  std::uint64_t evicted_bytes_ = 0;  // of the values below held_from_
};

}  // namespace annulus::consensus
