#include "tests/sim/cluster/node_options.h"

#include <string>

#include "node/assembly/role_options.h"

namespace annulus::sim {

using consensus::PartitionMask;

namespace {

constexpr std::uint64_t kFingerprint = 0xf1;
/// The log holds few values, so that a replica that fetches its state slows the others or restarts.
constexpr std::uint64_t kValueLogBytes = 256 * 1'024;

/// The failure of the running cluster. It is global because the store reports to a plain function.
Failure* store_failure = nullptr;

/// A crash may tear the head of a checkpoint. Any other report of a store or a loader is a failure,
/// above all a key class whose hash differs from that in its checkpoint.
void judge_store_report(const std::string& text) {
  for (const char* harmless : {"the head of a checkpoint is torn", "holds no intact checkpoint"}) {
    if (text.find(harmless) != std::string::npos) return;
  }
  store_failure->set("store: " + text);
}

void judge_report_of_faulty_disk(const std::string& text) {
  for (const char* expected : {"is damaged (", "no checkpoint can be written"}) {
    if (text.find(expected) != std::string::npos) return;
  }
  judge_store_report(text);
}

RedisWorkloadOptions redis_options(const ClusterPlan& plan) {
  return {.body_bytes_max = plan.value_bytes_max * 5 / 8,
          .has_one_clock = !plan.partitioned(),
          .may_store_scripts = plan.moves_at == 0 && plan.merges_at == 0,
          .has_one_script_store = !plan.partitioned() && !plan.divided(),
          .has_long_list = plan.has_long_replies && !plan.has_everything,
          .is_unjudged = plan.redis_fills_store(),
          .has_events = plan.has_events()};
}

/// No simulated fault forks the order or changes a state, so every such report is a failure.
consensus::ReportError false_alarm(const std::string& node, Failure& failure) {
  return [&failure, node](const std::string& text) { failure.set("alarm: " + node + ": " + text); };
}

void set_workload(const ClusterPlan& plan, SimClientOptions& options) {
  options.workload.value_bytes_max = plan.value_bytes_max * 5 / 8;
  options.workload.long_ppm = plan.long_ppm;
  options.workload.long_bytes = plan.value_bytes_max * 9 / 4;
  options.workload.whole = !plan.partitioned();
  if (plan.divided()) options.workload.items_ppm = 400'000;
  if (plan.crowded) {
    options.session_commands_max = 40;
    options.workload.crowded = true;
    options.workload.kv_keys = 40;
    options.workload.btree_keys = 300;
  }
  if (plan.has_redis) options.redis = redis_options(plan);
  if (plan.has_everything) options.evicting_limit_bytes = plan.limits.kv;
}

/// Most calls of a service seem to be cheap, some costly, and a few slow enough to be a backlog.
class RandomStopwatch final : public dataplane::Clock {
 public:
  explicit RandomStopwatch(std::uint64_t seed) : rng_(seed) {}
  Nanos now() override {
    if (rng_.chance(900'000)) return now_ += 100;
    return now_ +=
           rng_.chance(950'000) ? rng_.between(20, 3'000) * kMicrosecond : 50 * kMillisecond;
  }

 private:
  Rng rng_;
  Nanos now_ = 0;
};

/// The part of a plan that a configuration can express. Production derives the options from it.
tools::ClusterConfig config_of(const ClusterPlan& plan) {
  return {
      .id = kCluster,
      .durability = plan.durable ? tools::Durability::kDisk : tools::Durability::kMemory,
      .limits = {.window = plan.window, .retain = plan.retain, .value_bytes = plan.value_bytes_max},
      .partitions = plan.has_slices ? 1 : plan.partitions(),
      .hash_tags = plan.has_slices};
}

}  // namespace

consensus::AcceptorNodeOptions acceptor_options(const ClusterPlan& plan, std::uint32_t acceptor,
                                                Failure& failure) {
  auto options =
      tools::acceptor_options(config_of(plan), {.id = acceptor_id(acceptor)}, plan.frame_bytes_max);
  options.identity.epoch = 1;
  options.acceptor.retain_bytes = plan.retain_bytes;
  options.acceptor.fingerprint = options.coordinator.fingerprint = {kFingerprint, ~kFingerprint};
  options.coordinator.learner_window = plan.learner_window;
  options.coordinator.submit = {32, 32};
  options.coordinator.replica_gone = 4 * kMillisecond;  // runs are short
  options.coordinate = acceptor == 0;
  options.acceptor.races = plan.races(acceptor);
  options.report = false_alarm("acceptor " + std::to_string(acceptor), failure);
  return options;
}

consensus::LearnerNodeOptions learner_options(const ClusterPlan& plan, std::uint32_t learner,
                                              std::uint64_t epoch, Failure& failure) {
  auto options = tools::learner_options(
      config_of(plan), {.id = learner_id(learner), .partitions = plan.learners[learner]});
  options.identity.epoch = epoch;
  options.learner.window = plan.learner_window;
  options.races = plan.races(learner);
  options.report = false_alarm("replica " + std::to_string(learner), failure);
  return options;
}

recovery::RecoveryOptions recovery_options(const ClusterPlan& plan, std::uint32_t learner,
                                           std::uint64_t epoch, Failure& failure) {
  store_failure = &failure;
  const EnginePlan& engine = plan.engines[learner];
  auto options = tools::recovery_options(config_of(plan), {});
  options.mode = engine.recovery;
  options.store.cut_bytes_least = engine.cut_bytes;
  options.store.replay_bytes = engine.replay_cuts * engine.cut_bytes;
  options.store.cut_phase_percent = 33 * (learner % 3);
  options.store.image_bytes_per_cut = engine.cut_bytes / 16;
  options.store.pack_bytes = 64U << 10U;
  options.store.paced_bytes_per_ms_least = learner % 2 == 0 ? 0 : 64'000;
  options.store.retry_after = 5 * kMillisecond;
  options.store.scrub_every = 200 * kMillisecond;
  options.store.partitions = plan.partitions();
  options.store.tell = plan.faulty_checkpoints ? judge_report_of_faulty_disk : judge_store_report;
  options.transfer.chunk_bytes = consensus::fragment_bytes(plan.frame_bytes_max);
  options.transfer.epoch = epoch;
  options.transfer.probe_after = kMillisecond;
  options.transfer.log_bytes = kValueLogBytes;
  // With so little room, a load needs cuts.
  if (epoch % 2 == 0) options.transfer.waiting_bytes = 8U << 10U;
  options.transfer.far_behind_bytes = 4 * engine.cut_bytes;
  return options;
}

statemachine::EngineOptions engine_options(const ClusterPlan& plan, std::uint32_t learner,
                                           std::uint64_t epoch) {
  const EnginePlan& engine = plan.engines[learner];
  auto options =
      tools::engine_options(config_of(plan), {.id = learner_id(learner)}, engine.workers);
  options.epoch = epoch;
  options.split_delay = 0;
  if (plan.has_costs) options.stopwatch = std::make_shared<RandomStopwatch>(epoch + learner);
  options.starts = plan.starts;
  options.sessions = plan.sessions;
  options.sessions.partial = options.partitions > 1;
  options.reply_bytes_max = plan.reply_bytes_max;
  options.long_reply_bytes_max = plan.longest_reply_bytes();
  options.replies.replica = static_cast<std::uint16_t>(learner);
  options.replies.frame_bytes_max = plan.frame_bytes_max;
  if (plan.crowded) {
    options.replies.block_bytes = consensus::kReplyStreamBytesMax;
    options.replies.blocks = 3;
  }
  options.recent_values = 256;  // few, so that some queries are for forgotten values
  options.session_idle = plan.session_idle + learner * kMillisecond;
  options.state_bytes_per_turn = 1;  // a segment a turn
  options.execution = engine.execution;
  options.speculate = engine.speculate;
  options.batches_in_flight = engine.batches_in_flight;
  options.cut_allowance_bytes = engine.cut_allowance_bytes;
  options.install_bytes_per_turn = engine.install_bytes_per_turn;
  options.batches_per_balance = 8;
  options.audit_period = plan.audit_period;
  options.limits.logs = false;
  options.limits.reports = plan.limits_differ || plan.divided();  // Groups offer credit that way.
  if (!plan.limits_differ) return options;
  const std::uint64_t quarters = 3 + (learner + 5 * epoch) % 6;
  options.limits.configured_bytes = {0, plan.limits.kv * quarters / 4,
                                     plan.limits.btree * quarters / 4};
  return options;
}

SimClientOptions client_options(const ClusterPlan& plan, std::uint32_t index, const LoadPlan& load,
                                Rng& rng) {
  SimClientOptions options;
  options.index = index;
  options.kind = static_cast<ClientKind>(index % static_cast<std::uint32_t>(ClientKind::kCount));
  options.client.cluster = kCluster;
  options.client.epoch = rng.next() | 1;
  options.client.batch_commands = pick(rng, {1u, 4u, 12u, 50u});
  options.client.batches_in_flight = pick(rng, {4u, 16u, 64u});
  options.client.value_bytes_max = plan.value_bytes_max;
  options.client.batch_bytes = plan.value_bytes_max / 2;
  options.client.compress_from = plan.compress_from;
  options.client.reads = plan.reads;
  options.client.streams = 64;
  if (plan.has_ordered_streams) options.client.ordered_streams = options.client.streams;
  options.client.reorders_reads = plan.has_ordered_streams || !plan.has_default_clients;
  options.client.admits_by_cost = plan.has_costs;
  options.client.session_window_max = 32;
  options.client.buffer_bytes = 16u << 20;
  options.client.retransmit_after = pick(rng, {2, 20}) * kMillisecond;
  options.client.deadline = 60 * kSecond;
  options.commands = load.commands / load.clients;
  options.think_max = 2 * load.duration / options.commands;
  options.stale_ppm = plan.stale_ppm;
  options.client.map = plan.make_map();
  // The model takes the stamp of a watch from the class that its key has without rules.
  options.watches = !plan.changes_tag_rules;
  options.crosses_borders = plan.merges_at == 0;
  // One client in four leaves it to the replicas to find the key classes of its commands.
  if (options.client.epoch % 8 != 1) options.client.routing = plan.make_routing();
  // Proxies of earlier releases have a client for each partition.
  if ((plan.moves_at != 0 || plan.merges_at != 0) && index < 2 && !plan.has_slices) {
    options.client.partitions = PartitionMask{1U << (plan.partitions() - 2 + index)};
  }
  set_workload(plan, options);
  if (!plan.partitioned()) return options;
  // Commands of one partition, of the other, across both, and of neither.
  const std::uint32_t which = index % 4;
  options.client.partitions = PartitionMask{which < 2 ? which + 1 : 3};
  if (which < 2) options.space = kPartitionKeys[which];
  options.across = which == 2;
  return options;
}

}  // namespace annulus::sim
