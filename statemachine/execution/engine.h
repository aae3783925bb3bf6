// The execution engine of a replica: a sequencer, which publishes the learner's deliveries in a
// ring, and workers, which execute them and reply. It is the stage "worker", which runs the
// sequencer and the first worker. docs/internals/architecture.md describes the way of a command.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "consensus/learner/delivery.h"
#include "consensus/verification/state_exchange.h"
#include "dataplane/stage.h"
#include "statemachine/execution/checkpointing/checkpoint_cutter.h"
#include "statemachine/execution/engine_options.h"
#include "statemachine/execution/loading/state_restorer.h"
#include "statemachine/execution/outputs/output_delivery.h"
#include "statemachine/execution/sequencer/credit_reporter.h"
#include "statemachine/execution/sequencer/state_checks.h"
#include "statemachine/execution/sequencer/upgrades.h"
#include "statemachine/execution/speculation/escape_handler.h"
#include "statemachine/execution/speculation/speculation_trial.h"
#include "statemachine/execution/worker/executor.h"
#include "statemachine/import/importer.h"
#include "statemachine/sessions/idle_sessions.h"
#include "statemachine/storage/state_parts.h"

namespace annulus::statemachine {

class Engine final : public dataplane::Stage {
 public:
  struct Rings {
    dataplane::SpscRing<consensus::Delivery>& deliveries;
    consensus::ReplyRings& replies;  // with a ring for each worker
    dataplane::SpscRing<consensus::Proposal>& proposals;
    consensus::StateExchange* state = nullptr;  // null without partitions and the auditor
  };

  /// `services` are indexed by id. Index 0 and ids that are not in use are null. The services and
  /// the rings outlive the engine.
  Engine(const EngineOptions& options, const std::vector<Service*>& services, const Rings& rings);
  ~Engine() override;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "worker"; }
  /// The stages "worker2" and so on, each for a core of its own. They end with the engine.
  std::vector<dataplane::Stage*> other_workers();

  /// For the store and the loader, on the core of the network stage.
  StorageLink& storage() { return context_.storage; }
  /// Before the first turn of a replica that has a disk: the empty state records its writes.
  void record_from_start() { cuts_.restart(consensus::Instance{}, true); }

  /// Before the first turn, a checkpoint of an earlier release may be loaded into this. Then call
  /// imported().
  StateParts state() { return {context_.state, context_.executing}; }
  /// The loaded state is as of `instance`. An importer completes it with the values that follow.
  void imported(consensus::Instance instance, std::unique_ptr<Importer> importer = nullptr);

  /// One thread at a time may ask for the state's hashes, and fetch them. See StateHashExchange.
  std::uint64_t ask_state_hashes(consensus::Instance at = consensus::Instance{0}) {
    return checks_.requests().ask(at);
  }
  bool state_hashes(std::uint64_t ticket, StateHashes& out) const {
    return checks_.requests().answered(ticket, out);
  }
  /// Any thread: the last instance that is executed.
  consensus::Instance executed() const { return publisher_.executed(); }
  /// Any thread: the instance of the last state that was loaded or installed, or 0.
  consensus::Instance installed() const {
    return consensus::Instance{
        installed_.load(std::memory_order_acquire)};  // pairs with adopt_state()
  }
  /// For any thread: what each worker is executing. The traces end with the engine.
  std::vector<const CallTrace*> traces() const;
  /// For any thread: which commands make all workers wait.
  const WaitCauses& wait_causes() const { return context_.wait_causes; }
  /// For the network stage: whether to deliver values before they are decided.
  const std::atomic<bool>& wants_proposed() const { return sequencer_.wants_proposed(); }

  /// Any thread. What other workers count is added whenever they are idle, and every few batches.
  const WorkerCounters& counters() const { return counters_; }
  void add_counters(dataplane::Registry& registry, const std::string& node);
  /// The bytes of its pools and tables, a line for each.
  static std::string memory_plan(const EngineOptions& options);

 private:
  class OtherWorker;

  std::vector<std::unique_ptr<Executor>> make_executors();
  dataplane::PollResult poll_worker(std::uint32_t number, Nanos now);
  std::uint32_t take_deliveries(Nanos now, std::uint32_t budget);
  bool take(consensus::Delivery& delivery, Nanos now);
  dataplane::PollResult poll_import(Nanos now, std::uint32_t budget);
  void finish_import();
  bool is_held_up() const;
  void adopt_state(consensus::Instance instance, bool is_recorded);
  Nanos do_own_work(Nanos now);
  void add_up_counters();

  const Rings rings_;
  ExecutionContext context_;
  const ExecutionMode& mode_;
  WorkerCounters counters_;
  std::vector<WorkerCounters> other_counters_;
  std::array<std::uint64_t, kCountersOfEachWorker> added_counts_{};  // of other_counters_
  std::uint64_t added_at_ = 0;                                       // a position in the ring
  std::vector<std::unique_ptr<Executor>> executors_;
  std::unique_ptr<Parallelizer> parallelizer_;
  std::vector<std::unique_ptr<OtherWorker>> other_workers_;
  IdleSessions idle_;
  ReplicatedLimits limits_;
  std::unique_ptr<Division> division_;  // null if the state is not divided
  SystemCommands system_;
  SpeculationTrial trial_;
  OutputDelivery outputs_{context_, *executors_[0]};
  Publisher publisher_;
  Sequencer sequencer_;
  EscapeHandler escapes_{context_, sequencer_, publisher_, *executors_[0]};
  Upgrades upgrades_;
  StateChecks checks_;
  CreditReporter credit_{context_, sequencer_, idle_.proposal()};
  CheckpointCutter cuts_;
  StateRestorer restorer_;
  UnitBuilder builder_;
  std::unique_ptr<Importer> importer_;  // null unless an import is under way
  std::atomic<std::uint64_t> installed_{0};
  Nanos queued_since_ = kNever;  // Every turn from then on has left deliveries in their ring.
};

}  // namespace annulus::statemachine
