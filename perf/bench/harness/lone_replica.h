// A replica without a cluster: an engine that executes batches from memory and answers nobody. It
// is for measurements of execution alone.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "consensus/learner/delivery.h"
#include "dataplane/clock.h"
#include "perf/bench/harness/reply_tally.h"
#include "statemachine/execution/engine.h"

namespace annulus::bench {

class LoneReplica {
 public:
  using Order = std::span<const consensus::Delivery>;

  /// `services` are indexed by id, and outlive the replica.
  LoneReplica(const std::vector<statemachine::Service*>& services, std::uint32_t workers,
              const std::string& execution);

  /// These are open from the start, and the same in every such replica.
  const std::vector<std::uint64_t>& sessions() const { return sessions_; }

  /// Executes the next batches with each worker on a core of its own. Returns the nanoseconds that
  /// this took.
  double execute_on_cores(Order order);
  /// Executes the next batches by polling all workers in turn on this thread. Returns, for each
  /// worker, the nanoseconds of its turns that did work. The first worker's include the sequencer.
  std::vector<double> execute_in_turn(Order order);

  /// Whether the content of replies is checked from now on. At first it is.
  void set_reading_replies(bool reading) { tally_.set_reading(reading); }
  /// Whether both have given the same replies, none of them a failure, and hold the same state.
  bool agrees_with(LoneReplica& other);

 private:
  class Feeder;

  void deliver(Order& order, Nanos now);
  statemachine::StateHashes hashes();

  dataplane::SpscRing<consensus::Delivery> deliveries_{256};
  consensus::ReplyRings replies_;
  dataplane::SpscRing<consensus::Proposal> proposals_{2};
  statemachine::Engine engine_;
  ReplyTally tally_;
  std::vector<dataplane::Stage*> workers_;
  std::vector<std::uint64_t> sessions_;
  consensus::Instance delivered_{};
  dataplane::TscClock clock_;
};

}  // namespace annulus::bench
