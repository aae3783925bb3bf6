// The acceptor role: it promises, accepts, votes along the ring, and resends what others have lost.
// It takes messages and the time, and returns effects. One core owns it.
//
// Rules (protocol.md sections 2 and 3):
// - It never accepts or votes below the highest ballot that it has promised.
// - It votes only for a value that it holds completely. A Phase2B that arrives before its value is
//   parked, and an overdue value (latency.h) is pulled from the ring predecessor.
// - The first member of a route starts the vote, each adds itself, and the last one counts. A spare
//   accepts everything, and votes to the coordinator when an instance stays undecided for the
//   ring's measured p99, or at once if it races. Every acceptor answers a repeated proposal
//   directly.
// - `chosen` is set only for the value that was proposed at the ballot a decision names (T6).
// - Nothing past a chosen configuration counts as chosen until the node has adopted it, durably if
//   it has a log. Votes are cast only where the present configuration governs (membership.h).
// - With a log, promises and accepts are durable before anybody hears of them. The write starts
//   with the Phase2A, and on_durable() sends the promises and votes (T5).
// - With a full log it tells the coordinator that it cannot accept. Otherwise the coordinator would
//   take itself for unheard and resign, and the next one would fare no better.
#pragma once

#include <algorithm>
#include <cstdint>

#include "consensus/acceptor/instance_window.h"
#include "consensus/acceptor/log_repair.h"
#include "consensus/acceptor/log_retention.h"
#include "consensus/acceptor/vote_sender.h"
#include "consensus/acceptor/write_tracker.h"
#include "consensus/latency.h"
#include "consensus/wire/check_messages.h"
#include "consensus/wire/port.h"
#include "consensus/wire/read_messages.h"
#include "dataplane/defect.h"

namespace annulus::consensus {

/// This is one class because every message handler checks and changes the same promise and the same
/// slots, so the safety rules can only be verified together. The parts do the bookkeeping.
class Acceptor {
 public:
  Acceptor(const Configuration& configuration, std::uint32_t self, const AcceptorOptions& options,
           dataplane::BufferPool& assembly_pool);

  /// Restores what the log recovered. It must be the first call.
  void restore(const RecoveredAcceptor& recovered);
  /// Starts a newly admitted acceptor, which fetches the values from the configuration's `base` on.
  void begin(Nanos now);
  /// Sets its index among the acceptors when the node starts.
  void set_self(std::uint32_t self) { self_ = self; }

  Rules rules() const { return configuration_.versions.rules(); }
  /// A configuration that is known to be chosen, for the node to adopt; null if there is none.
  const Slice* chosen_configuration() const {
    const Slot& slot = window_.slot(chosen_below());
    const bool chosen = slot.has_accepted(chosen_below()) && slot.chosen;
    return chosen && slot.changes(configuration_) ? &slot.held.bytes() : nullptr;
  }
  /// Notes what is accepted and chosen so far, before a configuration that governs from `from` on
  /// is logged. marked_durable() tells when those accepts are durable.
  void mark(Instance from);
  bool marked_durable() const { return writes_.is_durable(marked_); }
  /// Logs the configuration with the mark. promise_durable() tells when it is durable.
  void keep_configuration(const Slice& bytes, Effects& effects);
  /// Sets or clears a configuration that the node has heard of but not adopted. Its members are
  /// asked at once for what was decided before it, because they may have nothing else to send.
  void set_newer(const Configuration* newer) {
    newer_ = newer;
    if (newer == nullptr) return;
    overdue_.raise(newer->from);
    schedule(0);
  }
  /// The node's configuration has changed from `before`, and this acceptor's index to `self`.
  void on_configuration(const Configuration& before, std::uint32_t self, Nanos now);
  /// Whether it holds all that was decided before the present configuration.
  bool settled() const {
    return chosen_below() >= configuration_.from && writes_.is_durable(settled_at_);
  }
  /// Only a settled acceptor promises and votes (T5b).
  bool may_take_part() const {
    if (DEFECT(kUnsettledVotes)) return true;
    return settled();
  }
  /// Promises and votes count only between nodes that have the same configuration (T5b).
  bool shares_epoch(const Received& in) const {
    if (DEFECT(kOtherEpochVotes)) return true;
    return in.frame.header->config_epoch == configuration_.epoch;
  }
  /// Whether it has to fetch decided values before it can accept new ones. That is never true of a
  /// whole majority, because one of them has accepted the last decided instance.
  bool is_far_behind() const { return chosen_below() + kUndecidedMax < decided_.below; }

  /// Returns whether on_phase1a() would promise a higher ballot than before.
  bool would_promise(const Phase1A& m) const;
  void on_phase1a(const Received& in, Effects& effects);
  void on_phase2a(const Received& in, Nanos now, Effects& effects);
  void on_phase2b(const Received& in, Nanos now, Effects& effects);
  void on_decided(const Decided& decided, Nanos now);
  void on_value(const Received& in, Nanos now, Effects& effects);
  /// For a backup, `kept_from` says where the log really begins.
  void on_pull(const Received& in, Effects& effects, Instance kept_from = kLatest);
  void on_trimmed(const Trimmed& trimmed, Nanos now);
  /// A replica has the outcome of every instance before `below` on its disk.
  void on_held(std::uint32_t learner, std::uint64_t epoch, Instance below, Nanos now);
  /// Whether it may speak for a quorum about what is decided. After a change of members that it
  /// does not act under, the others may have gone on without it.
  bool knows_all_accepts() const {
    return may_take_part() && unknown().empty() && !window_.has_pending_change();
  }
  /// The answer for a node that compares its history with this one's; see history_check.h.
  HistoryAnswer history_answer(const Received& in) const;
  /// Whether the message has a decided value where this acceptor holds another one at a ballot no
  /// lower, which cannot happen within one history.
  bool contradicted_by(const Received& in) const;

  /// The coordinator on the same node calls these for its own ballot and its own proposals. They
  /// return false if a higher ballot was promised meanwhile.
  bool promise(Ballot ballot, Effects& effects);
  bool accept(Instance instance, Ballot ballot, const Value& value, const Slice& bytes,
              const Route& route, Nanos now, Effects& effects);
  /// The coordinator may count the last promise, or an accept, only once it is durable.
  bool promise_durable() const { return writes_.promise_durable(); }
  bool accept_durable(Instance instance) const {
    const Slot& slot = window_.slot(instance);  // Only durable accepts leave the window.
    return slot.instance != instance || writes_.is_durable(slot.number);
  }

  /// Sends the promises and votes that waited for the log. It stops when the effects are full, so
  /// call it in every turn.
  void on_durable(const LogProgress& progress, Nanos now, Effects& effects);
  /// Whether a write is not durable yet, or its vote has not been cast.
  bool awaits_log() const { return !writes_.idle(); }
  /// Takes a value that on_pull() asked the log for.
  void on_read(const LogValue& value, Effects& effects);

  /// Sends the votes gathered since the last call. Call it once per burst.
  void flush(Effects& effects);
  /// Runs the timers for a late ring and for missing values. deadline() says when to call it next.
  void tick(Nanos now, Effects& effects);
  Nanos deadline() const { return deadline_; }

  Ballot promised() const { return promised_; }
  const Decided& decided() const { return decided_; }
  Instance chosen_below() const { return window_.chosen_below(); }
  Instance accepted_below() const { return window_.accepted_below(); }
  Instance trimmed_below() const { return window_.trimmed_below(); }
  OrderHistory& history() { return window_.history(); }
  /// Whether it has a log, and therefore trims nothing that a replica may need.
  bool keeps_all() const { return options_.durable; }
  /// The instances for which a damaged log may have lost an accept.
  InstanceRange unknown() const { return log_repair_.unknown(chosen_below()); }
  struct Accepted {
    Ballot ballot{};
    const Value* value = nullptr;
    const Slice* bytes = nullptr;
    bool chosen = false;
  };
  /// What is held for `instance`. The ballot is 0 if nothing was accepted.
  Accepted accepted(Instance instance) const {
    const Slot& slot = window_.slot(instance);
    if (!slot.has_accepted(instance)) return {};
    return {slot.ballot, &slot.held.value(), &slot.held.bytes(), slot.chosen};
  }

  const InstanceWindow& window() const { return window_; }
  InstanceWindow& window() { return window_; }
  const LogRepair& log_repair() const { return log_repair_; }
  LogRetention& retention() { return retention_; }
  const LogRetention& retention() const { return retention_; }
  VoteSender& votes() { return votes_; }
  const VoteSender& votes() const { return votes_; }
  std::uint32_t retain() const { return options_.retain; }
  Nanos ring_p99() const { return ring_delay_.p99(); }
  AcceptorCounters& counters() { return counters_; }

 private:
  using Slot = InstanceWindow::Slot;
  struct Answer {
    Endpoint to;
    Ballot ballot{};
    Instance from{};
  };

  void raise_promise(Ballot ballot, Effects& effects);
  void answer_phase1a(Effects& effects);
  Slot* admit(Instance instance);
  void take_fragment(Slot& slot, Ballot ballot, const Value& value, const Fragment& fragment,
                     const Received& in, const Route& route, Nanos now, Effects& effects);
  void record_accept(Slot& slot, Ballot ballot, const Route& route, Nanos now, Effects& effects);
  void vote_accepted(Slot& slot, Effects& effects);
  void take_votes(const Phase2BEntry& entry, Ballot ballot, std::uint32_t sender, Effects& effects);
  void vote(const Slot& slot, AcceptorSet votes, std::uint32_t to, Effects& effects);
  void vote_if_late(Slot& slot, Nanos now, Effects& effects);
  void advance_chosen();
  void refuse(Ballot ballot, const Route& route, Nanos now, Effects& effects);
  bool log_takes(const Value& value);
  void keep_chosen(Effects& effects);
  bool take_lost_value(Instance instance, const Received& in, Effects& effects);
  void trim_log(Nanos now);
  void send_value(const Endpoint& to, Instance instance, Ballot ballot, bool chosen,
                  const Value& value, const Slice& bytes, std::uint64_t fragments,
                  Effects& effects);
  void resend_vote(const Received& in, Instance instance, Ballot ballot, Effects& effects);
  void repair(Slot& slot, Instance instance, Nanos now, Effects& effects);
  bool may_ask(const Slot& slot);
  Endpoint whom_to_ask(const Slot& slot) const;
  void pull_missing(Slot& slot, const Endpoint& from, Nanos now, Effects& effects);
  /// A vote says that the value was accepted, and that nothing at a lower ballot will be. The
  /// promise is logged after the accept if a decided value arrived before its ballot was promised.
  bool vote_durable(const Slot& slot) const {
    return writes_.is_durable(slot.number) && (promise_durable() || slot.ballot != promised_);
  }
  /// Whether the frame counts for this acceptor's own promises and votes.
  bool takes_part_with(const Received& in) const { return may_take_part() && shares_epoch(in); }
  /// Everything below is decided, whether or not this acceptor knows the values.
  Instance known_decided() const {
    return std::max(decided_.below, (newer_ != nullptr ? *newer_ : configuration_).from);
  }
  void schedule(Nanos at) { deadline_ = at < deadline_ ? at : deadline_; }

  AcceptorCounters counters_;
  const Configuration& configuration_;
  const Configuration* newer_ = nullptr;
  std::uint32_t self_;
  const AcceptorOptions options_;
  dataplane::BufferPool& pool_;
  InstanceWindow window_;
  VoteSender votes_{configuration_};
  Ballot promised_{};
  bool promised_here_ = false;  // The promised ballot belongs to the present configuration.
  Decided decided_;

  // Timers and repair.
  Nanos deadline_ = kNever;
  std::uint32_t fragments_usual_ = 1;  // of a value
  std::uint32_t asked_ = 0;            // fragments on their way, as of this tick
  Overdue overdue_;
  Nanos fetches_from_ = 0;       // when a newly admitted acceptor begins to fetch its backlog
  Nanos answered_at_ = 0;        // when another acceptor last sent a value that was asked for
  QuantileEstimate ring_delay_;  // detects a dead or slow ring member, for which a spare votes

  // The log.
  WriteTracker writes_;
  LogRepair log_repair_{configuration_, counters_};
  LogRetention retention_{configuration_, window_};
  std::uint64_t marked_ = 0;               // the last write as of mark()
  Instance marked_below_{};                // what was chosen as of mark()
  std::uint64_t settled_at_ = 0;           // the write that settled() waits for
  Instance chosen_kept_ = kFirstInstance;  // by keep_chosen()
  Answer answer_;  // the Phase1A that waits for a durable promise, unless its ballot is 0
  Nanos refuse_at_ = 0;
};

}  // namespace annulus::consensus
