#include "statemachine/execution/engine.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {

using consensus::DeliveryKind;

namespace {

/// Reading the other workers' counters takes their cache lines away from them.
constexpr std::uint64_t kBatchesPerCounterSum = 64;
/// Loading has priority over new commands, so that it ends about as early as without them.
constexpr std::uint32_t kDeliveriesWhileLoading = 2;

/// Nothing wakes a worker when the loader has a step for it, so an idle one looks at intervals.
dataplane::PollResult after_loading_turn(std::uint32_t work, Nanos now) {
  return {work, work != 0 ? now : now + 100 * kMicrosecond};
}

const ExecutionMode& mode_for(const EngineOptions& options) {
  const ExecutionMode* const mode = find_execution_mode(options.execution);
  CHECK(mode != nullptr && options.workers > 0 && options.workers <= kWorkersMax);
  return options.workers == 1 ? sequential_mode() : *mode;
}

EngineOptions with_usable_workers(EngineOptions options) {
  if (!mode_for(options).uses_several_workers) options.workers = 1;
  return options;
}

}  // namespace

class Engine::OtherWorker final : public dataplane::Stage {
 public:
  OtherWorker(Engine& engine, std::uint32_t number)
      : engine_(engine),
        storage_(engine.context_.storage),
        builder_(engine.context_, engine.executors_[number]->caller(), number,
                 engine.restorer_.progress()),
        number_(number),
        name_("worker" + std::to_string(number + 1)) {}

  dataplane::PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
    if (storage_.phase.load(std::memory_order_acquire) == StorageLink::Phase::kLoading) {
      const std::uint32_t steps = builder_.poll();
      return after_loading_turn(steps + engine_.poll_worker(number_, now).work, now);
    }
    return engine_.poll_worker(number_, now);
  }
  const char* name() const override { return name_.c_str(); }

 private:
  Engine& engine_;
  const StorageLink& storage_;
  UnitBuilder builder_;
  const std::uint32_t number_;
  const std::string name_;
};

Engine::Engine(const EngineOptions& options, const std::vector<Service*>& services,
               const Rings& rings)
    : rings_(rings),
      context_(with_usable_workers(options), services),
      mode_(mode_for(options)),
      other_counters_(context_.options.workers - 1),
      executors_(make_executors()),
      parallelizer_(mode_.make({context_, executors_})),
      idle_({options.node, options.epoch, options.session_idle}, context_.state.sessions,
            rings.proposals),
      limits_(options.limits, options.node, services, context_.state.limits),
      division_(options.partitions == 1 && !options.has_slices
                    ? nullptr
                    : std::make_unique<Division>(context_, rings.state->partitions())),
      system_(context_, limits_, division_.get(), idle_.proposal(), counters_),
      trial_(options.speculates_by_trial && options.speculate != Speculate::kNothing),
      publisher_(context_, *parallelizer_, mode_.has_owners, trial_, outputs_, counters_),
      sequencer_(context_, publisher_, system_, trial_,
                 mode_.has_owners ? options.speculate : Speculate::kNothing, counters_),
      upgrades_(context_, sequencer_, rings.state, counters_),
      checks_(context_, sequencer_, publisher_, rings.state, counters_),
      cuts_(context_, sequencer_, mode_.has_owners, counters_),
      restorer_(context_, sequencer_, *executors_[0],
                [this](consensus::Instance instance) {
                  adopt_state(instance, storage().records.load(std::memory_order_relaxed));
                }),
      builder_(context_, executors_[0]->caller(), 0, restorer_.progress()) {
  CHECK(options.reply_bytes_max <= kReplyBytesMax && options.reply_bytes_max % 8 == 0);
  CHECK(options.reply_bytes_max <= options.long_reply_bytes_max &&
        options.long_reply_bytes_max <= kLongReplyBytesMax &&
        options.long_reply_bytes_max % 8 == 0);
  CHECK(services.empty() || services[kSystemService] == nullptr);
  const std::uint32_t workers = context_.options.workers;
  publisher_.worker_times().watch(stage_counters());
  for (std::uint32_t number = 1; number < workers; ++number) {
    other_workers_.push_back(std::make_unique<OtherWorker>(*this, number));
    publisher_.worker_times().watch(other_workers_.back()->stage_counters());
  }
  for (std::size_t id = 0; id < services.size(); ++id) {
    OwnedService* const owned = services[id] == nullptr ? nullptr : services[id]->owned();
    if (owned == nullptr) continue;
    owned->set_owners(workers);
    if (options.hash_tags) owned->use_hash_tags();
    if (division_ != nullptr) continue;  // It has shared out what is held.
    context_.ownership.share(static_cast<std::uint8_t>(id), {0, owned->key_classes() - 1});
  }
  if (division_ != nullptr) {
    counters_[WorkerCounter::kPartitionsHeld].set(raw(division_->reported()));
    counters_[WorkerCounter::kCannotMerge].set(division_->can_merge() ? 0 : 1);
  }
}

Engine::~Engine() = default;

std::vector<std::unique_ptr<Executor>> Engine::make_executors() {
  std::vector<std::unique_ptr<Executor>> executors;
  for (std::uint32_t number = 0; number < context_.options.workers; ++number) {
    WorkerCounters& counters = number == 0 ? counters_ : other_counters_[number - 1];
    executors.push_back(std::make_unique<Executor>(context_, number, rings_.replies, counters));
  }
  return executors;
}

std::vector<dataplane::Stage*> Engine::other_workers() {
  std::vector<dataplane::Stage*> stages;
  stages.reserve(other_workers_.size());
  for (const auto& worker : other_workers_) stages.push_back(worker.get());
  return stages;
}

std::vector<const CallTrace*> Engine::traces() const {
  std::vector<const CallTrace*> traces;
  traces.reserve(executors_.size());
  for (const auto& executor : executors_) traces.push_back(&executor->caller().trace());
  return traces;
}

void Engine::adopt_state(consensus::Instance instance, bool is_recorded) {
  cuts_.restart(instance, is_recorded);
  if (division_ != nullptr) division_->follow_state(instance);
  limits_.apply();
  upgrades_.follow_state();
  idle_.forget_proposal();
  installed_.store(raw(instance), std::memory_order_release);
  sequencer_.jump_to(instance);
}

void Engine::imported(consensus::Instance instance, std::unique_ptr<Importer> importer) {
  adopt_state(instance, false);
  publisher_.set_executed(instance);
  importer_ = std::move(importer);
  if (importer_ == nullptr) return;
  storage().phase.store(StorageLink::Phase::kImporting);
  if (instance >= importer_->through()) finish_import();
}

/// Reads, queries and proposed values are dropped, because the state is not that of any one
/// instance yet. Clients ask again.
dataplane::PollResult Engine::poll_import(Nanos now, std::uint32_t budget) {
  std::uint32_t work = 0;
  for (; importer_ != nullptr && work < budget; ++work) {
    consensus::Delivery* const next = rings_.deliveries.front();
    if (next == nullptr) return {work, kNever};
    CHECK(next->kind != DeliveryKind::kCut);
    if (next->kind == DeliveryKind::kLoadRoot) {
      // The import lasts until the state is replaced, so that nobody hashes an incomplete one.
      if (!take(*next, now)) break;
      importer_.reset();
    }
    const bool is_ordered =
        next->kind == DeliveryKind::kDecided || next->kind == DeliveryKind::kDirect;
    if (is_ordered && next->instance > importer_->through()) {
      finish_import();
      break;
    }
    if (is_ordered && sequencer_.concerns_replica(next->value)) {
      if (!upgrades_.may_take(*next)) break;
      const consensus::Instance activity = sequencer_.activity_of(*next);
      if (!importer_->replay(*next, {system_, context_.make_router(), activity, counters_})) break;
      sequencer_.jump_to(next->instance);
      publisher_.set_executed(next->instance);
      if (next->instance == importer_->through()) finish_import();
    }
    rings_.deliveries.pop();
  }
  return {work, now};
}

void Engine::finish_import() {
  std::exchange(importer_, nullptr)->finish();
  publisher_.on_state_changed();
  storage().phase.store(StorageLink::Phase::kRunning, std::memory_order_release);
}

/// The worker's core calls it.
dataplane::PollResult Engine::poll_worker(std::uint32_t number, Nanos now) {
  Executor& executor = *executors_[number];
  executor.caller().meter().begin_turn(now);
  const dataplane::PollResult turn = parallelizer_->poll(number, now);
  if (turn.work == 0) executor.on_idle();
  return turn;
}

dataplane::PollResult Engine::poll(Nanos now, std::uint32_t budget) {
  if (importer_ != nullptr) [[unlikely]] {
    return poll_import(now, budget);
  }
  checks_.on_turn(now);
  trial_.on_turn(now);
  context_.wait_causes.on_turn(now, publisher_.is_exclusive(), counters_);
  std::uint32_t work = 0;
  if (sequencer_.is_loading()) [[unlikely]] {
    work = builder_.poll();
    work += restorer_.poll();
    budget = std::min(budget, kDeliveriesWhileLoading);
  }
  // Each batch with a piece of a long command may have to copy a segment for the save first.
  if (context_.state.is_saving()) budget = std::min(budget, 1U);
  const bool may_execute = checks_.resume(now) && credit_.resume(now);
  // Under load, several workers are idle together only in such a pause.
  if (!may_execute && context_.ring.empty()) limits_.publish();
  work += may_execute ? take_deliveries(now, budget) : 0;
  queued_since_ = rings_.deliveries.front() == nullptr ? kNever : std::min(queued_since_, now);
  const dataplane::PollResult first_worker = poll_worker(0, now);
  work += escapes_.poll() ? 1 : 0;
  if (const std::uint32_t retired = publisher_.retire(now); retired != 0) {
    work += retired;
    add_up_counters();
  }
  for (std::vector<Recipient>& queries = context_.finished_queries;
       !queries.empty() && executors_[0]->confirm_query(queries.back()); ++work) {
    queries.pop_back();
  }
  work += first_worker.work + (cuts_.poll() ? 1 : 0);
  if (!may_execute) return {work, now};
  if (sequencer_.is_loading()) return after_loading_turn(work, now);
  const Nanos deadline = std::min(
      {do_own_work(now), first_worker.deadline, checks_.deadline(), sequencer_.deadline()});
  const bool is_busy = sequencer_.is_busy() || rings_.deliveries.front() != nullptr ||
                       is_held_up() || !context_.finished_queries.empty();
  if (work == 0 && !is_busy) sequencer_.on_idle();
  return {work, is_busy ? now : std::max(deadline, now)};
}

std::uint32_t Engine::take_deliveries(Nanos now, std::uint32_t budget) {
  for (std::uint32_t taken = 0;; ++taken) {
    const bool drops = restorer_.drops_deliveries();
    if (!drops && !sequencer_.resume()) return taken;
    if (taken == budget) return taken;
    if (is_held_up()) [[unlikely]] {
      return taken + (restorer_.meet_need(*division_) ? 1 : 0);
    }
    consensus::Delivery* const delivery = rings_.deliveries.front();
    if (delivery == nullptr) return taken + sequencer_.speculate(now);
    const bool is_dropped =
        drops && delivery->kind != DeliveryKind::kLoadRoot && delivery->kind != DeliveryKind::kCut;
    if (!is_dropped && !take(*delivery, now)) return taken;
    rings_.deliveries.pop();
  }
}

bool Engine::is_held_up() const {
  return division_ != nullptr && !sequencer_.is_loading() &&
         division_->need() != StorageLink::Need::kNothing;
}

/// Returns false if the delivery has to wait.
bool Engine::take(consensus::Delivery& delivery, Nanos now) {
  switch (delivery.kind) {
    case DeliveryKind::kCut:
      return cuts_.cut_at(delivery.instance, restorer_.waiting());
    case DeliveryKind::kLoadRoot:
      if (!restorer_.prepare_for_root()) return false;
      restorer_.load_root(delivery.instance);
      return true;
    case DeliveryKind::kDecided:
    case DeliveryKind::kDirect:
      if (!checks_.may_take(delivery.instance, now) || !upgrades_.may_take(delivery)) return false;
      idle_.on_delivered(delivery.value.id);
      break;
    default:
      break;
  }
  const Nanos waits_since = std::min(std::max(queued_since_, delivery.received), now);
  sequencer_.take(std::move(delivery), waits_since, now);
  return true;
}

/// Publishes the engine's figures, and makes its own proposals. Returns when to be called again.
Nanos Engine::do_own_work(Nanos now) {
  // The services may be asked for their size only while no worker executes them.
  if (context_.ring.empty()) limits_.publish();
  if (context_.state.is_given) return kNever;
  limits_.propose(idle_.proposal(), now);
  Nanos deadline = kNever;
  if (division_ != nullptr) {
    deadline = std::min(division_->poll(idle_.proposal(), now), credit_.deadline());
    counters_[WorkerCounter::kPartitionsHeld].set(raw(division_->reported()));
  }
  deadline = std::min(deadline, system_.tag_rules().poll(idle_.proposal(), now));
  deadline = std::min(deadline, idle_.poll(now));
  counters_[WorkerCounter::kExpiryProposals].set(idle_.proposals());
  return deadline;
}

void Engine::add_up_counters() {
  const DescriptorRing& ring = context_.ring;
  if (!ring.empty() && ring.retired() - added_at_ < kBatchesPerCounterSum) return;
  added_at_ = ring.retired();
  counters_[WorkerCounter::kAnswerBytes].set(context_.state.answers.bytes());
  for (std::size_t i = 0; !other_counters_.empty() && i < added_counts_.size(); ++i) {
    const auto which = static_cast<WorkerCounter>(i);
    std::uint64_t sum = 0;
    for (const WorkerCounters& counters : other_counters_) sum += counters[which].get();
    counters_[which].add(sum - std::exchange(added_counts_[i], sum));
  }
}

void Engine::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.worker", stage_counters());
  for (const auto& worker : other_workers_) {
    registry.add(node, std::string("stage.") + worker->name(), worker->stage_counters());
  }
  registry.add(node, "worker", counters_);
  if (StateAuditor* auditor = checks_.auditor()) registry.add(node, "audit", auditor->counters());
  limits_.add_counters(registry, node);
  context_.overload_causes.add_overload_gauges(registry, node);
  registry.add(node, "received_to_executed_ns", publisher_.executed_ns());
  for (std::size_t id = 0; id < context_.services.size(); ++id) {
    if (context_.services[id] == nullptr) continue;
    const auto add = [&](const char* name, dataplane::Counter CostMeter::ServiceTotals::*figure) {
      registry.add(
          {node, std::string("service.") + context_.services[id]->name(), name, [this, id, figure] {
             std::uint64_t sum = 0;
             for (const auto& each : executors_) {
               sum += (each->caller().meter().totals(id).*figure).get();
             }
             return sum;
           }});
    };
    add("executed", &CostMeter::ServiceTotals::commands);
    add("execution_ns", &CostMeter::ServiceTotals::nanos);
  }
}

std::string Engine::memory_plan(const EngineOptions& options) {
  const auto line = [](std::uint64_t bytes, const char* what) {
    return std::to_string(bytes) + " bytes: " + what + "\n";
  };
  const std::uint64_t workers = options.workers;
  const std::uint64_t batches = options.batches_in_flight;
  return line(options.sessions.bytes_max(),
              "sessions, cached answers and pieces of long commands, taken as they grow") +
         line(workers * options.replies.block_bytes * options.replies.blocks,
              "replies on their way to clients, touched as they queue up") +
         line(workers * ServiceCaller::memory_bytes(options),
              "replies of commands that are executed together, touched as they grow") +
         line(workers * options.replies.offered_bytes_max,
              "long replies that clients are fetching, taken as they come") +
         line((batches + 1) * kUnpackedBytesMax,
              "batches that came compressed, touched as they are unpacked") +
         line(std::uint64_t{options.recent_values} * sizeof(consensus::ValueId),
              "the ids of values that were executed lately");
}

}  // namespace annulus::statemachine
