#include "perf/bench/experiments/execution_run.h"

#include <algorithm>
#include <cstring>
#include <deque>
#include <memory>

#include "perf/bench/harness/lone_replica.h"
#include "perf/bench/harness/ordered_batches.h"
#include "perf/bench/report.h"
#include "services/btree/btree.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "services/kv_service/kv_service.h"

namespace annulus::bench {

using statemachine::btree::BtreeOp;
using statemachine::btree::BtreeRequest;
using statemachine::kv::KvOp;
using statemachine::kv::KvRequest;

namespace {

/// A round executes what fits the caches that cores share: a learner has just received it.
constexpr std::uint64_t kRoundBytes = 32u << 20;
/// A range is so much more work than an update.
constexpr std::uint64_t kCommandsOfRange = 20;
/// Workers share out the key classes by the load, every so many batches. Small batches get them
/// there sooner. It takes several periods until they have forgotten the load of filling the state.
constexpr std::uint32_t kBalancingPeriods = 6;
constexpr std::uint32_t kCommandsOfBalancingBatch = 4;
constexpr std::uint32_t kWarmupRounds = 2;
constexpr std::uint64_t kServiceLimitBytes = std::uint64_t{4} << 30;

/// Writes the bodies of a workload's commands.
class Bodies {
 public:
  explicit Bodies(const ExecutionWorkload& workload)
      : workload_(workload), value_(workload.value_bytes, std::byte{'v'}) {}

  OrderedBatches::Form store_form() const {
    const bool kv = workload_.service == ServiceKind::kKv;
    return {.service = static_cast<std::uint8_t>(workload_.service),
            .body_bytes = kv ? body_bytes(put(0)) : body_bytes(insert(0))};
  }
  void store(std::span<std::byte> body, std::uint64_t record) {
    const std::uint64_t content = random_.next();
    std::memcpy(value_.data(), &content, sizeof content);
    if (workload_.service == ServiceKind::kKv) {
      encode(put(record), body);
    } else {
      encode(insert(record), body);
    }
  }

  OrderedBatches::Form form() const {
    if (workload_.range_entries == 0) return store_form();
    return {.service = static_cast<std::uint8_t>(workload_.service),
            .flags = statemachine::kReadOnly,
            .body_bytes = body_bytes(range(0))};
  }
  void next(std::span<std::byte> body) {
    if (workload_.range_entries == 0) return store(body, random_.below(workload_.keys));
    encode(range(random_.below(workload_.keys - workload_.range_entries + 1)), body);
  }

 private:
  KvRequest put(const std::uint64_t& record) const {
    return {.op = KvOp::kPut, .key = std::as_bytes(std::span{&record, 1}), .value = value_};
  }
  BtreeRequest insert(std::uint64_t record) const {
    return {.op = BtreeOp::kInsert, .key = record, .value = value_};
  }
  BtreeRequest range(std::uint64_t record) const {
    return {.op = BtreeOp::kRange, .key = record, .last = record + workload_.range_entries - 1};
  }

  const ExecutionWorkload& workload_;
  std::vector<std::byte> value_;
  Random random_{1};
};

std::unique_ptr<statemachine::OwnedService> make_measured_service(ServiceKind kind) {
  const auto id = static_cast<std::uint8_t>(kind);
  if (kind == ServiceKind::kKv) {
    return std::make_unique<statemachine::kv::KvService>(
        statemachine::kv::KvOptions{.service = id, .limit_bytes = kServiceLimitBytes});
  }
  return std::make_unique<statemachine::btree::BtreeService>(
      statemachine::btree::BtreeOptions{.service = id, .limit_bytes = kServiceLimitBytes});
}

/// A service at its id, as the engine takes it.
std::vector<statemachine::Service*> only_service(ServiceKind kind, statemachine::Service& service) {
  std::vector<statemachine::Service*> by_id(static_cast<std::size_t>(kind) + 1);
  by_id.back() = &service;
  return by_id;
}

/// A replica whose workers each have a core.
struct MeasuredReplica {
  MeasuredReplica(ServiceKind kind, std::uint32_t workers, const std::string& mode)
      : service(make_measured_service(kind)),
        replica(only_service(kind, *service), workers, mode) {}

  const std::unique_ptr<statemachine::OwnedService> service;
  LoneReplica replica;
};

class Comparison {
 public:
  Comparison(const ExecutionOptions& options, const ExecutionWorkload& workload)
      : workload_(workload),
        bodies_(workload),
        commands_(commands_of_round(options)),
        batch_(OrderedBatches::commands_that_fit(options.batch, bodies_.form().body_bytes)),
        one_worker_(workload.service, 1, options.modes[0]),
        batches_(
            {.batches = static_cast<std::uint32_t>((commands_ + batch_ - 1) / batch_),
             .commands = batch_,
             .body_bytes_max = std::max(bodies_.store_form().body_bytes, bodies_.form().body_bytes),
             .sessions = one_worker_.replica.sessions(),
             .routing = OrderedBatches::builtin_routing()}),
        replicas_{&one_worker_.replica} {
    for (const std::string& mode : options.modes) {
      replicas_.push_back(&by_mode_.emplace_back(workload.service, options.workers, mode).replica);
    }
  }

  void fill_state() {
    std::uint64_t record = 0;
    execute_untimed(bodies_.store_form(), workload_.keys,
                    [&](std::span<std::byte> body) { bodies_.store(body, record++); });
  }
  /// Balances the owners, and then has the replies of full batches on real cores read.
  void warm_up() {
    OrderedBatches::Form form = bodies_.form();
    form.commands_of_batch = std::min(kCommandsOfBalancingBatch, batch_);
    static const statemachine::EngineOptions kDefaults;
    const std::uint64_t period = kDefaults.batches_per_balance;
    execute_untimed(form, kBalancingPeriods * period * form.commands_of_batch,
                    [&](std::span<std::byte> body) { bodies_.next(body); });
    for (std::uint32_t i = 0; i < kWarmupRounds; ++i) measure(next_round(), i);
  }
  ExecutionRounds run(std::uint32_t rounds) {
    for (LoneReplica* replica : replicas_) replica->set_reading_replies(false);
    ExecutionRounds all{batch_, {}};
    for (std::uint32_t i = 0; i < rounds; ++i) all.rounds.push_back(measure(next_round(), i));
    return all;
  }
  Status verify() {
    for (LoneReplica* replica : replicas_) {
      if (replica->agrees_with(one_worker_.replica)) continue;
      return Error{workload_.label +
                   ": a command failed, or several workers came to other replies or another state "
                   "than one; this is a bug"};
    }
    return {};
  }

 private:
  LoneReplica::Order next_round() {
    return batches_.next(bodies_.form(), commands_,
                         [&](std::span<std::byte> body) { bodies_.next(body); });
  }
  /// Each round starts with another replica, because the first finds the batches in the cache.
  ExecutionRound measure(LoneReplica::Order order, std::uint32_t round) {
    std::vector<double> nanos(1 + by_mode_.size());
    for (std::size_t i = 0; i < nanos.size(); ++i) {
      const std::size_t at = (round + i) % nanos.size();
      nanos[at] = replicas_[at]->execute_on_cores(order) / static_cast<double>(commands_);
    }
    return {nanos[0], {nanos.begin() + 1, nanos.end()}};
  }
  void execute_untimed(const OrderedBatches::Form& form, std::uint64_t commands,
                       const OrderedBatches::Write& write) {
    for (std::uint64_t left = commands; left > 0;) {
      const std::uint64_t count = std::min(left, batches_.commands_max(form));
      const auto order = batches_.next(form, count, write);
      for (LoneReplica* replica : replicas_) replica->execute_in_turn(order);
      left -= count;
    }
  }
  std::uint64_t commands_of_round(const ExecutionOptions& options) const {
    const std::uint64_t most =
        options.commands / (workload_.range_entries == 0 ? 1 : kCommandsOfRange);
    const std::uint64_t bytes = statemachine::command_bytes(bodies_.form().body_bytes);
    return std::clamp<std::uint64_t>(most, 1, kRoundBytes / bytes);
  }

  const ExecutionWorkload& workload_;
  Bodies bodies_;
  const std::uint64_t commands_;  // of a round
  const std::uint32_t batch_;
  MeasuredReplica one_worker_;
  OrderedBatches batches_;
  std::deque<MeasuredReplica> by_mode_;
  std::vector<LoneReplica*> replicas_;  // all of the above, in that order
};

}  // namespace

annulus::Result<ExecutionRounds> run_execution(const ExecutionOptions& options,
                                               const ExecutionWorkload& workload) {
  Comparison comparison(options, workload);
  comparison.fill_state();
  comparison.warm_up();
  ExecutionRounds all = comparison.run(options.rounds);
  if (Status verified = comparison.verify(); !verified) return verified.error();
  return all;
}

}  // namespace annulus::bench
