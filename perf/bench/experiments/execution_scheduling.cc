// What the engine itself costs in each execution mode, from the sequencer to the replies. The
// service does nothing, and one core polls all workers in turn. It is a part of `annulus bench
// execution`.
#include <algorithm>
#include <cstring>
#include <memory>
#include <numeric>
#include <vector>

#include <array>
#include "perf/bench/experiments/execution_run.h"
#include "perf/bench/harness/lone_replica.h"
#include "perf/bench/harness/ordered_batches.h"
#include "perf/bench/load/key_chooser.h"
#include "perf/bench/plot.h"
#include "statemachine/client.h"

namespace annulus::bench {

using statemachine::Command;
using statemachine::ExecutionMode;
using statemachine::Replies;
using statemachine::Route;

namespace {

constexpr std::uint8_t kService = 1;
/// A round has so few batches that they stay in the cache, as if a learner had just received them.
/// The first ones are not timed, because the cache was another replica's before.
constexpr std::uint32_t kUntimedBatches = 4;
constexpr std::uint32_t kTimedBatches = 16;
/// How many of a hundred commands are for the same key.
constexpr std::array<std::uint32_t, 5> kConflictPercents = {0, 1, 5, 25, 100};
constexpr std::uint32_t kWorkers[] = {2, 4, 8, 16, 32, 64};

/// It has a key class for each key and no state, and answers every command with kOk.
class NullService final : public statemachine::OwnedService {
 public:
  static constexpr std::uint32_t kKeys = 1'024;

  const char* name() const override { return "null"; }
  void footprint(std::span<const std::byte> body,
                 statemachine::Footprint& footprint) const override {
    footprint.write(key_of(body));
  }
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    for (std::size_t i = 0; i < commands.size(); ++i) {
      const std::uint32_t key = key_of(commands[i].body);
      routes[i] = {key, key, 0};
    }
  }
  void execute(std::span<const Command> commands, Replies& replies) override {
    for (std::size_t i = 0; i < commands.size(); ++i) {
      replies.done(statemachine::CommandStatus::kOk);
    }
  }
  void execute_owned(std::uint32_t, std::span<const Command> commands, Replies& replies) override {
    execute(commands, replies);
  }
  void set_owners(std::uint32_t) override {}
  std::uint64_t room() const override { return ~std::uint64_t{0}; }
  statemachine::SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  std::uint32_t key_classes() const override { return kKeys; }
  void hashes(std::span<statemachine::ContentHash>) const override {}
  void recompute_hashes(std::span<statemachine::ContentHash>) const override {}

 private:
  static std::uint32_t key_of(std::span<const std::byte> body) {
    return *reinterpret_cast<const u32le*>(body.data());
  }

  statemachine::SegmentStore segments_{kService, 4'096, 1};
};

/// One execution mode with some number of workers, and the nanoseconds that a command took in it.
struct SchedulingVariant {
  using ByRound = std::vector<double>;

  SchedulingVariant(const ExecutionMode& its_mode, std::uint32_t its_workers)
      : mode(its_mode.name), workers(its_workers), replica({nullptr, &service}, workers, mode) {}

  const std::string mode;
  const std::uint32_t workers;
  NullService service;
  LoneReplica replica;
  std::array<ByRound, kConflictPercents.size()> all_workers;
  ByRound busiest_worker;  // without conflicts
};
using SchedulingVariants = std::vector<std::unique_ptr<SchedulingVariant>>;

SchedulingVariants make_variants() {
  SchedulingVariants variants;
  for (const ExecutionMode& mode : statemachine::execution_modes()) {
    if (!mode.uses_several_workers) {
      variants.push_back(std::make_unique<SchedulingVariant>(mode, 1));
      continue;
    }
    for (const std::uint32_t workers : kWorkers) {
      variants.push_back(std::make_unique<SchedulingVariant>(mode, workers));
    }
  }
  return variants;
}

/// The first round of each share of conflicts is not timed, and its replies are read.
void measure_variants(std::uint32_t rounds, SchedulingVariants& variants) {
  const std::uint32_t batch = statemachine::ClientOptions{}.batch_commands;
  const auto routing = std::make_shared<statemachine::RoutingServices>();
  routing->by_id.resize(kService);
  routing->by_id.push_back(std::make_unique<NullService>());
  OrderedBatches batches({.batches = kUntimedBatches + kTimedBatches,
                          .commands = batch,
                          .body_bytes_max = sizeof(u32le),
                          .sessions = variants.front()->replica.sessions(),
                          .routing = routing});
  const OrderedBatches::Form form{.service = kService, .body_bytes = sizeof(u32le)};
  const double commands = kTimedBatches * batch;
  Random random(1);
  std::uint32_t number = 0;
  for (std::size_t at = 0; at < kConflictPercents.size(); ++at) {
    const auto write_key = [&](std::span<std::byte> body) {
      constexpr std::uint32_t kOddStep = 635;  // It visits every key before any comes again.
      const bool conflicts = random.below(100) < kConflictPercents[at];
      const u32le key = conflicts ? 0 : ++number * kOddStep % NullService::kKeys;
      std::memcpy(body.data(), &key, sizeof key);
    };
    for (std::uint32_t round = 0; round <= rounds; ++round) {
      const auto order = batches.next(form, batches.commands_max(form), write_key);
      for (const auto& variant : variants) {
        variant->replica.set_reading_replies(round == 0);
        variant->replica.execute_in_turn(order.first(kUntimedBatches));
        const std::vector<double> nanos =
            variant->replica.execute_in_turn(order.last(kTimedBatches));
        if (round == 0) continue;
        variant->all_workers[at].push_back(std::reduce(nanos.begin(), nanos.end()) / commands);
        if (at == 0) variant->busiest_worker.push_back(*std::ranges::max_element(nanos) / commands);
      }
    }
  }
}

/// `base` is the default mode with as many workers, or the variant itself.
Result scheduling_result(const SchedulingVariant& variant, const SchedulingVariant& base) {
  Result result;
  result.experiment = "scheduling";
  result.label = variant.mode + ", " + std::to_string(variant.workers) + " polled";
  result.has_latency = false;
  result.config = {
      {"execution", variant.mode}, {"workers", std::to_string(variant.workers)}, {"cores", "1"}};
  for (std::size_t at = 0; at < kConflictPercents.size(); ++at) {
    const std::string name = "ns_at_" + std::to_string(kConflictPercents[at]) + "_percent";
    result.extra[name] = spread_of(variant.all_workers[at]).median;
  }
  const double nanos = spread_of(variant.all_workers[0]).median;
  result.per_second = 1e9 / nanos;
  result.extra["cycles"] = nanos * dataplane::TscClock::cycles_per_nano();
  result.extra["busiest_worker_ns"] = spread_of(variant.busiest_worker).median;
  if (&base == &variant) return result;
  note(result, "ratio_to_ranges", spread_of_ratios(variant.all_workers[0], base.all_workers[0]));
  result.targets.push_back(
      {"the busiest worker of ranges has less to do than that of this mode",
       "ranges has no serial work for each command",
       spread_of_ratios(variant.busiest_worker, base.busiest_worker).median > 1});
  return result;
}

}  // namespace

Status run_scheduling(std::uint32_t rounds, const std::string& plot_path, Report& report) {
  SchedulingVariants variants = make_variants();
  measure_variants(rounds, variants);
  for (const auto& variant : variants) {
    if (variant->replica.agrees_with(variants.front()->replica)) continue;
    return Error{"a command failed, or " + std::to_string(variant->workers) +
                 " workers in the mode " + variant->mode + " gave other replies; this is a bug"};
  }
  std::vector<Panel> panels;
  for (const auto& variant : variants) {
    // The default mode comes first.
    const auto base = std::ranges::find_if(
        variants, [&](const auto& other) { return other->workers == variant->workers; });
    const Result result = scheduling_result(*variant, **base);
    if (Status added = report.add(result); !added) return added;
    for (const auto& [title, figure] :
         {std::pair{"all workers, no conflicts", "ns_at_0_percent"},
          {"all workers, 5 % conflicts", "ns_at_5_percent"},
          {"the busiest worker, no conflicts", "busiest_worker_ns"}}) {
      add_point(panels, {title, "workers, polled by one core", "ns per command", {}}, variant->mode,
                variant->workers, result.extra.at(figure));
    }
  }
  return plot(plot_path, panels);
}

}  // namespace annulus::bench
