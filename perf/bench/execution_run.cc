#include "perf/bench/execution_run.h"

#include <algorithm>
#include <cstring>

#include "perf/bench/lone_replica.h"
#include "perf/bench/ordered_batches.h"
#include "statemachine/btree/btree_codec.h"
#include "statemachine/kv/kv_codec.h"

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
/// Until the workers have shared out the keys by what is asked for.
constexpr std::uint64_t kWarmupCommands = 100'000;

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

class Comparison {
 public:
  Comparison(const ExecutionOptions& options, const ExecutionWorkload& workload)
      : workload_(workload),
        bodies_(workload),
        commands_(commands_of_round(options)),
        one_(1, options.execution),
        several_(options.workers, options.execution),
        batches_(static_cast<std::uint32_t>((commands_ + options.batch - 1) / options.batch),
                 options.batch,
                 std::max(bodies_.store_form().body_bytes, bodies_.form().body_bytes),
                 one_.sessions()) {}

  void load() {
    for (std::uint64_t record = 0; record < workload_.keys;) {
      const auto order = batches_.next(
          bodies_.store_form(), std::min(workload_.keys - record, batches_.commands_max()),
          [&](std::span<std::byte> body) { bodies_.store(body, record++); });
      (void)one_.execute(order);
      (void)several_.execute(order);
    }
  }
  void warm_up() {
    const std::uint64_t rounds = std::clamp<std::uint64_t>(kWarmupCommands / commands_, 2, 10);
    for (std::uint32_t i = 0; i < rounds; ++i) (void)run_round(i);
  }
  ExecutionRound run_round(std::uint32_t number) {
    const auto order = batches_.next(bodies_.form(), commands_,
                                     [&](std::span<std::byte> body) { bodies_.next(body); });
    LoneReplica::Pass one;
    if (number % 2 == 0) one = one_.execute(order);
    const LoneReplica::Pass several = several_.execute(order);
    if (number % 2 != 0) one = one_.execute(order);
    const auto commands = static_cast<double>(commands_);
    return {.one = one.nanos / commands,
            .several = several.nanos / commands,
            .service = several.service_nanos / commands,
            .rest = several.first_nanos / commands};
  }
  /// Whether both came to the same.
  bool equal() {
    const statemachine::StateHashes a = one_.hashes();
    const statemachine::StateHashes b = several_.hashes();
    return a.executed == b.executed && a.kept == a.recomputed && b.kept == b.recomputed &&
           a.kept == b.kept && one_.commands_executed() == several_.commands_executed() &&
           one_.reply_bytes() == several_.reply_bytes();
  }

 private:
  std::uint64_t commands_of_round(const ExecutionOptions& options) const {
    const std::uint64_t most =
        options.commands / (workload_.range_entries == 0 ? 1 : kCommandsOfRange);
    const std::uint64_t bytes = statemachine::command_bytes(bodies_.form().body_bytes);
    return std::clamp<std::uint64_t>(most, 1, kRoundBytes / bytes);
  }

  const ExecutionWorkload& workload_;
  Bodies bodies_;
  const std::uint64_t commands_;  // of a round
  LoneReplica one_;
  LoneReplica several_;
  OrderedBatches batches_;
};

}  // namespace

double ExecutionRound::modelled(std::uint32_t workers, bool one_owner) const {
  return std::max(one_owner ? service : (service + rest) / workers, rest);
}

annulus::Result<std::vector<ExecutionRound>> run_execution(const ExecutionOptions& options,
                                                           const ExecutionWorkload& workload) {
  Comparison comparison(options, workload);
  comparison.load();
  comparison.warm_up();
  std::vector<ExecutionRound> rounds;
  for (std::uint32_t i = 0; i < options.rounds; ++i) rounds.push_back(comparison.run_round(i));
  if (!comparison.equal()) {
    return Error{workload.label + ": " + std::to_string(options.workers) +
                 " workers came to another state, or gave other answers, than one: this is a bug"};
  }
  return rounds;
}

}  // namespace annulus::bench
