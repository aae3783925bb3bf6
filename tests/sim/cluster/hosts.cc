#include "tests/sim/cluster/hosts.h"

#include <algorithm>
#include <utility>

#include "recovery/store/state_file.h"
#include "tests/sim/cluster/node_options.h"

namespace annulus::sim {

using consensus::PartitionMask;

namespace {

constexpr recovery::LogIdentity log_identity(std::uint32_t acceptor) {
  return {kCluster, acceptor_id(acceptor), 7};
}

std::uint32_t learner_buffers(const ClusterPlan& plan) { return 2 * plan.learner_window + 1'024; }

/// An acceptor holds retained and undecided values. Its log also holds values that were replaced.
std::uint32_t acceptor_buffers(const ClusterPlan& plan) {
  const std::uint32_t fed =
      plan.has_servers ? consensus::GroupFeed::kCapacity + learner_buffers(plan) : 0;
  return (plan.durable ? 2 : 1) * plan.retain + 4 * plan.window + 512 + fed;
}

Endpoint client_endpoint(const ClusterPlan& plan, std::uint32_t client) {
  if (!plan.has_servers || client % 2 == 0) return endpoint_of(MachineKind::kClient, client);
  return {endpoint_of(MachineKind::kLearner, client / 2).address, 7'001};
}

/// Counts the segments that hold trees, and the entries that lie in another hash bucket than their
/// own because that one was full.
void count_kv_segments(statemachine::SegmentStore& segments, NamedCounts& counters) {
  using statemachine::kv::KvSegmentKind;
  for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
    const statemachine::SegmentId id{i};
    if (!segments.live(id)) continue;
    const auto& segment = *reinterpret_cast<const statemachine::kv::KvSegment*>(segments.at(id));
    if (segment.kind == KvSegmentKind::kPages) ++counters["kv.segments_of_pages"];
    if (segment.kind != KvSegmentKind::kEntries) continue;
    for (const auto& bucket : std::span(segment.buckets(), segment.bucket_count)) {
      counters["kv.entries_displaced"] += bucket.displaced;
    }
  }
}

void count_reuse(Replica& replica, NamedCounts& counters) {
  const auto add = [&](const std::string& service, const statemachine::SegmentChanges& changes) {
    counters[service + ".segments_split"] += changes.split;
    counters[service + ".segments_merged"] += changes.merged;
    counters[service + ".segments_compacted"] += changes.compacted;
  };
  add("kv", replica.kv.changes());
  count_kv_segments(replica.kv.segments(), counters);
  add("btree", replica.btree.changes());
  const std::uint64_t opened =
      replica.engine.counters()[statemachine::WorkerCounter::kSessionsOpened].get();
  const std::uint64_t places = replica.engine.state().engine.sessions.records().size();
  counters["sessions.places_used_again"] += opened - std::min(opened, places);
}

}  // namespace

Hosts::Hosts(World& world, const ClusterPlan& plan, const LoadPlan& load, Rng rng)
    : world_(world),
      plan_(plan),
      rng_(rng),
      network_rng_(rng.next() ^ 0x11c5),
      machines_(plan),
      checker_(machines_.bootstrap(), plan.durable, world.failure(), world.trace()),
      deliveries_(machines_.bootstrap(), checker_.proposals(), world.failure()),
      upgrade_(machines_, plan, world, Rng(Rng(rng_).next() ^ 0x0b9ade)) {
  if (plan.secret) intruder_ = std::make_unique<Intruder>(world, kCluster, network_rng_.fork());
  if (plan.has_everything) clocks_ = std::make_unique<WrongClocks>(world, network_rng_.next());
  add_acceptors();
  add_learners();
  add_clients(load);
  add_raw_clients(load);
  observers_.push_back(&checker_);
  if (plan.divided()) deliveries_.set_divided(plan.learners);
  if (plan_.foreign) {
    const std::uint32_t end = world_.network().attach(Endpoint{0x0a00ff01, 7'000});
    foreign_transport_ = world_.network().transport_of(end, false, 64);
    foreigner_ = std::make_unique<Foreigner>(*foreign_transport_, rng_.fork());
    observers_.push_back(foreigner_.get());
    world_.add_stage(foreigner_.get(), layout_.nodes, end);
  }
  checker_.set_settled([this](std::uint32_t acceptor) {
    return machines_.acceptors[acceptor].node->acceptor().storage().settled();
  });
  checker_.set_unknown([this](std::uint32_t acceptor) {
    return machines_.acceptors[acceptor].node->acceptor().storage().unknown();
  });
}

std::unique_ptr<NodeTransport> Hosts::attach(const Endpoint& endpoint, std::uint32_t buffers) {
  const std::uint32_t end = world_.network().attach(endpoint);
  HostQuality& host = world_.network().host(end) = plan_.host;
  if (network_rng_.chance(100'000)) host.megabits_per_second = plan_.slow_megabits_per_second;
  return transport_of(end, buffers);
}

std::unique_ptr<NodeTransport> Hosts::transport_of(std::uint32_t end, std::uint32_t buffers) {
  const NodeTransportOptions options{plan_.links, plan_.frame_bytes_max, plan_.split_payloads,
                                     buffers,     intruder_.get(),       plan_.encrypt};
  return std::make_unique<NodeTransport>(world_.network(), end, options, observers_,
                                         network_rng_.fork());
}

void Hosts::add_acceptors() {
  for (std::uint32_t i = 0; i < plan_.acceptors + plan_.changes; ++i) {
    AcceptorMachine machine;
    machine.transport = attach(endpoint_of(MachineKind::kAcceptor, i), acceptor_buffers(plan_));
    CHECK(machine.transport->join(machines_.bootstrap().group).ok());
    checker_.set_acceptor(machine.transport->index(), i);
    if (plan_.has_feed(i)) machine.feed = std::make_unique<consensus::GroupFeed>();
    machines_.acceptors.push_back(std::move(machine));
    consensus::AcceptorNodeOptions options = acceptor_options(plan_, i, world_.failure());
    if (i >= plan_.acceptors) options.incarnation = rng_.next() | 1;
    if (plan_.durable) add_platter(i, options.incarnation);
    start_acceptor(i, options);
    ++layout_.nodes;
    ++layout_.stages;
  }
}

void Hosts::start_acceptor(std::uint32_t acceptor, consensus::AcceptorNodeOptions options) {
  AcceptorMachine& machine = machines_.acceptors[acceptor];
  options.clock = clocks_ != nullptr ? &clocks_->of(acceptor) : &right_clock_;
  // An acceptor that waits to be admitted would hear of an upgrade that it was not asked about.
  const bool is_member = options.incarnation == 0 && !plan_.changes;
  options.identity.support = upgrade_.choose_release(acceptor, is_member);
  options.coordinator.founding_versions = plan_.is_founded_upgraded
                                              ? options.identity.support.newest
                                              : consensus::Versions::at_level(plan_.founding_level);
  options.coordinator.founding_random = Rng(options.identity.epoch + acceptor).next() | 1U;
  if (machine.feed != nullptr) options.feeds = {machine.feed.get()};
  machine.node = std::make_unique<consensus::AcceptorNode>(options, machines_.bootstrap(),
                                                           *machine.transport, machine.log.get());
  machine.node->add_counters(registry_, "acceptor" + std::to_string(acceptor));
  world_.add_stage(machine.node.get(), acceptor, machine.transport->index());
  if (plan_.durable) world_.set_disk(acceptor);
}

void Hosts::add_learners() {
  for (std::uint32_t i = 0; i < plan_.learners.size(); ++i) {
    LearnerMachine machine;
    machine.transport = attach(endpoint_of(MachineKind::kLearner, i), learner_buffers(plan_));
    CHECK(machine.transport->join(machines_.bootstrap().group).ok());
    machines_.learners.push_back(std::move(machine));
    if (plan_.has_feed(i)) {
      world_.add_ring(i, layout_.nodes,
                      [feed = machines_.acceptors[i].feed.get()] { return !feed->is_empty(); });
    }
    start_learner(i, layout_.nodes++);
    layout_.stages += 2 + static_cast<std::uint32_t>(machines_.learners[i].workers.size());
  }
}

void Hosts::start_learner(std::uint32_t learner, std::uint32_t node, recovery::StartFrom start) {
  const std::uint32_t i = learner;
  LearnerMachine& machine = machines_.learners[i];
  machine.deliveries = std::make_unique<DeliveryTap::Ring>(plan_.ring_capacity);
  machine.replies = std::make_unique<consensus::ReplyRings>(64, plan_.engines[i].workers);
  machine.proposals = std::make_unique<dataplane::SpscRing<consensus::Proposal>>(1);
  consensus::LearnerNodeOptions options =
      learner_options(plan_, i, machine.incarnation, world_.failure());
  if (plan_.has_feed(i)) options.feed = machines_.acceptors[i].feed.get();
  if (plan_.has_ordered_streams && machine.local_reads == nullptr) {
    machine.local_reads = std::make_unique<consensus::LocalReads>(machine.transport->endpoint());
  }
  options.local_reads = machine.local_reads.get();
  if (plan_.has_leases) options.lease_clock = &right_clock_;
  machine.state = std::make_unique<consensus::StateExchange>();
  machine.tapped = std::make_unique<DeliveryTap::Ring>(plan_.ring_capacity);
  const bool returns = plan_.durable || std::ranges::count(machines_.returning_nodes(), node) != 0;
  options.identity.support = upgrade_.choose_release(node, returns && !plan_.changes);
  statemachine::EngineOptions engine = engine_options(plan_, i, machine.incarnation);
  engine.support = options.identity.support;
  engine.local_reads = options.local_reads;
  machine.replica = std::make_unique<Replica>(
      engine, plan_,
      Replica::Rings{*machine.tapped, *machine.replies, *machine.proposals, machine.state.get()});
  machine.replica->engine.add_counters(registry_, "learner" + std::to_string(learner));
  recovery::RecoveryOptions recovery =
      recovery_options(plan_, i, machine.incarnation, world_.failure());
  recovery.start_from = start;
  recovery.on_fallback = std::bind_front(&Hosts::on_fallback, this, learner);
  const auto roles = recovery::recovery_roles(machine.replica->engine.storage(),
                                              open_checkpoints(learner, recovery.store), recovery);
  machine.node = std::make_unique<consensus::LearnerNode>(
      options, machines_.bootstrap(), *machine.transport,
      consensus::LearnerNode::Rings{*machine.deliveries, *machine.replies, *machine.proposals,
                                    machine.state.get(), roles,
                                    &machine.replica->engine.wants_proposed()});
  machine.node->add_counters(registry_, "learner" + std::to_string(i));
  // This draws from a copy of the generator, so that no other draw changes.
  const auto fork = [&](std::uint64_t which) {
    return Rng(Rng(rng_).next() ^ (which << 48 | std::uint64_t{machine.incarnation} << 8 | i));
  };
  machine.tap = std::make_unique<DeliveryTap>(
      i, *machine.deliveries, machine.tapped.get(), deliveries_,
      [this](const consensus::Value& value) {
        for (RawMachine& raw : machines_.raw_clients) {
          if (raw.client->options().identity.epoch == value.id.epoch) {
            raw.client->on_delivered(value.id.sequence);
          }
        }
      },
      world_);
  world_.add_stage(machine.node.get(), node, machine.transport->index());
  world_.add_stage(machine.tap.get(), node, kNoEnd);
  const auto add_worker = [&](dataplane::Stage& worker) {
    const bool is_first = machine.workers.empty();
    machine.workers.push_back(
        std::make_unique<WorkerTurns>(world_, worker, is_first, fork(1 + machine.workers.size())));
    return world_.add_stage(machine.workers.back().get(), node, kNoEnd);
  };
  const std::uint32_t first = add_worker(machine.replica->engine);
  if (machine.incarnation == 1) layout_.executing_stages.push_back(first);
  for (dataplane::Stage* worker : machine.replica->engine.other_workers()) add_worker(*worker);
  if (plan_.checkpoints) world_.set_disk(node);
}

void Hosts::add_clients(const LoadPlan& load) {
  // Kinds are shifted against partitions, so that the seeds cover every combination.
  const auto shift = static_cast<std::uint32_t>(rng_.below(load.clients));
  for (std::uint32_t i = 0; load.commands != 0 && i < load.clients; ++i) {
    ClientMachine machine;
    machine.transport = attach(client_endpoint(plan_, i), 1'024);
    SimClientOptions options = client_options(plan_, i, load, rng_);
    options.kind =
        static_cast<ClientKind>((i + shift) % static_cast<std::uint32_t>(ClientKind::kCount));
    options.only_writes = load.only_writes;
    if (load.only_writes) options.kind = ClientKind::kSingle;
    options.has_redis_level = [this] {
      return machines_.members().versions.rules().has_redis_commands();
    };
    options.clocks = clocks_.get();
    machine.epoch = options.client.epoch;
    if (plan_.has_ordered_streams && machine.epoch % 5 != 0) {
      const std::uint32_t replica = i % machines_.replica_count();
      consensus::LocalReads& local = *machines_.learners[replica].local_reads;
      options.client.local_replicas = {&local};
      world_.add_ring(layout_.nodes, machines_.acceptor_count() + replica,
                      [channel = local.connect(machine.transport->endpoint())] {
                        return channel->reads.size() != 0;
                      });
    }
    machine.client = std::make_unique<SimClient>(options, machines_.bootstrap(), *machine.transport,
                                                 rng_.fork(), history_, world_.trace());
    machine.client->client().add_counters(registry_, "client" + std::to_string(i));
    world_.add_stage(machine.client.get(), layout_.nodes++, machine.transport->index());
    ++layout_.stages;
    machines_.clients.push_back(std::move(machine));
  }
}

void Hosts::add_raw_clients(const LoadPlan& load) {
  constexpr std::uint32_t kClients = 2;
  for (std::uint32_t i = 0; load.raw_values != 0 && i < kClients; ++i) {
    RawMachine machine;
    machine.transport = attach(endpoint_of(MachineKind::kRawClient, i), 256);
    RawClientOptions options;
    options.identity = {kCluster, 0, consensus::kNoNode, rng_.next() | 1};
    options.masks = {PartitionMask{1}, PartitionMask{2}, PartitionMask{3}};
    options.values = load.raw_values / kClients;
    options.value_bytes_max = plan_.value_bytes_max;
    options.think_max = 2 * load.duration / options.values;
    machine.client = std::make_unique<RawClient>(options, machines_.bootstrap(), *machine.transport,
                                                 rng_.fork());
    world_.add_stage(machine.client.get(), layout_.nodes++, machine.transport->index());
    ++layout_.stages;
    machines_.raw_clients.push_back(std::move(machine));
  }
}

void Hosts::crash(std::uint32_t node, std::uint32_t frames_left) {
  world_.crash(node, frames_left);
  std::size_t index = node;
  if (index < machines_.acceptors.size()) {
    machines_.acceptors[index].crashed = true;
    return;
  }
  index -= machines_.acceptors.size();
  if (index < machines_.learners.size()) {
    machines_.learners[index].crashed = true;
    if (const auto& local = machines_.learners[index].local_reads) {
      local->set_state(consensus::LocalReads::State::kClosed);
    }
    deliveries_.set_absent_learner(static_cast<std::uint32_t>(index));
    return;
  }
  index -= machines_.learners.size();
  if (index < machines_.clients.size()) {
    machines_.clients[index].crashed = true;
    return;
  }
  machines_.raw_clients[index - machines_.clients.size()].crashed = true;
}

/// Keeps the sums of a node's counters, whose memory is about to be freed.
void Hosts::remove_counters(const std::string& node) {
  for (const auto& group : registry_.groups()) {
    if (group.node != node) continue;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      const std::string name = group.stage + "." + group.names[i];
      if (name != kHostCycles) counted_[name] += group.values[i].get();
    }
  }
  registry_.remove(node);
}

/// Frees all that the acceptor holds. Another one can then start at its address.
void Hosts::destroy_acceptor(std::uint32_t acceptor) {
  AcceptorMachine& machine = machines_.acceptors[acceptor];
  const std::uint32_t end = machine.transport->index();
  if (!machine.crashed) world_.crash(acceptor, 0);
  machine.crashed = true;
  world_.bury(acceptor);
  remove_counters("acceptor" + std::to_string(acceptor));
  if (machine.disk != nullptr) machine.disk->lose_power();
  if (machine.platter != nullptr) machine.platter->mend();
  machine.disk = nullptr;
  machine.node.reset();
  machine.log.reset();
  if (machine.feed != nullptr) machine.old_transports.push_back(std::move(machine.transport));
  machine.transport = transport_of(end, acceptor_buffers(plan_));
  CHECK(machine.transport->join(machines_.bootstrap().group).ok());
  ++machine.incarnation;
}

void Hosts::rejoin(std::uint32_t acceptor) {
  destroy_acceptor(acceptor);
  AcceptorMachine& machine = machines_.acceptors[acceptor];
  const std::uint64_t incarnation = rng_.next() | 1;
  if (plan_.durable) add_platter(acceptor, incarnation);
  world_.network().revive(machine.transport->index());
  consensus::AcceptorNodeOptions options = acceptor_options(plan_, acceptor, world_.failure());
  options.identity.epoch = machine.incarnation;
  options.coordinate = false;
  options.incarnation = incarnation;
  machine.crashed = false;
  checker_.set_stranger(acceptor);
  start_acceptor(acceptor, options);
}

void Hosts::add_platter(std::uint32_t acceptor, std::uint64_t incarnation) {
  const std::uint64_t blocks = acceptor == plan_.small ? plan_.small_blocks : plan_.log_blocks;
  machines_.acceptors[acceptor].platter =
      std::make_shared<Platter>(recovery::kLogBlocksAt + blocks, plan_.disk, rng_.fork());
  SimDisk disk(machines_.acceptors[acceptor].platter, world_, world_.failure(), [] {});
  CHECK(recovery::AcceptorLog::format(disk, log_identity(acceptor), incarnation).ok());
  CHECK(open_log(acceptor));
}

/// The replica starts with whatever is on its platter.
std::optional<recovery::OpenedFile> Hosts::open_checkpoints(std::uint32_t learner,
                                                            const recovery::StoreOptions& options) {
  constexpr std::uint64_t kBlocks = 131'072;
  if (!plan_.checkpoints) return std::nullopt;
  LearnerMachine& machine = machines_.learners[learner];
  // This draws from a copy of the generator, so that no other draw changes.
  if (machine.platter == nullptr) {
    machine.platter =
        std::make_shared<Platter>(kBlocks, plan_.disk, Rng(Rng(rng_).next() ^ learner));
  }
  // A slow load meets scripts and ticks, and needs cuts.
  machine.platter->quality = plan_.disk;
  if (plan_.has_redis && machine.incarnation % 2 == 0)
    machine.platter->quality.latency_max += 3 * kMillisecond;
  auto disk = std::make_unique<SimDisk>(machine.platter, world_, world_.failure(), [] {});
  machine.disk = disk.get();
  // Only reads for peers and for the scrubber go wrong, as the replica may load the only copy.
  disk->spoil_reads([this, learner] {
    const LearnerMachine& reader = machines_.learners[learner];
    return plan_.faulty_checkpoints && !healed_ && reader.holds_state() &&
           reader.platter->rng.chance(30'000);
  });
  auto opened = recovery::open_state_file(std::move(disk),
                                          {kCluster, machines_.bootstrap().learners[learner].id},
                                          options, machine.replica->engine);
  if (opened) return std::move(opened).value();
  machine.disk = nullptr;
  world_.failure().set("recovery: the checkpoints of replica " + std::to_string(learner) + ": " +
                       opened.error().message);
  return std::nullopt;
}

/// Returns false if the log cannot be read. That is a failure unless the disk was damaged.
bool Hosts::open_log(std::uint32_t acceptor) {
  AcceptorMachine& machine = machines_.acceptors[acceptor];
  auto disk = std::make_unique<SimDisk>(
      machine.platter, world_, world_.failure(),
      [this, acceptor] { checker_.set_silent(acceptor, "whose disk failed"); });
  machine.disk = disk.get();
  auto opened = recovery::AcceptorLog::open(std::move(disk), log_identity(acceptor),
                                            {.value_bytes_max = plan_.value_bytes_max,
                                             .keeps_max = plan_.retain,
                                             .depth = plan_.disk_depth,
                                             .undecided_max = plan_.window,
                                             .tell = [](const std::string&) {}});
  if (opened) {
    machine.log = std::move(opened).value();
    const auto& missing = machine.log->recovered().missing;
    if (!missing.empty() && acceptor != plan_.damaged) {
      world_.failure().set("recovery: acceptor " + std::to_string(acceptor) +
                           ", whose disk was not damaged, lacks instance " +
                           std::to_string(raw(missing.front())) + " that its log vouches for");
    }
    return true;
  }
  machine.disk = nullptr;
  world_.trace().note(world_.now(), opened.error().message);
  if (acceptor != plan_.damaged) {
    world_.failure().set("recovery: acceptor " + std::to_string(acceptor) +
                         ", whose disk was not damaged: " + opened.error().message);
  }
  return false;
}

void Hosts::heal() {
  upgrade_.end_restarts();
  healed_ = true;
  if (!plan_.durable) return;
  for (AcceptorMachine& machine : machines_.acceptors) {
    if (machine.platter != nullptr) machine.platter->mend();
  }
  for (std::uint32_t node = 0; node < machines_.node_ends(); ++node) restart(node);
}

void Hosts::restart(std::uint32_t node) {
  if (node < machines_.acceptors.size()) {
    if (!plan_.durable) return;
    const AcceptorMachine& machine = machines_.acceptors[node];
    if (machine.crashed || machine.node->failed()) restart_acceptor(node);
  } else if (const LearnerMachine& machine = machines_.learners[node - machines_.acceptors.size()];
             machine.crashed && !machine.removed) {
    restart_learner(node - static_cast<std::uint32_t>(machines_.acceptors.size()));
  }
}

void Hosts::restart_acceptor(std::uint32_t acceptor) {
  destroy_acceptor(acceptor);
  if (!open_log(acceptor)) return;
  AcceptorMachine& machine = machines_.acceptors[acceptor];
  machine.crashed = false;
  world_.network().revive(machine.transport->index());
  checker_.set_restarted(acceptor, machine.log->recovered());
  consensus::AcceptorNodeOptions options = acceptor_options(plan_, acceptor, world_.failure());
  options.identity.epoch = machine.log->epoch();
  start_acceptor(acceptor, options);
}

void Hosts::on_fallback(std::uint32_t learner, recovery::StartFrom start) {
  world_.after_turn([this, learner, start] {
    if (machines_.learners[learner].crashed) return;
    world_.trace().note(world_.now(), "replica " + std::to_string(learner) + " falls back");
    crash(machines_.acceptor_count() + learner, 0);
    restart_learner(learner, start);
  });
}

void Hosts::restart_learner(std::uint32_t learner, recovery::StartFrom start) {
  const auto node = static_cast<std::uint32_t>(machines_.acceptors.size()) + learner;
  LearnerMachine& machine = machines_.learners[learner];
  const std::uint32_t end = machine.transport->index();
  world_.bury(node);
  remove_counters("learner" + std::to_string(learner));
  machine.tap.reset();
  machine.workers.clear();
  count_reuse(*machine.replica, counted_);
  if (machine.disk != nullptr) machine.disk->lose_power();
  machine.disk = nullptr;
  machine.node.reset();
  machine.replica.reset();
  machine.state.reset();
  machine.deliveries.reset();  // The rings hold buffers of the transport.
  machine.tapped.reset();
  machine.transport = transport_of(end, learner_buffers(plan_));
  CHECK(machine.transport->join(machines_.bootstrap().group).ok());
  world_.network().revive(end);
  ++machine.incarnation;
  machine.crashed = false;
  deliveries_.set_restarted_learner(learner);
  start_learner(learner, node, start);
}

void Hosts::count(NamedCounts& counters) const {
  for (const auto& [name, value] : counted_) counters[name] += value;
  if (clocks_ != nullptr) counters["time.checked"] += clocks_->checks();
  for (const auto& [name, value] : history_.redis) counters[name] += value;
  upgrade_.count(counters);
  counters["history.completed"] = history_.completed;
  counters["history.unknown"] = history_.unknown;
  counters["history.replies_dropped"] = history_.replies_dropped;
  counters["history.refused_by_session"] = history_.refused_by_session;
  counters["history.refused_for_room"] = history_.refused_for_room;
  counters["history.conditions_failed"] = history_.conditions_failed;
  checker_.count(counters);
  deliveries_.count(counters);
  counters["foreigner.spoken"] = foreigner_ != nullptr ? foreigner_->spoken() : 0;
  if (intruder_ != nullptr) intruder_->count(counters);
  std::uint64_t& retransmitted = counters["raw.retransmitted"] = 0;
  for (const RawMachine& machine : machines_.raw_clients)
    retransmitted += machine.client->retransmitted();
  for (const LearnerMachine& machine : machines_.learners) count_reuse(*machine.replica, counters);
  for (const AcceptorMachine& machine : machines_.acceptors) {
    for (std::size_t i = 0;
         machine.platter != nullptr && i < static_cast<std::size_t>(DiskEvent::kCount); ++i) {
      const auto event = static_cast<DiskEvent>(i);
      counters[std::string("disk.") + to_string(event)] += machine.platter->count(event);
    }
  }
}

}  // namespace annulus::sim
