// What a seed decides about its cluster. Whatever is added draws from a copy of the generator, so
// that nothing else shifts.
#include "tests/sim/cluster/cluster_plan.h"

#include <algorithm>

#include "consensus/membership/partitions.h"
#include "recovery/loader/loader.h"
#include "services/btree/btree.h"
#include "services/btree/btree_classes.h"
#include "services/kv_service/kv_service.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {

using consensus::PartitionMask;

std::string EnginePlan::describe() const {
  static constexpr const char* kSpeculates[] = {"", " speculating reads", " speculating"};
  return std::to_string(workers) + " " + execution + "/" + std::to_string(batches_in_flight) +
         kSpeculates[static_cast<std::size_t>(speculate)] + ", " + recovery + " with cuts of " +
         std::to_string(cut_bytes >> 10U) + " to " +
         std::to_string(replay_cuts * cut_bytes >> 10U) + " KiB";
}

PartitionMask ClusterPlan::first_held(std::size_t learner) const {
  if (has_slices) return consensus::kAllPartitions;
  if (moves_at == 0 || learner + 4 < learners.size()) return learners[learner];
  return PartitionMask{raw(learners.back()) | raw(learners.back()) >> 1U};
}

consensus::GroupMerge ClusterPlan::merge() const {
  const PartitionMask upper = learners.back();
  const PartitionMask lower = learners[learners.size() - 3];
  return {1, merges_upwards ? lower : upper, merges_upwards ? upper : lower};
}

std::string ClusterPlan::describe_network() const {
  if (links == Links::kNone) return "no links";
  return std::string(links == Links::kLeaky ? "leaky links" : "links") +
         (secret ? " with a secret" : "") + (encrypt ? " and encryption" : "") + " at " +
         std::to_string(host.megabits_per_second) + " Mbit/s, packets " +
         std::to_string(packet_bytes_max) + " B, queues " + std::to_string(host.transmit_frames) +
         "/" + std::to_string(host.switch_frames) + "/" + std::to_string(host.receive_frames);
}

std::string ClusterPlan::describe() const {
  static constexpr const char* kDissemination[] = {"multicast", "fanout", "ring"};
  std::string text = std::to_string(acceptors) + " acceptors, learners";
  for (const PartitionMask mask : learners) {
    text += " " + (mask == consensus::kAllPartitions ? "all" : std::to_string(raw(mask)));
  }
  text += ", workers";
  for (std::size_t i = 0; i < learners.size(); ++i) text += " (" + engines[i].describe() + ")";
  return text + ", " + kDissemination[static_cast<std::size_t>(dissemination)] + ", " +
         describe_network() + ", frames " + std::to_string(frame_bytes_max) + " B, values " +
         std::to_string(value_bytes_max) + " B, window " + std::to_string(window) + "/" +
         std::to_string(learner_window) + ", background loss " + std::to_string(base.loss_ppm) +
         " ppm" + (has_servers ? ", servers" : "") + (has_leases ? " with leases" : "") +
         (racers == 0            ? ""
          : racers == UINT32_MAX ? ", all race"
                                 : ", some race") +
         (crowded ? ", a crowded state" : "") +
         (limits_differ ? ", local limits that differ" : "") + (divided() ? ", divided" : "") +
         (moves_at != 0 ? " by a move" : "") + (merges_at != 0 ? ", then merged" : "") +
         (is_founded_upgraded ? "" : ", founded at level " + std::to_string(founding_level)) +
         (is_founded_upgraded  ? ", founded at the test level"
          : has_next_release() ? ", two releases"
                               : "") +
         (has_gateways ? ", gateways" : "") + (has_redis ? ", Redis commands" : "") +
         (has_long_replies ? " with long replies" : "") +
         (redis_fills_store() ? " in a full store" : "") + (has_events() ? " with events" : "") +
         (has_everything ? ", eviction at " + std::to_string(limits.kv >> 10U) + " KiB" : "") +
         (has_ordered_streams   ? ", ordered streams"
          : has_default_clients ? ", default clients"
                                : "") +
         (compress_from != 0 ? ", compressed batches" : "") +
         (reads == statemachine::Reads::kIndex ? ", reads by index" : "") +
         (stale_ppm != 0 ? ", stale reads" : "") + (audit_period != 0 ? ", audits" : "") +
         (strands_replicas ? ", stranded replicas" : "") +
         (faulty_checkpoints ? ", faulty disks of replicas" : "") +
         (durable ? ", disks of " + std::to_string(disk.latency_min / kMicrosecond) + " to " +
                        std::to_string(disk.latency_max / kMicrosecond) + " us"
                  : "");
}

namespace {

/// By id. They are only asked about commands.
std::vector<std::unique_ptr<statemachine::Service>> make_services(const Limits& limits,
                                                                  bool has_orders) {
  std::vector<std::unique_ptr<statemachine::Service>> services(kBtreeService + 1);
  services[kKvService] = std::make_unique<statemachine::kv::KvService>(
      statemachine::kv::KvOptions{kKvService, limits.kv});
  services[kBtreeService] = std::make_unique<statemachine::btree::BtreeService>(
      statemachine::btree::BtreeOptions{kBtreeService, limits.btree});
  if (has_orders) services.push_back(make_order_service(limits.kv));
  return services;
}

constexpr Limits kLimitsOfRouting{1U << 20U, 1U << 20U};

}  // namespace

std::shared_ptr<statemachine::PartitionMap> ClusterPlan::make_map() const {
  if (!divided()) return nullptr;
  return std::make_shared<statemachine::PartitionMap>(
      partitions(), make_services(kLimitsOfRouting, has_gateways), starts, has_slices);
}

std::shared_ptr<const statemachine::RoutingServices> ClusterPlan::make_routing() const {
  auto routing = std::make_shared<statemachine::RoutingServices>();
  routing->by_id = make_services(kLimitsOfRouting, has_gateways);
  routing->hash_tags = has_slices;
  for (const auto& service : routing->by_id) {
    if (service != nullptr && divided()) service->owned()->hold({0, service->key_classes() - 1});
  }
  return routing;
}

namespace {

/// Most replicas have a few workers, in the default mode. In one seed in ten, one has up to 32.
void draw_engines(Rng rng, ClusterPlan& plan) {
  using statemachine::Speculate;
  const auto modes = statemachine::execution_modes();
  const bool has_several = rng.chance(700'000);
  const bool speculates = rng.chance(700'000);
  for (EnginePlan& engine : plan.engines) {
    if (has_several) engine.workers = pick(rng, {1U, 2U, 3U, 4U});
    if (rng.coin()) engine.execution = modes[rng.below(modes.size())].name;
    if (speculates) {
      engine.speculate = pick(rng, {Speculate::kNothing, Speculate::kReads, Speculate::kEverything,
                                    Speculate::kEverything});
    }
    engine.batches_in_flight = pick(rng, {2U, 4U, 8U, 16U});
  }
  if (!rng.chance(100'000)) return;
  plan.engines[rng.below(plan.learners.size())].workers = pick(rng, {7U, 16U, 32U, 32U});
}

/// Half of the replicas recover in the default mode.
void draw_recovery(Rng rng, ClusterPlan& plan) {
  for (EnginePlan& engine : plan.engines) {
    const auto& modes = recovery::kRecoveryModes;
    if (rng.coin()) engine.recovery = modes[1 + rng.below(std::size(modes) - 1)].name;
    engine.cut_bytes = pick(rng, {2U, 8U, 32U, 64U}) << 10U;
    engine.install_bytes_per_turn = pick(rng, {1U, 4'096U, 65'536U});
  }
  for (EnginePlan& engine : plan.engines) {
    if (rng.chance(250'000)) engine.cut_allowance_bytes = pick(rng, {0U, 256U});
  }
  for (EnginePlan& engine : plan.engines) engine.replay_cuts = pick(rng, {1U, 1U, 4U, 16U});
}

/// One seed in three has disks, and two in three of those with Redis commands.
void draw_disks(Rng rng, ClusterPlan& plan) {
  plan.durable = rng.chance(plan.has_redis ? 666'666 : 333'333);
  plan.disk.latency_min = rng.between(5, 50) * kMicrosecond;
  plan.disk.latency_max = plan.disk.latency_min + rng.between(1, 300) * kMicrosecond;
  if (rng.coin()) plan.disk.slow_ppm = static_cast<std::uint32_t>(rng.below(20'000));
  plan.disk_depth = pick(rng, {1u, 2u, 4u, 4u});
  plan.damaged = static_cast<std::uint32_t>(rng.below(plan.acceptors));
  if (!rng.chance(200'000)) return;
  plan.small = static_cast<std::uint32_t>(rng.below(plan.acceptors));
  // Of three only one may have lost something, or be unable to take it.
  if (plan.acceptors == 3) plan.small = plan.damaged;
  plan.small_blocks = static_cast<std::uint32_t>(rng.between(64, 1'024));
}

/// In two of three clusters with disks the replicas have some, too, and the logs go round.
void draw_checkpoints(Rng rng, ClusterPlan& plan) {
  if (!plan.durable || rng.chance(333'333)) return;
  plan.checkpoints = true;
  // What is undecided may have to be written again under several ballots before any is given up.
  // And a full log takes no change of members, such as one that takes out the replica it is kept
  // for.
  const std::uint32_t undecided = plan.window * (plan.value_bytes_max / recovery::kBlockBytes + 1);
  plan.log_blocks = static_cast<std::uint32_t>(rng.between(3, 8) * undecided + rng.below(300));
  if (plan.changes) plan.log_blocks = std::max(plan.log_blocks, 4'000u);
  plan.faulty_checkpoints = rng.coin();
}

/// Half of the seeds have a crowded state.
void draw_state(Rng rng, ClusterPlan& plan) {
  plan.crowded = rng.coin();
  // Replicas of different partitions hold different entries, and refuse different commands. Only
  // whole ones tell when a session is idle, and free its place.
  if (!plan.crowded || plan.partitioned()) return;
  plan.limits.kv = static_cast<std::uint64_t>(rng.between(300'000, 1'200'000));
  plan.limits.btree = static_cast<std::uint64_t>(rng.between(60'000, 250'000));
  plan.session_idle = rng.between(20, 60) * kMillisecond;
  plan.sessions = {pick(rng, {8u, 12u}), 128u << 10, 64};
  // So little that long answers may find no room. The pieces of long commands would not either.
  if (plan.long_ppm == 0 && rng.coin())
    plan.sessions = {plan.sessions.sessions_max, 64U << 10U, 52};
}

/// One seed in seven has two to four partitions, each of them held by two replicas. With Redis
/// commands, twice as many have.
void draw_division(Rng rng, ClusterPlan& plan) {
  if (!rng.chance(plan.has_redis ? 300'000 : 150'000)) return;
  const std::uint32_t partitions = Rng(Rng(rng).next() ^ 0x9a47).chance(400'000)
                                       ? 2
                                       : 3 + static_cast<std::uint32_t>(Rng(rng).next() % 2);
  plan.learners.clear();
  for (std::uint32_t i = 0; i < 2 * partitions; ++i)
    plan.learners.emplace_back(PartitionMask{1U << i / 2});
  plan.starts.resize(3);
  plan.starts[kKvService] =
      statemachine::equal_partitions(statemachine::kv::kKeyClasses, partitions);
  // The B-tree's keys that are drawn lie on both sides of the last border. Where the classes are
  // small, they lie in every partition.
  const std::uint32_t last = statemachine::btree::class_of(plan.crowded ? 1U << 20U : 64) + 1;
  plan.starts[kBtreeService] = {0};
  for (std::uint32_t i = 1; i < partitions; ++i) {
    plan.starts[kBtreeService].push_back(last - (partitions - 1 - i));
  }
  // Each partition has room of its own, and refuses other commands than one that holds all.
  plan.limits = ClusterPlan{}.limits;
  // What several answer is as long as clients allow, who put it together.
  plan.reply_bytes_max = statemachine::kReplyBytesMax;
  if (rng.chance(600'000)) plan.session_idle = rng.between(20, 60) * kMillisecond;
  if ((!plan.durable || plan.checkpoints) && rng.chance(400'000)) {
    plan.retain = consensus::kUndecidedMax;  // a replica that returns finds the log gone
  }
  if ((!plan.durable || plan.checkpoints) && rng.chance(700'000)) {
    plan.moves_at = rng.between(1, 100) * kMillisecond;
  }
  if ((!plan.durable || plan.checkpoints) && rng.coin()) {
    plan.merges_at = rng.between(1, 150) * kMillisecond;
    plan.merges_upwards = rng.coin();
  }
}

/// Half of the clusters that move a partition have slices instead.
void draw_slices(Rng rng, ClusterPlan& plan) {
  if (plan.moves_at == 0 || plan.has_next_release() || rng.coin()) return;
  plan.has_slices = true;
  const auto slices_below = [groups = plan.partitions()](std::uint32_t group) {
    return raw(consensus::first_partitions(group * consensus::kSlices / groups));
  };
  for (std::uint32_t i = 0; i < plan.learners.size(); ++i) {
    plan.learners[i] = PartitionMask{slices_below(i / 2 + 1) - slices_below(i / 2)};
  }
  plan.starts[kKvService] =
      statemachine::equal_partitions(statemachine::kv::kKeyClasses, consensus::kSlices);
  plan.starts[kBtreeService].clear();
}

/// Three seeds in five have links, over a network with bandwidth and queues. The others have
/// neither, like the `local` transport, and there every fault reaches the roles.
void draw_network(Rng rng, ClusterPlan& plan) {
  plan.packet_bytes_max = plan.frame_bytes_max;
  plan.links =
      pick(rng, {Links::kNone, Links::kNone, Links::kReliable, Links::kLeaky, Links::kLeaky});
  if (plan.links == Links::kNone) return;
  plan.packet_bytes_max =
      pick(rng, {1'280u, 1'500u, 1'500u, 9'000u}) - dataplane::kIpUdpHeaderBytes;
  // Production has the longest frames. With shorter ones the roles cut values into fragments.
  if (rng.coin()) plan.frame_bytes_max = dataplane::kLinkFrameBytesMax;
  // The load has to fit well into the time that a run may take. With fan-out the coordinator sends
  // up to nine copies of it.
  const std::uint32_t slowest = plan.dissemination == consensus::Dissemination::kFanout ? 500 : 100;
  const std::uint32_t megabits =
      pick(rng, {slowest, 1'000u, 1'000u, 10'000u, 10'000u, 10'000u, 25'000u, 100'000u});
  plan.host.megabits_per_second = megabits;
  plan.slow_megabits_per_second = std::max(megabits / 10, slowest);
  plan.host.transmit_frames = pick(rng, {8u, 128u, 1'024u});
  plan.host.switch_frames = pick(rng, {16u, 128u, 1'024u});
  plan.host.receive_frames = pick(rng, {32u, 128u, 1'024u});
  plan.secret = rng.chance(350'000);
  plan.encrypt = plan.secret && rng.coin();
}

/// One seed in eight begins at an old level, and one in five has the next release.
void draw_releases(Rng rng, ClusterPlan& plan) {
  Rng levels(Rng(rng).next() ^ 0x1e7e1U);
  plan.founding_level = static_cast<std::uint16_t>(
      levels.chance(125'000)
          ? levels.between(consensus::kOldestLevel, consensus::kOldestServedLevel - 1)
          : levels.between(consensus::kOldestServedLevel, consensus::kNewestLevel));
  if (!rng.chance(200'000)) return;
  plan.upgrades_at = rng.between(1, 120) * kMillisecond;
  plan.is_founded_upgraded = rng.chance(200'000);
}

/// A good quarter of the seeds has Redis commands. The constant is chosen so that the seeds which
/// planted.cc and tests/meson.build record for other purposes have none.
bool draw_has_redis(Rng rng) { return Rng(rng.next() ^ 0x7d64cc5U).chance(270'000); }

/// A quarter of the seeds has servers. No recorded seed is among them, thanks to the constant.
bool draw_has_servers(Rng rng) { return Rng(rng.next() ^ 0xa829f2U).chance(250'000); }

/// The constant keeps out the seeds that are recorded for other purposes.
bool draw_strands_replicas(Rng rng) { return Rng(rng.next() ^ 0xd9bU).chance(100'000); }

/// Half of the small stores stay small. Long replies need the feature level from the start, a
/// script to make a long list, and a network that carries them in the time that a run may take.
void draw_redis_sizes(Rng rng, ClusterPlan& plan) {
  if (!plan.has_redis) return;
  if (rng.coin()) plan.limits.kv = ClusterPlan{}.limits.kv;
  plan.limits_differ &= plan.redis_fills_store();
  const bool is_slow = plan.links != Links::kNone && plan.host.megabits_per_second < 1'000;
  if (plan.crowded || plan.has_next_release() || plan.moves_at != 0 || plan.merges_at != 0) return;
  plan.has_long_replies = !is_slow;
}

std::uint32_t draw_racers(Rng rng) {
  if (rng.coin()) return 0;
  return rng.coin() ? UINT32_MAX : static_cast<std::uint32_t>(rng.next());
}

void draw_clients(Rng streams, ClusterPlan& plan) {
  plan.has_ordered_streams = streams.chance(300'000);
  if (plan.has_ordered_streams && streams.chance(850'000)) plan.reads = statemachine::Reads::kIndex;
  plan.has_default_clients = streams.chance(400'000);
  plan.has_costs = streams.chance(400'000);
}

}  // namespace

ClusterPlan draw_plan(Rng& rng) {
  ClusterPlan plan;
  plan.has_servers = draw_has_servers(rng);
  plan.has_redis = draw_has_redis(rng);
  plan.strands_replicas = draw_strands_replicas(rng);
  plan.acceptors = rng.chance(700'000) ? 3 : 5;
  plan.learners = {consensus::kAllPartitions, consensus::kAllPartitions};
  if (rng.chance(plan.has_redis ? 200'000 : 600'000)) {
    plan.learners = {PartitionMask{1}, PartitionMask{2}, PartitionMask{3}, PartitionMask{3}};
  }
  plan.dissemination =
      pick(rng, {consensus::Dissemination::kMulticast, consensus::Dissemination::kMulticast,
                 consensus::Dissemination::kFanout, consensus::Dissemination::kRing});
  plan.frame_bytes_max = pick(rng, {1'252u, 1'252u, 1'472u, 8'972u});
  plan.window = pick(rng, {16u, 64u, 256u});
  plan.learner_window = std::max(64u, plan.window * pick(rng, {2u, 4u}));
  plan.ring_capacity = pick(rng, {2u, 8u, 64u});
  plan.split_payloads = rng.coin();
  // Replicas of different partitions see different activity: expiry is for whole ones.
  if (!plan.partitioned() && rng.coin()) plan.session_idle = rng.between(20, 60) * kMillisecond;
  plan.base.latency_min = rng.between(1, 5) * kMicrosecond;
  plan.base.latency_max = plan.base.latency_min + rng.between(1, 40) * kMicrosecond;
  if (rng.coin()) plan.base.loss_ppm = static_cast<std::uint32_t>(rng.below(20'000));
  if (rng.coin()) plan.base.multicast_loss_ppm = static_cast<std::uint32_t>(rng.below(20'000));
  if (rng.coin()) plan.base.duplicate_ppm = static_cast<std::uint32_t>(rng.below(20'000));
  if (rng.coin()) plan.base.reorder_ppm = static_cast<std::uint32_t>(rng.below(30'000));
  if (rng.coin()) plan.base.flip_ppm = static_cast<std::uint32_t>(rng.below(2'000));
  plan.retain = pick(rng, {consensus::kUndecidedMax, 4'096u});
  // From copies: nothing else that a seed decides shifts.
  // Little enough, in some, for what is decided to be too much long before the instances are.
  if (Rng(Rng(rng).next() ^ 0xb17e5).chance(250'000)) {
    plan.window = 16;
    plan.value_bytes_max = 8'192;
    plan.retain_bytes = 2 * std::uint64_t{plan.window} * plan.value_bytes_max;
  }
  draw_disks(Rng(Rng(rng).next() ^ 0xd15c), plan);
  Rng third(Rng(rng).next() ^ 0x57a7e);
  Rng bystanders(Rng(rng).next() ^ 0xb757a);
  plan.changes = bystanders.chance(300'000);
  plan.foreign = bystanders.chance(300'000);
  if (bystanders.chance(300'000)) plan.long_ppm = 15'000;
  draw_state(Rng(Rng(rng).next() ^ 0xc0d), plan);
  draw_checkpoints(Rng(Rng(rng).next() ^ 0xc4ec), plan);
  if (Rng(Rng(rng).next() ^ 0x9acc).chance(300'000)) plan.compress_from = 1;
  if (!plan.durable && Rng(Rng(rng).next() ^ 0x4ead).chance(400'000)) {
    plan.reads = statemachine::Reads::kIndex;
  }
  draw_clients(Rng(Rng(rng).next() ^ 0x57e4a), plan);
  if (Rng(Rng(rng).next() ^ 0x57c4a).chance(250'000)) plan.stale_ppm = 300'000;
  if (Rng(Rng(rng).next() ^ 0xa0d17).chance(333'333)) plan.audit_period = 2 * kMillisecond;
  const bool trimmed = !plan.durable || plan.checkpoints;
  if (!plan.partitioned() && trimmed && third.chance(850'000)) {
    plan.learners.push_back(consensus::kAllPartitions);
    plan.retain = consensus::kUndecidedMax;  // so that a replica that returns finds the log gone
  }
  draw_division(Rng(Rng(rng).next() ^ 0xd10f4), plan);
  draw_engines(Rng(Rng(rng).next() ^ 0x30de5), plan);
  draw_recovery(Rng(Rng(rng).next() ^ 0x4ec0), plan);
  draw_network(Rng(Rng(rng).next() ^ 0x11c5), plan);
  draw_releases(Rng(Rng(rng).next() ^ 0x4e1ea5e), plan);
  draw_slices(Rng(Rng(rng).next() ^ 0x511ceU), plan);
  const bool is_whole = !plan.partitioned() && !plan.divided();
  plan.limits_differ = plan.crowded && is_whole && Rng(Rng(rng).next() ^ 0x114fb).coin();
  draw_redis_sizes(Rng(Rng(rng).next() ^ 0x4ed15), plan);
  if (plan.strands_replicas) plan.reads = statemachine::Reads::kIndex;
  plan.has_leases = plan.has_servers && Rng(Rng(rng).next() ^ 0x1ea5e).chance(700'000);
  plan.racers = draw_racers(Rng(Rng(rng).next() ^ 0x4ace));
  return plan;
}

ClusterPlan draw_tags_plan(Rng& rng) {
  const bool has_disks = rng.chance(600'000);
  const bool has_redis = rng.coin();
  ClusterPlan plan = draw_plan(rng);
  while (!plan.has_slices || plan.durable != has_disks || plan.has_redis != has_redis) {
    plan = draw_plan(rng);
  }
  plan.changes_tag_rules = true;
  if (plan.merges_at != 0) plan.merges_at += 150 * kMillisecond;
  for (EnginePlan& engine : plan.engines) engine.workers = std::min(engine.workers, 4U);
  if (rng.coin()) {
    plan.has_ordered_streams = true;
    plan.reads = statemachine::Reads::kIndex;
  }
  return plan;
}

/// Most of these clusters are split while they run, and some of those change their tag rules.
ClusterPlan draw_gateways_plan(Rng& rng) {
  const bool splits = rng.chance(750'000);
  ClusterPlan plan = draw_plan(rng);
  while (plan.partitioned() || plan.crowded || plan.has_next_release() ||
         (splits && plan.moves_at == 0)) {
    plan = draw_plan(rng);
  }
  plan.has_gateways = true;
  // A few events that wait for their consumers then fill the service.
  if (!plan.divided()) plan.orders_limit = 14'000;
  plan.founding_level = consensus::kNewestLevel;
  plan.changes_tag_rules = plan.has_slices && rng.chance(300'000);
  if (plan.changes_tag_rules && plan.merges_at != 0) plan.merges_at += 150 * kMillisecond;
  if (plan.divided()) plan.starts.push_back(statemachine::PartitionStarts(plan.starts[kKvService]));
  for (EnginePlan& engine : plan.engines) engine.workers = std::min(engine.workers, 4U);
  return plan;
}

/// The network, the disks and the rest are those of an ordinary seed that can carry this load.
ClusterPlan draw_everything_plan(Rng& rng) {
  const bool has_disks = rng.chance(750'000);
  const auto is_suitable = [has_disks](const ClusterPlan& plan) {
    return !plan.partitioned() && !plan.divided() && !plan.crowded && !plan.has_next_release() &&
           (has_disks ? plan.checkpoints : !plan.durable) &&
           (plan.links == Links::kNone || plan.host.megabits_per_second >= 10'000);
  };
  ClusterPlan plan = draw_plan(rng);
  while (!is_suitable(plan)) plan = draw_plan(rng);
  plan.has_everything = plan.has_redis = plan.has_long_replies = plan.has_ordered_streams = true;
  plan.reads = statemachine::Reads::kIndex;
  plan.stale_ppm = 0;  // The check of stale reads knows no eviction.
  plan.limits.kv = static_cast<std::uint64_t>(rng.between(2'500'000, 4'000'000));
  // A third replica keeps its own settings, which may be any.
  for (EnginePlan& engine : std::span(plan.engines).first(2)) {
    engine.workers = std::max(engine.workers, pick(rng, {2U, 3U, 4U}));
    engine.execution = EnginePlan{}.execution;
    engine.speculate = statemachine::Speculate::kEverything;
  }
  return plan;
}

}  // namespace annulus::sim
