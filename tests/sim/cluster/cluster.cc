#include "tests/sim/cluster/cluster.h"

#include <algorithm>
#include <utility>

namespace annulus::sim {

using consensus::Instance;
using consensus::NodeId;
using consensus::PartitionMask;

namespace {

constexpr std::uint64_t kFingerprint = 0xf1;
constexpr Endpoint kGroup{0xe0000001, 7'000};
/// Few values, so that a replica that fetches its state slows the others, or begins anew.
constexpr std::uint64_t kValueLogBytes = 256 * 1'024;

/// That of the cluster which runs. The store reports to a plain function.
Failure* store_failure = nullptr;

/// A crash may tear the head of a root. Whatever else a store or a loader reports is a failure,
/// above all a key class that does not come to the hash that its root has for it.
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

Endpoint endpoint_of(std::uint32_t kind, std::uint32_t index) {
  return {0x0a000000 + (kind << 8) + index + 1, 7'000};
}

RedisWorkloadOptions redis_options(const ClusterPlan& plan) {
  return {.body_bytes_max = plan.value_bytes_max * 5 / 8,
          .has_one_clock = !plan.partitioned(),
          .may_store_scripts = plan.moves_at == 0 && plan.merges_at == 0,
          .has_one_script_store = !plan.partitioned() && !plan.divided(),
          .has_long_list = plan.has_long_replies,
          .is_unjudged = plan.redis_fills_store()};
}

consensus::Configuration configuration_of(const ClusterPlan& plan) {
  consensus::Configuration configuration;
  for (std::uint32_t i = 0; i < plan.acceptors; ++i) {
    configuration.acceptors.push_back({acceptor_id(i), endpoint_of(0, i)});
  }
  for (std::uint32_t i = 0; i < plan.learners.size(); ++i) {
    configuration.learners.push_back({learner_id(i), endpoint_of(1, i), plan.first_held(i)});
  }
  configuration.group = kGroup;
  configuration.dissemination = plan.dissemination;
  return configuration;
}

}  // namespace

dataplane::PollResult DeliveryTap::poll(Nanos, std::uint32_t budget) {
  const Nanos now = world_.now();  // the node's own clock may be wrong
  std::uint32_t work = 0;
  for (; work < budget; ++work) {
    consensus::Delivery* delivery = from_.front();
    if (delivery == nullptr || (to_ != nullptr && to_->room() == 0)) break;
    if (delivery->kind == consensus::DeliveryKind::kLoadRoot) {
      checker_.on_root_delivered(learner_, delivery->instance, engine_.executed());
    }
    if (delivery->kind == consensus::DeliveryKind::kDecided) {
      world_.trace().mix(TraceEvent::kDelivery, static_cast<std::uint64_t>(now),
                         (std::uint64_t{learner_} << 56) | raw(delivery->instance),
                         delivery->value.content_hash);
      checker_.on_delivery(now, learner_, *delivery);
      first_delivered_(delivery->value);
    }
    if (to_ != nullptr) CHECK(to_->push(std::move(*delivery)));
    from_.pop();
  }
  return {work, kNever};
}

Cluster::Cluster(World& world, const ClusterPlan& plan, const LoadPlan& load, Rng rng)
    : world_(world),
      plan_(plan),
      rng_(rng),
      network_rng_(rng.next() ^ 0x11c5),
      configuration_(configuration_of(plan)),
      checker_(configuration_, plan.durable, world.failure(), world.trace()),
      transfers_([this](const Fault& fault, NodeId asked, std::uint32_t asking) {
        lose_source(fault, asked, asking);
      }),
      upgrade_(*this, plan_, world, Rng(Rng(rng_).next() ^ 0x0b9ade)),
      members_(configuration_) {
  store_failure = &world.failure();
  if (plan.secret) intruder_ = std::make_unique<Intruder>(world, kCluster, network_rng_.fork());
  add_acceptors();
  add_learners();
  add_clients(load);
  add_raw_clients(load);
  observers_.push_back(&checker_);
  if (plan.divided()) checker_.set_divided(plan.learners);
  add_bystanders();
  set_links();
  checker_.set_settled(
      [this](std::uint32_t acceptor) { return acceptors_[acceptor].node->acceptor().settled(); });
  checker_.set_unknown(
      [this](std::uint32_t acceptor) { return acceptors_[acceptor].node->acceptor().unknown(); });
}

std::unique_ptr<NodeTransport> Cluster::attach(const Endpoint& endpoint, std::uint32_t buffers) {
  const std::uint32_t end = world_.network().attach(endpoint);
  HostQuality& host = world_.network().host(end) = plan_.host;
  if (network_rng_.chance(100'000)) host.megabits_per_second = plan_.slow_megabits_per_second;
  return transport_of(end, buffers);
}

std::unique_ptr<NodeTransport> Cluster::transport_of(std::uint32_t end, std::uint32_t buffers) {
  const NodeTransportOptions options{plan_.links, plan_.frame_bytes_max, plan_.split_payloads,
                                     buffers,     intruder_.get(),       plan_.encrypt};
  return std::make_unique<NodeTransport>(world_.network(), end, options, observers_,
                                         network_rng_.fork());
}

/// No fault of this cluster forks the order or changes a state, so every such report is a failure.
consensus::ReportError Cluster::false_alarm(const std::string& node) const {
  return [&failure = world_.failure(), node](const std::string& text) {
    failure.set("alarm: " + node + ": " + text);
  };
}

consensus::AcceptorNodeOptions Cluster::acceptor_options(std::uint32_t acceptor) const {
  consensus::AcceptorNodeOptions options;
  options.identity = {kCluster, 0, acceptor_id(acceptor), 1};
  options.value_bytes_max = plan_.value_bytes_max;
  options.acceptor.retain = plan_.retain;
  options.acceptor.retain_bytes = plan_.retain_bytes;
  options.acceptor.undecided_bytes = std::uint64_t{plan_.window} * plan_.value_bytes_max;
  options.acceptor.fragment_bytes = consensus::fragment_bytes(plan_.frame_bytes_max);
  options.acceptor.fingerprint = kFingerprint;
  options.coordinator.window = plan_.window;
  options.coordinator.learner_window = plan_.learner_window;
  options.coordinator.fragment_bytes = options.acceptor.fragment_bytes;
  options.coordinator.fingerprint = kFingerprint;
  options.coordinator.submit = {32, 32};
  options.coordinator.replica_gone = 4 * kMillisecond;  // runs are short
  options.coordinate = acceptor == 0;
  options.report = false_alarm("acceptor " + std::to_string(acceptor));
  return options;
}

void Cluster::add_acceptors() {
  for (std::uint32_t i = 0; i < plan_.acceptors + plan_.changes; ++i) {
    AcceptorMachine machine;
    machine.transport = attach(endpoint_of(0, i), acceptor_buffers());
    CHECK(machine.transport->join(kGroup).ok());
    checker_.set_acceptor(machine.transport->index(), i);
    acceptors_.push_back(std::move(machine));
    consensus::AcceptorNodeOptions options = acceptor_options(i);
    if (i >= plan_.acceptors) options.incarnation = rng_.next() | 1;
    if (plan_.durable) add_platter(i, options.incarnation);
    start_acceptor(i, options);
    ++nodes_;
    ++stages_;
  }
}

/// What is kept and under way; the log holds on to values that others have replaced.
std::uint32_t Cluster::acceptor_buffers() const {
  return (plan_.durable ? 2 : 1) * plan_.retain + 4 * plan_.window + 512;
}

void Cluster::start_acceptor(std::uint32_t acceptor, consensus::AcceptorNodeOptions options) {
  AcceptorMachine& machine = acceptors_[acceptor];
  // One that waits to be admitted would hear of an upgrade that it was not asked about.
  const bool is_member = options.incarnation == 0 && !plan_.changes;
  options.identity.support = upgrade_.choose_release(acceptor, is_member);
  // With two releases, Redis commands begin after the upgrade.
  if (plan_.is_founded_upgraded || (plan_.has_redis && !plan_.has_next_release())) {
    options.coordinator.founding_versions = options.identity.support.newest;
  }
  machine.node = std::make_unique<consensus::AcceptorNode>(options, configuration_,
                                                           *machine.transport, machine.log.get());
  machine.node->add_counters(registry_, "acceptor" + std::to_string(acceptor));
  world_.add_stage(machine.node.get(), acceptor, machine.transport->index());
  if (plan_.durable) world_.set_disk(acceptor);
}

void Cluster::add_learners() {
  for (std::uint32_t i = 0; i < plan_.learners.size(); ++i) {
    LearnerMachine machine;
    machine.transport = attach(endpoint_of(1, i), learner_buffers());
    CHECK(machine.transport->join(kGroup).ok());
    learners_.push_back(std::move(machine));
    start_learner(i, nodes_++);
    stages_ += 2 + static_cast<std::uint32_t>(learners_[i].workers.size());
  }
}

void Cluster::start_learner(std::uint32_t learner, std::uint32_t node) {
  const std::uint32_t i = learner;
  LearnerMachine& machine = learners_[i];
  machine.deliveries = std::make_unique<DeliveryTap::Ring>(plan_.ring_capacity);
  machine.replies = std::make_unique<consensus::ReplyRings>(64, plan_.engines[i].workers);
  machine.proposals = std::make_unique<dataplane::SpscRing<consensus::Proposal>>(1);
  consensus::LearnerNodeOptions options;
  options.identity = {kCluster, 0, learner_id(i), machine.incarnation};
  options.value_bytes_max = plan_.value_bytes_max;
  options.learner.window = plan_.learner_window;
  options.divided = plan_.divided();
  options.durable = plan_.durable;
  options.report = false_alarm("replica " + std::to_string(learner));
  if (!options.divided) options.learner.partitions = plan_.learners[i];
  machine.state = std::make_unique<consensus::StateExchange>();
  machine.tapped = std::make_unique<DeliveryTap::Ring>(plan_.ring_capacity);
  const bool returns = plan_.durable || std::ranges::count(returning_nodes(), node) != 0;
  options.identity.support = upgrade_.choose_release(node, returns && !plan_.changes);
  add_replica(i, options.identity.support);
  const recovery::RecoveryOptions recovery = recovery_options(learner);
  const auto roles = recovery::recovery_roles(machine.replica->engine.storage(),
                                              open_checkpoints(learner, recovery.store), recovery);
  machine.node = std::make_unique<consensus::LearnerNode>(
      options, configuration_, *machine.transport,
      consensus::LearnerNode::Rings{*machine.deliveries, *machine.replies, *machine.proposals,
                                    machine.state.get(), roles,
                                    &machine.replica->engine.wants_proposed()});
  machine.node->add_counters(registry_, "learner" + std::to_string(i));
  // From a copy: nothing else that a seed decides shifts.
  const auto fork = [&](std::uint64_t which) {
    return Rng(Rng(rng_).next() ^ (which << 48 | std::uint64_t{machine.incarnation} << 8 | i));
  };
  machine.tap = std::make_unique<DeliveryTap>(
      i, *machine.deliveries, machine.tapped.get(), checker_,
      [this](const consensus::Value& value) {
        for (RawMachine& raw : raw_clients_) {
          if (raw.client->options().identity.epoch == value.id.epoch) {
            raw.client->on_delivered(value.id.sequence);
          }
        }
      },
      world_, machine.replica->engine);
  world_.add_stage(machine.node.get(), node, machine.transport->index());
  world_.add_stage(machine.tap.get(), node, kNoEnd);
  const auto add_worker = [&](dataplane::Stage& worker) {
    const bool is_first = machine.workers.empty();
    machine.workers.push_back(
        std::make_unique<WorkerTurns>(world_, worker, is_first, fork(1 + machine.workers.size())));
    return world_.add_stage(machine.workers.back().get(), node, kNoEnd);
  };
  const std::uint32_t first = add_worker(machine.replica->engine);
  if (machine.incarnation == 1) executing_stages_.push_back(first);
  for (dataplane::Stage* worker : machine.replica->engine.other_workers()) add_worker(*worker);
  if (plan_.checkpoints) world_.set_disk(node);
}

/// Sizes and times are so small that a short run has many cuts, images and roots.
recovery::RecoveryOptions Cluster::recovery_options(std::uint32_t learner) const {
  const EnginePlan& engine = plan_.engines[learner];
  recovery::RecoveryOptions options{.mode = engine.recovery};
  options.store.cut_bytes_least = options.store.cut_bytes_most = engine.cut_bytes;
  options.store.pack_bytes = 64U << 10U;
  options.store.retry_after = 5 * kMillisecond;
  options.store.scrub_every = 200 * kMillisecond;
  options.store.partitions = plan_.partitions();
  options.store.tell = plan_.faulty_checkpoints ? judge_report_of_faulty_disk : judge_store_report;
  options.transfer.chunk_bytes = consensus::fragment_bytes(plan_.frame_bytes_max);
  options.transfer.epoch = learners_[learner].incarnation;
  options.transfer.pull_again = kMillisecond;
  options.transfer.value_bytes_max = plan_.value_bytes_max;
  options.transfer.log_bytes = kValueLogBytes;
  options.transfer.far_behind_bytes = 4 * engine.cut_bytes;
  return options;
}

statemachine::EngineOptions Cluster::engine_options(std::uint32_t learner,
                                                    std::uint64_t epoch) const {
  statemachine::EngineOptions options;
  options.node = learner_id(learner);
  options.epoch = epoch;
  options.partitions = plan_.partitions();
  options.starts = plan_.starts;
  options.sessions = plan_.sessions;
  options.sessions.partial = plan_.divided();
  options.reply_bytes_max = plan_.reply_bytes_max;
  options.long_reply_bytes_max = plan_.longest_reply_bytes();
  options.replies.replica = static_cast<std::uint16_t>(learner);
  options.replies.frame_bytes_max = plan_.frame_bytes_max;
  if (plan_.crowded) {
    options.replies.block_bytes = consensus::kReplyStreamBytesMax;
    options.replies.blocks = 3;
  }
  options.recent_values = 256;  // few, so that some queries are for forgotten values
  options.session_idle = plan_.session_idle + learner * kMillisecond;
  options.state_bytes_per_turn = 1;  // a segment a turn
  const EnginePlan& engine = plan_.engines[learner];
  options.workers = engine.workers;
  options.execution = engine.execution;
  options.speculate = engine.speculate;
  options.batches_in_flight = engine.batches_in_flight;
  options.cut_allowance_bytes = engine.cut_allowance_bytes;
  options.install_bytes_per_turn = engine.install_bytes_per_turn;
  options.batches_per_balance = 8;
  options.audit_period = plan_.audit_period;
  options.limits.logs = false;
  if (!plan_.limits_differ) return options;
  options.limits.reports = true;
  const std::uint64_t quarters = 3 + (learner + 5 * epoch) % 6;
  options.limits.configured_bytes = {0, plan_.limits.kv * quarters / 4,
                                     plan_.limits.btree * quarters / 4};
  return options;
}

void Cluster::add_replica(std::uint32_t learner, const consensus::VersionSupport& support) {
  LearnerMachine& machine = learners_[learner];
  statemachine::EngineOptions options = engine_options(learner, machine.incarnation);
  options.support = support;
  machine.replica = std::make_unique<Replica>(
      options, plan_,
      Replica::Rings{*machine.tapped, *machine.replies, *machine.proposals, machine.state.get()});
  machine.replica->engine.add_counters(registry_, "learner" + std::to_string(learner));
}

SimClientOptions Cluster::client_options(std::uint32_t index, const LoadPlan& load) {
  SimClientOptions options;
  options.index = index;
  options.kind = static_cast<ClientKind>(index % static_cast<std::uint32_t>(ClientKind::kCount));
  options.client.cluster = kCluster;
  options.client.epoch = rng_.next() | 1;
  options.client.batch_commands = pick(rng_, {1u, 4u, 12u, 50u});
  options.client.batches_in_flight = pick(rng_, {4u, 16u, 64u});
  options.client.value_bytes_max = plan_.value_bytes_max;
  options.client.batch_bytes = plan_.value_bytes_max / 2;
  options.client.compress_from = plan_.compress_from;
  options.client.reads = plan_.reads;
  options.client.streams = 64;
  options.client.session_window_max = 32;
  options.client.buffer_bytes = 16u << 20;
  options.client.retransmit_after = pick(rng_, {2, 20}) * kMillisecond;
  options.client.deadline = 60 * kSecond;
  options.commands = load.commands / load.clients;
  options.think_max = 2 * load.duration / options.commands;
  options.stale_ppm = plan_.stale_ppm;
  options.client.map = plan_.make_map();
  options.crosses_borders = plan_.merges_at == 0;
  // One client in four leaves it to the replicas to find the key classes of its commands.
  if (options.client.epoch % 8 != 1) options.client.routing = plan_.make_routing();
  // As a proxy's clients are: one for each partition, beside those for what concerns several.
  if ((plan_.moves_at != 0 || plan_.merges_at != 0) && index < 2) {
    options.client.partitions = PartitionMask{1U << (plan_.partitions() - 2 + index)};
  }
  if (!plan_.partitioned()) return options;
  // Commands of one partition, of the other, across both, and of neither.
  const std::uint32_t which = index % 4;
  options.client.partitions = PartitionMask{which < 2 ? which + 1 : 3};
  if (which < 2) options.space = kPartitionKeys[which];
  options.across = which == 2;
  return options;
}

void Cluster::add_clients(const LoadPlan& load) {
  // Kinds and partitions are dealt apart, so that each meets each over the seeds.
  const auto shift = static_cast<std::uint32_t>(rng_.below(load.clients));
  for (std::uint32_t i = 0; load.commands != 0 && i < load.clients; ++i) {
    ClientMachine machine;
    machine.transport = attach(endpoint_of(2, i), 1'024);
    SimClientOptions options = client_options(i, load);
    options.kind =
        static_cast<ClientKind>((i + shift) % static_cast<std::uint32_t>(ClientKind::kCount));
    options.workload.value_bytes_max = plan_.value_bytes_max * 5 / 8;
    options.workload.long_ppm = plan_.long_ppm;
    options.workload.long_bytes = plan_.value_bytes_max * 9 / 4;
    options.workload.whole = !plan_.partitioned();
    if (plan_.divided()) options.workload.items_ppm = 400'000;
    if (plan_.crowded) {
      options.session_commands_max = 40;
      options.workload.crowded = true;
      options.workload.kv_keys = 40;
      options.workload.btree_keys = 300;
    }
    if (plan_.has_redis) options.redis = redis_options(plan_);
    options.has_redis_level = [this] { return members().versions.level() >= kRedisLevel; };
    client_of_epoch_[options.client.epoch] = i;
    machine.client = std::make_unique<SimClient>(options, configuration_, *machine.transport,
                                                 rng_.fork(), history_, world_.trace());
    machine.client->client().add_counters(registry_, "client" + std::to_string(i));
    world_.add_stage(machine.client.get(), nodes_++, machine.transport->index());
    ++stages_;
    clients_.push_back(std::move(machine));
  }
}

void Cluster::add_raw_clients(const LoadPlan& load) {
  constexpr std::uint32_t kClients = 2;
  for (std::uint32_t i = 0; load.raw_values != 0 && i < kClients; ++i) {
    RawMachine machine;
    machine.transport = attach(endpoint_of(3, i), 256);
    RawClientOptions options;
    options.identity = {kCluster, 0, consensus::kNoNode, rng_.next() | 1};
    options.masks = {PartitionMask{1}, PartitionMask{2}, PartitionMask{3}};
    options.values = load.raw_values / kClients;
    options.value_bytes_max = plan_.value_bytes_max;
    options.think_max = 2 * load.duration / options.values;
    machine.client =
        std::make_unique<RawClient>(options, configuration_, *machine.transport, rng_.fork());
    world_.add_stage(machine.client.get(), nodes_++, machine.transport->index());
    ++stages_;
    raw_clients_.push_back(std::move(machine));
  }
}

std::vector<std::uint32_t> Cluster::returning_nodes() const {
  // The last one of the same partitions stays.
  std::vector<std::uint32_t> nodes;
  for (auto at = plan_.learners.begin(); at != plan_.learners.end(); ++at) {
    if (std::find(at + 1, plan_.learners.end(), *at) == plan_.learners.end()) continue;
    nodes.push_back(acceptors() + static_cast<std::uint32_t>(at - plan_.learners.begin()));
  }
  return nodes;
}

void Cluster::set_links() {
  const std::uint32_t ends = world_.network().ends();
  std::vector<LinkQuality> base(ends * ends, plan_.base);
  for (LinkQuality& link : base) {
    // Some links are always worse than others, and not the same in both directions.
    if (rng_.chance(100'000)) link.slow = static_cast<std::uint32_t>(rng_.between(2, 8));
  }
  world_.set_base(std::move(base));
}

}  // namespace annulus::sim
