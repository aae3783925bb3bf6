// A replica without a cluster: its workers, each on a core of its own, execute what lies in memory
// in order, and answer nobody. For measurements of execution alone.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "consensus/delivery.h"
#include "dataplane/clock.h"
#include "perf/bench/timed_service.h"
#include "statemachine/services/btree/btree.h"
#include "statemachine/services/kv/kv.h"
#include "statemachine/worker.h"

namespace annulus::bench {

class LoneReplica {
 public:
  /// What executing a pass took.
  struct Pass {
    double nanos = 0;
    double service_nanos = 0;  // of all workers together, in the service
    double first_nanos = 0;    // of the first worker beside that, while it had something to do
  };

  LoneReplica(std::uint32_t workers, const std::string& execution);
  ~LoneReplica();

  /// Open from the start; the same in every such replica.
  const std::vector<std::uint64_t>& sessions() const { return sessions_; }

  /// Executes what comes next in the order, and makes all replies.
  Pass execute(std::span<const consensus::Delivery> order);
  statemachine::StateHashes hashes();
  std::uint64_t commands_executed() const {
    return worker_.counters()[statemachine::WorkerCounter::kExecuted].get();
  }
  std::uint64_t reply_bytes() const;

 private:
  class Learner;

  static statemachine::WorkerOptions options(std::uint32_t workers, const std::string& execution);
  void run(const std::vector<std::vector<dataplane::Stage*>>& cores);
  /// Of the worker, in the services, so far.
  std::uint64_t service_cycles(std::uint32_t worker) const {
    return timed_kv_.cycles(worker) + timed_btree_.cycles(worker);
  }

  statemachine::kv::KvService kv_;
  statemachine::btree::BtreeService btree_;
  TimedService timed_kv_{kv_};
  TimedService timed_btree_{btree_};
  dataplane::SpscRing<consensus::Delivery> deliveries_{256};
  dataplane::SpscRing<consensus::ReplyFrame> replies_{1'024};
  dataplane::SpscRing<consensus::Proposal> proposals_{2};
  statemachine::Worker worker_;
  std::unique_ptr<Learner> learner_;
  std::vector<std::uint64_t> sessions_;
  dataplane::TscClock clock_;
};

}  // namespace annulus::bench
