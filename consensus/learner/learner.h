// The learner role: collects proposals and decisions, repairs what was lost, and gives back the
// decided values in instance order. Pure; one core owns it.
//
// Rules (protocol.md sections 2, 3 and 5):
// - Instance i is delivered when i's value is known decided, held completely, and every lower
//   instance was delivered or, by the mask of its *decided* value, does not concern this learner.
// - A value is taken for decided only if it was proposed at the very ballot whose decisions cover
//   the instance, or if an acceptor says that it was chosen. Never "the latest value" (T6).
// - What is overdue (latency.h) is asked of a preferential acceptor, and of another one each time
//   that does not help. Only a bounded amount is asked for at once, and the rest as it comes in.
// - A learner that is far behind and muted pulls everything, including the decisions.
// - Where nobody proposes or decides, as after a loss of power with full logs, acceptors are asked
//   for what may follow: they may wait for this replica before they take anything new.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/effects.h"
#include "consensus/latency.h"
#include "consensus/learner/catch_up.h"
#include "consensus/learner/delivery.h"
#include "consensus/membership/partitions.h"
#include "consensus/ring.h"
#include "consensus/verification/order_history.h"
#include "consensus/wire/assembly.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

struct LearnerOptions {
  std::uint32_t window = 1'024;  // instances held undelivered, a power of two
  PartitionMask partitions = kAllPartitions;
  Nanos status_interval = 1 * kMillisecond;  // between reports, while it works off a backlog
  /// It gets all values through on_chosen(), and neither reports nor asks for anything.
  bool is_standby = false;
};

enum class LearnerCounter : std::uint8_t {
  kDelivered,
  kSkippedNoop,
  kSkippedPartition,  // decided, but of other partitions
  kFragmentsWaited,   // values that came in several frames
  kValuesPulled,
  kFragmentsPulled,
  kDecisionsPulled,
  kValuesRepaired,  // completed by an acceptor's answer
  kStatusSent,
  kBackPressure,  // the worker's ring was full
  kDuplicates,
  kDropBeyondWindow,
  kDropNoMemory,
  kDropBadContent,
  kDropMismatch,
  kTrimmed,   // behind the retained log: state transfer is needed
  kRestarts,  // went on elsewhere in the order
  kCount,
};

/// This is one class because receiving, repairing and delivering all work on one window of slots.
class Learner {
 public:
  Learner(const Configuration& configuration, std::uint32_t self, const LearnerOptions& options,
          dataplane::BufferPool& assembly_pool);

  void on_phase2a(const Received& in, Nanos now);
  void on_decision(const Received& in, Nanos now);
  void on_decided(const Decided& decided);
  void on_value(const Received& in, Nanos now);
  void on_trimmed(const Trimmed& trimmed);
  /// Takes a whole value that is known to be decided. Returns false if it is outside the window.
  bool on_chosen(Instance instance, const Value& value, const Slice& bytes, Nanos now);

  /// Whether next() has anything to look at: cheap, for turns in which nothing came.
  bool next_chosen() const {
    const Slot& place = slots_[raw(next_) & (slots_.size() - 1)];
    return place.instance == next_ && place.chosen;
  }
  /// The next value in order that concerns this learner, if it is ready. Instances that do not
  /// concern it are passed over.
  bool next(Delivery& delivery);
  /// A value that is here in full, but not decided, or not its turn. Each is given once.
  bool next_proposed(Delivery& delivery);
  void count_back_pressure() { counters_[LearnerCounter::kBackPressure].add(); }

  /// Its replica has let go of partitions. Earlier values go on concerning it, for it may come to
  /// execute them on an older state.
  void narrow(const PartitionBoard::Held& held) {
    if (held.since != Instance{}) held_ = held;
  }
  /// For its reports.
  void set_merges(const MergeStanding& merges) { merges_ = merges; }

  /// Forgets what it has not delivered below `next`, and goes on from there: the state as of the
  /// instance before is to be had elsewhere. May go back.
  void restart_at(Instance next);

  /// Reports credit and, once all that has arrived was `heard`, asks for what is missing: what
  /// still waits to be read is not lost. Once per burst.
  void tick(Nanos now, Effects& effects, bool heard = true);
  Nanos deadline() const { return deadline_; }

  /// What lies before next_ is not here, and is to be had from another learner. Its reports say so,
  /// to every acceptor, for whoever coordinates is not to take it for one that can give it.
  void set_lacks_state(bool lacks);
  /// The replica is loading its state, so the order should not wait for it if it need not.
  void set_recovering(bool is_recovering) { is_recovering_ = is_recovering; }

  /// Records whether the learner has stopped receiving from the group. The learner reports this to
  /// all acceptors, because any of them may become the coordinator.
  void set_muted(bool is_muted);
  bool is_muted() const { return is_muted_; }
  /// Whether it is far behind and could do without the group. It must have heard a coordinator
  /// first, because pulled values do not tell which commands are older than its start.
  bool can_pull_backlog() const { return catch_up_.is_far_behind() && replayed_below_ != kUnknown; }
  /// A standby that hears no majority of the acceptors may hold the last copy of the state.
  void set_cut_off(bool is_cut_off) { is_cut_off_ = is_cut_off; }
  bool is_cut_off() const { return is_cut_off_; }
  CatchUp& catch_up() { return catch_up_; }

  /// Every instance below was delivered or passed over.
  Instance delivered_below() const { return next_; }
  /// Instances below are decided, as far as this learner heard.
  Instance decided_below() const { return decided_below_; }
  /// Instances below were heard of: proposals for some may be held that nobody will decide.
  Instance seen_below() const { return seen_below_; }
  /// The acceptors hold nothing below, as far as they said so.
  Instance trimmed_below() const { return trimmed_below_; }
  /// The highest ballot whose decisions were heard; names the coordinator.
  Ballot ballot() const { return decided_.ballot; }
  /// The acceptors no longer hold what comes next here.
  bool behind_log() const { return next_ < trimmed_below_; }
  /// The running hash of the values below delivered_below().
  OrderHistory& history() { return history_; }
  dataplane::Counters<LearnerCounter>& counters() { return counters_; }

 private:
  static constexpr Instance kUnknown{~std::uint64_t{0}};

  struct Slot {
    Instance instance{};
    Ballot ballot{};  // of the proposal held; 0: nothing yet
    Assembly assembly;
    bool chosen = false;
    Nanos first_seen = 0;
    Nanos asked_at = 0;
    std::uint32_t pulls = 0;
  };
  Slot& slot(Instance instance) { return slots_[raw(instance) & (slots_.size() - 1)]; }
  Slot* admit(Instance instance, Nanos now);
  void add_fragment(Slot& slot, const Value& value, const Fragment& fragment, const Received& in,
                    Nanos now);
  void mark_chosen(Slot& slot);
  bool needs_bytes(const Slot& slot) const {
    const bool is_narrowed = slot.instance > held_.since && held_.since >= widened_after_;
    return intersects(slot.assembly.value().mask,
                      is_narrowed ? held_.partitions : options_.partitions);
  }
  void widen_after(Instance instance);
  void report(Nanos now, Effects& effects);
  void repair(Nanos now, Effects& effects);
  Slot& place_of(Instance instance, Nanos now);
  bool lacks(Slot& slot, Instance instance, PullEntry& entry, PullKind& kind) const;
  std::uint32_t fragments(const PullEntry& entry) const;
  Nanos pull_at(const Slot& slot) const;
  void pull(PullKind kind, std::span<const PullEntry> list, Effects& effects);
  void probe(Nanos now, Effects& effects);
  void follow_decisions(Nanos now, Effects& effects);
  void spare_coordinator(Nanos now);
  const Member& source() const;
  void on_coordinator(Nanos now) {
    news_at_ = now;
    probed_ = Instance{};
  }
  void schedule(Nanos at) { deadline_ = at < deadline_ ? at : deadline_; }

  const Configuration& configuration_;
  const std::uint32_t self_;
  const LearnerOptions options_;
  PartitionBoard::Held held_{options_.partitions};
  Instance widened_after_{};  // The replica may hold other partitions after this instance.
  MergeStanding merges_;
  dataplane::BufferPool& pool_;
  std::vector<Slot> slots_;
  OrderHistory history_;
  Instance next_ = kFirstInstance;
  Instance proposed_ = kFirstInstance;  // the next that next_proposed() looks at
  // Below it nothing lacks: what waits for the worker is not looked through over and over.
  Instance whole_below_ = kFirstInstance;
  Instance seen_below_ = kFirstInstance;     // one past the highest instance heard of
  Instance decided_below_ = kFirstInstance;  // highest watermark over all ballots
  Instance trimmed_below_ = kFirstInstance;
  // Where the order stood when this learner started. A new coordinator first repeats the proposals
  // of its predecessor, so this is known only once it has decided something.
  Instance replayed_below_ = kUnknown;
  Decided decided_;                 // at the highest ballot heard
  Instance reported_ = Instance{};  // credit told last
  bool lacks_state_ = false;
  bool is_recovering_ = false;
  bool is_muted_ = false;
  bool is_cut_off_ = false;
  bool reports_to_all_ = false;  // the next time
  Nanos report_at_ = 0;
  std::uint32_t reports_ = 0;
  Nanos moved_at_ = 0;               // as was reported
  Nanos news_at_ = 0;                // a coordinator was heard, or acceptors were asked
  Instance probed_{};                // for what follows from here; none since a coordinator spoke
  std::uint32_t acceptor_turn_ = 0;  // 0 is the preferential acceptor
  Overdue overdue_;
  Instance repaired_from_{};           // next_ as of the last look for what is missing
  Nanos answered_at_ = 0;              // when an acceptor last sent a value that was asked for
  Nanos answer_took_ = 0;              // from the answer before that one
  std::uint32_t fragments_usual_ = 1;  // of a value
  Nanos deadline_ = 0;
  dataplane::Counters<LearnerCounter> counters_;
  CatchUp catch_up_{options_.window};
  Nanos follow_at_ = 0;
  std::uint32_t follow_turn_ = 0;
  Nanos spare_coordinator_at_ = 0;
};

}  // namespace annulus::consensus
