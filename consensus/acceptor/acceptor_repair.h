// Makes up for lost messages. It pulls the values that its acceptor lacks from other acceptors, and
// answers the pulls of other nodes, from memory or from the log. It neither promises nor votes: the
// acceptor, which owns it, treats a pulled value like the proposal that was lost.
#pragma once

#include <algorithm>
#include <concepts>
#include <cstdint>
#include <optional>
#include <utility>

#include "consensus/acceptor/acceptor_storage.h"
#include "consensus/latency.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

class AcceptorRepair {
 public:
  using Slot = InstanceWindow::Slot;
  /// The acceptor in whose name values are pulled.
  struct Asker {
    std::uint32_t self = 0;
    Ballot promised{};
  };

  /// All arguments but the options outlive it. It sets `alarm` whenever it needs a tick.
  AcceptorRepair(const Configuration& configuration, const AcceptorOptions& options,
                 InstanceWindow& window, AcceptorStorage& storage, Alarm& alarm,
                 dataplane::BufferPool& pool, AcceptorCounters& counters);

  // These methods tell it what may be missing.

  /// The acceptor has restarted from its log.
  void on_restored(bool has_lost_values);
  /// The acceptor was newly admitted, and lacks everything before the present configuration.
  void on_admitted(Nanos now);
  /// Sets or clears a configuration that the node has heard of but not adopted. Its members are
  /// asked at once for what was decided before it, because they may have nothing else to send.
  void set_newer(const Configuration* newer);
  /// A new coordinator's term begins at `from`. No link repairs what earlier ones have sent.
  void on_new_term(Instance from, Nanos now) {
    overdue_.raise(from);
    alarm_.schedule(now);
  }
  /// A fragment or an instance is missing. It is pulled later, unless the link delivers it first.
  void watch_gap() { alarm_.schedule(overdue_.next_tick()); }
  /// Watches the instances that are decided, but whose values the acceptor does not know.
  void watch_decided() {
    if (window_.chosen_below() < known_decided()) watch_gap();
  }
  /// Returns the window's slot for an instance that a message names, or null if that is out of
  /// reach. An instance that is too far ahead is pulled later, because no link will repeat it.
  Slot* admit(Instance instance) {
    Slot* const slot = window_.admit(instance, storage_.writes().durable());
    if (slot == nullptr && instance >= window_.chosen_below() + kUndecidedMax) {
      overdue_.raise(instance + 1);
    }
    return slot;
  }
  /// The next value that is pulled is expected to have as many fragments as this one.
  void note_fragments(std::uint32_t count) { fragments_usual_ = std::max(count, 1U); }

  // These methods pull, and take the answers.

  /// Starts a tick. Returns the end of the instances for which to call pull_if_missing(), or
  /// nothing while a newly admitted acceptor holds back.
  std::optional<Instance> begin_tick(const Asker& asker, Nanos now, Effects& effects);
  void pull_if_missing(Slot& slot, const Asker& asker, Nanos now, Effects& effects);
  /// A value has arrived. While answers keep coming, no pull is repeated.
  void on_answer(Nanos now) { answered_at_ = now; }
  /// Takes a Value message for a chosen value that the log has lost. Returns false for any other.
  bool take_lost_value(const Received& in, Effects& effects);
  /// Another acceptor no longer has the instances that were pulled, so they are skipped.
  void on_trimmed(const Trimmed& trimmed, Nanos now);

  // These methods answer other nodes.

  /// Answers a Pull. It calls `resend_vote` for each instance whose vote is wanted. Instances below
  /// both `kept_from` and the window's trim point are answered with Trimmed (T15).
  void on_pull(const Received& in, Instance kept_from, Effects& effects,
               std::invocable<Instance> auto resend_vote);
  /// Sends a value that on_pull() has asked the log for.
  void on_read(const LogValue& read, Effects& effects);

 private:
  /// Everything below is decided, whether or not this acceptor knows the values.
  Instance known_decided() const {
    return std::max(window_.decided().below, (newer_ != nullptr ? *newer_ : configuration_).from);
  }
  bool may_ask(const Slot& slot);
  Endpoint whom_to_ask(const Slot& slot, const Asker& asker) const;
  void pull(Slot& slot, const Asker& asker, Nanos now, Effects& effects);
  void send_or_read(const LogRead& wanted, Effects& effects);
  void send_value(const LogRead& wanted, Ballot ballot, bool chosen, const Value& value,
                  const Slice& bytes, Effects& effects);

  const Configuration& configuration_;
  InstanceWindow& window_;
  AcceptorStorage& storage_;
  Alarm& alarm_;
  dataplane::BufferPool& pool_;
  AcceptorCounters& counters_;
  const std::uint32_t fragment_bytes_;
  const Configuration* newer_ = nullptr;
  Overdue overdue_;
  std::uint32_t fragments_usual_ = 1;
  std::uint32_t asked_ = 0;  // fragments on their way, as of this tick
  Nanos fetches_from_ = 0;   // when a newly admitted acceptor begins to fetch its backlog
  Nanos answered_at_ = 0;
};

void AcceptorRepair::on_pull(const Received& in, Instance kept_from, Effects& effects,
                             std::invocable<Instance> auto resend_vote) {
  const auto& m = message<Pull>(in.frame);
  const auto kind = static_cast<PullKind>(m.kind);
  if (kind == PullKind::kDecision) {
    counters_[AcceptorCounter::kDecisionsSent].add();
    effects.send_now(in.from, MessageType::kDecision, Decision{to_wire(window_.decided()), 0u});
    return;
  }
  bool told_trimmed = false;
  for (const PullEntry& entry : entries<PullEntry>(m, m.count)) {
    if (effects.room() < kFragmentsMax + 2) break;  // The rest will be asked for again.
    const Instance instance{entry.instance.get()};
    if (instance < std::min(kept_from, window_.trimmed_below())) {
      if (std::exchange(told_trimmed, true)) continue;
      counters_[AcceptorCounter::kTrimmedAnswers].add();
      effects.send_now(in.from, MessageType::kTrimmed, Trimmed{raw(window_.trimmed_below())});
    } else if (kind == PullKind::kVote) {
      resend_vote(instance);
    } else {
      send_or_read({instance, entry.fragments, in.from}, effects);
    }
  }
}

}  // namespace annulus::consensus
