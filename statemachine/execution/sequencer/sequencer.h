// Turns what the learner delivers into descriptors for the workers. For a batch with an index whose
// writes are all new, it looks only at the sessions' runs, so its work does not grow with the
// number of commands, unless there are settings to enforce. Any other batch goes to the
// BatchClassifier. It runs on the first worker's core.
#pragma once

#include <cstdint>

#include "consensus/learner/delivery.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/execution/sequencer/batch_classifier.h"
#include "statemachine/execution/sequencer/publisher.h"
#include "statemachine/execution/sequencer/recent_values.h"
#include "statemachine/execution/sequencer/settings_enforcer.h"
#include "statemachine/execution/speculation/proposed_values.h"

namespace annulus::statemachine {

class Sequencer {
 public:
  /// All arguments outlive it.
  Sequencer(ExecutionContext& context, Publisher& publisher, SystemCommands& system,
            const SpeculationTrial& trial, Speculate speculate, WorkerCounters& counters);

  /// Goes on with a value that had to wait. Returns true if another delivery may be taken.
  bool resume();
  /// Takes a delivery that has a value: decided, direct, proposed, a query or reads.
  /// `waits_since` is as in Descriptor.
  void take(consensus::Delivery&& delivery, Nanos waits_since, Nanos now);
  bool concerns_replica(const consensus::Value& value) const;
  /// The activity that a decided value counts as for its sessions; see SessionDirectory.
  consensus::Instance activity_of(const consensus::Delivery& delivery) const;
  /// Publishes proposed values. Call it when resume() is true and no delivery waits.
  std::uint32_t speculate(Nanos now);
  /// Has the workers roll back the proposed values.
  void cancel_speculation();
  /// When speculate() has to be called even if nothing arrives.
  Nanos deadline() const { return proposed_.deadline(); }
  const std::atomic<bool>& wants_proposed() const { return proposed_.wanted(); }
  /// Call it for every turn in which the replica had nothing to do.
  void on_idle() { proposed_.on_idle(); }
  /// Whether anything decided is still to be published or executed.
  bool is_busy() const;

  /// The last decided instance that it has taken.
  consensus::Instance sequenced() const { return sequenced_; }

  /// Cancels all speculation, and returns true once every value taken so far is executed and the
  /// workers are idle. They then stay idle until the next take() or speculate().
  bool drain();
  /// The drained state has been replaced by that of `instance`, or is being replaced.
  void jump_to(consensus::Instance instance);
  /// Publishes the end of a cut. Call it when resume() is true.
  void publish_cut(Cut& cut);

  /// See Publisher. A value that is half classified is dropped.
  void begin_loading(WaitingCommands* commands);
  void end_loading() { publisher_.end_loading(); }
  bool is_loading() const { return publisher_.is_loading(); }

 private:
  /// The value whose descriptors are being filled.
  struct OpenValue {
    consensus::Delivery delivery;  // with its bytes unpacked
    const BatchHeader* header = nullptr;
    bool replying = true;
    bool is_ordered = false;
    bool is_positioned = false;  // Its bytes are the client's positioned batch.
    bool has_revoked = false;    // The grant of one of its commands is revoked.
    std::uint32_t commands = 0;  // without positioned reads
  };

  bool is_between_values() const { return !is_classifying_ && !publisher_.is_waiting(); }
  void take_ordered(consensus::Delivery&& delivery);
  void take_unordered(consensus::Delivery&& delivery);
  bool confirm(const consensus::Delivery& delivery);
  bool publish_proposed(const consensus::Delivery& delivery);
  bool open(consensus::Delivery&& delivery);
  bool open_ordered(consensus::Delivery&& delivery);
  void prepare_replies();
  void enforce_settings();
  bool find_usable_index(BatchIndex& index) const;
  CreditGate::Review review_credit(const BatchIndex& index);
  void classify_ordered();
  bool begin_classifying(const BatchClassifier::Job& job);
  void publish_empty();
  Descriptor& begin_descriptor();
  Descriptor& describe_indexed(const BatchIndex& index);
  bool can_race(const Descriptor& descriptor) const;
  void publish(Descriptor& descriptor, bool is_last);
  bool replies_to(const consensus::Delivery& delivery);

  ExecutionContext& context_;
  SessionDirectory& sessions_;
  Publisher& publisher_;
  WorkerCounters& counters_;
  const Speculate speculate_;
  BatchUnpacker unpacker_;
  CommandPlacer placer_;
  SettingsEnforcer enforcer_{context_};
  CreditGate credit_{context_};
  BatchClassifier classifier_;
  ProposedValues proposed_;
  RecentValues recent_;
  OpenValue value_;
  Nanos taken_at_ = 0;           // of the last delivery
  Nanos waits_since_ = 0;        // likewise
  bool is_classifying_ = false;  // value_ has commands left for classifier_
  consensus::Instance sequenced_{};
};

}  // namespace annulus::statemachine
