#include "tests/sim/faults/liveness_scenario.h"

#include <algorithm>
#include <numeric>
#include <utility>

namespace annulus::sim {
namespace {

/// A write must succeed within this time, plus that for flushes and for a lag.
constexpr Nanos kOutageMax = 2 * kSecond;
/// An election writes two promises in a row. A candidate that fails is waited for as long as a
/// third would take, and then a second election follows.
constexpr Nanos kElectionFlushes = 5 * consensus::kFlushesPerPromiseMax;
/// A client's previous write comes first, and each of the two may wait for a flush in progress.
constexpr Nanos kWriteFlushes = 4;
/// An acceptor that catches up logs at least this many instances with each flush.
constexpr std::uint64_t kInstancesPerFlush = 64;
constexpr Nanos kCatchUpPerInstance = kMillisecond;
/// One write may succeed between two elections that never end, so several are required.
constexpr int kRequiredWrites = 3;
constexpr Nanos kSlowDiskPause = 500 * kMicrosecond;

enum class LastingFault : std::uint8_t {
  kNone,
  kDown,
  kDeaf,
  kMute,
  kIsolated,
  kSomeLinks,
  kDisk,
  kCount
};

}  // namespace

ClusterPlan draw_liveness_plan(Rng& rng) {
  const ClusterPlan drawn = draw_plan(rng);
  ClusterPlan plan;
  plan.acceptors = drawn.acceptors;
  plan.learners.assign(plan.acceptors, consensus::kAllPartitions);
  plan.dissemination = drawn.dissemination;
  plan.has_servers = rng.coin();
  plan.links = drawn.links;
  plan.packet_bytes_max = drawn.packet_bytes_max;
  plan.frame_bytes_max = drawn.frame_bytes_max;
  plan.window = pick(rng, {64U, 256U});
  plan.learner_window = 4 * plan.window;
  plan.retain = pick(rng, {1U, 2U}) * consensus::kUndecidedMax;
  plan.durable = rng.chance(850'000);
  plan.checkpoints = plan.durable && rng.coin();
  plan.disk = drawn.disk;
  return plan;
}

LoadPlan liveness_load(const ClusterPlan& plan) {
  return {.commands = plan.acceptors, .clients = plan.acceptors, .only_writes = true};
}

LivenessScenario::LivenessScenario(World& world, Cluster& cluster, const ClusterPlan& plan, Rng rng)
    : world_(world),
      cluster_(cluster),
      plan_(plan),
      machines_(cluster.hosts().machines()),
      rng_(rng),
      servers_(plan.acceptors),
      links_(std::size_t{machines_.ends()} * machines_.ends()) {
  CHECK(world.network().ends() == 3 * servers_);
  world_.set_base(links_);
  world_.set_disk_pause_max(50 * kMicrosecond);
}

void LivenessScenario::run() {
  busy_ = core_ = shuffled_servers();
  require_writes();
  Servers laggards = shuffled_servers();
  // The coordinator's successor is the first to stand for election.
  const std::uint32_t successor = (coordinator().value_or(0) + 1) % servers_;
  if (rng_.coin()) std::swap(*std::ranges::find(laggards, successor), laggards.front());
  laggards.resize(rng_.coin() ? 0 : 1 + rng_.below(servers_ / 2));
  if (!laggards.empty()) leave_behind(laggards);

  think_time_ = 5 * kMillisecond;
  world_.set_disk_pause_max(kSlowDiskPause);
  busy_ = shuffled_servers();
  busy_.resize(rng_.coin() ? 0 : 1 + rng_.below(servers_));
  run_for(rng_.between(1, 100) * kMillisecond);
  if (plan_.durable && rng_.chance(400'000)) slow_down_disks();
  if (rng_.coin()) disturb();
  if (plan_.durable && rng_.chance(laggards.empty() ? 200'000 : 700'000)) cut_power();
  choose_core();

  for (const std::uint32_t server : core_) {
    if (std::ranges::count(busy_, server) == 0) busy_.push_back(server);
  }
  for (int i = 0; i < kRequiredWrites; ++i) {
    require_writes();
    run_for(rng_.between(1, 300) * kMillisecond);
  }

  for (std::uint32_t server = 0; server < servers_; ++server) {
    for (Platter* const disk : disks_of(server)) {
      disk->quality = plan_.disk;
      disk->is_stalled = false;
    }
  }
}

/// The longest lag exceeds the windows of all roles, and what acceptors hold in memory.
void LivenessScenario::leave_behind(const Servers& laggards) {
  lag_ = pick(rng_, {plan_.window, consensus::kUndecidedMax, 2 * consensus::kUndecidedMax}) +
         rng_.below(300);
  for (const std::uint32_t server : laggards) {
    note(server, "misses " + std::to_string(lag_) + " instances");
    set_isolated(server, true);
    std::erase(busy_, server);
  }
  const auto& order = cluster_.hosts().deliveries().order();
  const std::size_t wanted = order.size() + lag_;
  if (!run_until([&] { return order.size() >= wanted; }, 30 * kSecond)) {
    world_.failure().set("liveness: the majority stops while the others are isolated:" +
                         cluster_.describe_unfinished());
  }
}

void LivenessScenario::slow_down_disks() {
  const Nanos slowest = pick(rng_, {20, 200, 800, 1'500}) * kMillisecond;
  const bool are_all_slow = rng_.coin();
  for (std::uint32_t server = 0; server < servers_; ++server) {
    const Nanos flush = are_all_slow ? slowest : slowest * rng_.between(0, 2) / 2;
    note(server, "takes " + std::to_string(flush / kMillisecond) + " ms for a flush");
    for (Platter* const disk : disks_of(server)) disk->quality.flush = flush;
  }
}

void LivenessScenario::disturb() {
  for (std::int64_t left = rng_.between(1, 6); left > 0; --left) {
    const Servers servers = shuffled_servers();
    const std::uint32_t server = servers[0];
    if (rng_.coin()) {
      note(server, "cannot send to server " + std::to_string(servers[1]));
      set_cut(server, servers[1], true);
    } else if (plan_.durable && rng_.coin()) {
      crash(server);
    } else if (!machines_.acceptors[server].crashed) {
      note(server, "starts an election");
      machines_.acceptors[server].node->start_election();
    }
    run_for(rng_.between(1, rng_.coin() ? 10 : 300) * kMillisecond);
  }
}

/// Some servers start again here, in any order. The rest of the core follows.
void LivenessScenario::cut_power() {
  for (std::uint32_t server = 0; server < servers_; ++server) crash(server);
  run_for(kMillisecond);
  for (const std::uint32_t server : shuffled_servers()) {
    set_isolated(server, false);
    if (rng_.chance(250'000)) continue;
    restart(server);
    run_for(rng_.between(0, 50) * kMillisecond);
  }
}

/// Faults of the coordinator matter most, so it is usually outside the core.
void LivenessScenario::choose_core() {
  core_ = shuffled_servers();
  if (const auto leader = coordinator(); rng_.coin() && leader) {
    std::swap(*std::ranges::find(core_, *leader), core_.back());
  }
  for (; core_.size() > servers_ / 2 + 1; core_.pop_back()) break_server(core_.back());
  for (const std::uint32_t server : core_) {
    note(server, "is in the core");
    restart(server);
    for (const std::uint32_t other : core_) set_cut(server, other, false);
  }
}

/// The fault comes on top of those that the server has already.
void LivenessScenario::break_server(std::uint32_t server) {
  using enum LastingFault;
  const auto fault = static_cast<LastingFault>(rng_.below(static_cast<std::uint64_t>(kCount)));
  if (fault == kDown) return crash(server);
  if (fault == kDisk || (fault == kSomeLinks && rng_.coin())) {
    note(server, "has stalled disks");
    for (Platter* const disk : disks_of(server)) disk->is_stalled = true;
  }
  const auto cuts = [&](LastingFault direction) {
    return fault == direction || fault == kIsolated ||
           (fault == kSomeLinks && rng_.chance(333'333));
  };
  for (std::uint32_t other = 0; other < servers_; ++other) {
    if (other == server) continue;
    if (cuts(kDeaf)) {
      note(server, "cannot receive from server " + std::to_string(other));
      set_cut(other, server, true);
    }
    if (cuts(kMute)) {
      note(server, "cannot send to server " + std::to_string(other));
      set_cut(server, other, true);
    }
  }
}

/// How long a write may take if it depends on the disks of these servers.
Nanos LivenessScenario::outage_max(const Servers& servers) const {
  Nanos flush = 0;
  for (const std::uint32_t server : servers) {
    for (const Platter* const disk : disks_of(server)) flush = std::max(flush, disk->quality.flush);
  }
  const Nanos flushes =
      kElectionFlushes + kWriteFlushes + static_cast<Nanos>(lag_ / kInstancesPerFlush);
  return kOutageMax + flushes * flush + static_cast<Nanos>(lag_) * kCatchUpPerInstance;
}

/// Every client of the core must get a new write acknowledged. Acceptors do not forward commands,
/// so a client is exempt if it cannot reach a coordinator that serves another client of the core.
void LivenessScenario::require_writes() {
  const History& history = cluster_.hosts().history();
  const std::size_t first = history.operations.size();
  const Nanos began_at = world_.now();
  std::uint64_t completed = history.completed;
  Servers waiting = core_;
  const auto is_served = [&] {
    if (std::exchange(completed, history.completed) == history.completed) return false;
    for (const Recorded& each : std::span(history.operations).subspan(first)) {
      if (each.operation.returned != kNever) std::erase(waiting, each.client);
    }
    const auto leader = coordinator();
    const auto is_exempt = [&](std::uint32_t server) {
      return leader && !is_connected(server, *leader);
    };
    return waiting.size() < core_.size() && std::ranges::all_of(waiting, is_exempt);
  };
  bool is_in_time = run_until(is_served, outage_max(core_));
  // A coordinator outside the core may depend on slower disks than those of the core.
  if (const auto leader = coordinator();
      !is_in_time && leader && std::ranges::count(core_, *leader) == 0) {
    is_in_time = run_until(is_served, outage_max(shuffled_servers()) - outage_max(core_));
  }
  if (is_in_time) {
    world_.trace().note(world_.now(), "the core has served writes after " +
                                          std::to_string((world_.now() - began_at) / kMillisecond) +
                                          " ms");
    return;
  }
  world_.failure().set("liveness: a connected majority has served no write of client " +
                       std::to_string(waiting.front()) + " for " +
                       std::to_string((world_.now() - began_at) / kMillisecond) +
                       " ms:" + cluster_.describe_unfinished());
}

bool LivenessScenario::run_until(const std::function<bool()>& done, Nanos limit) {
  const auto submit_and_check = [&] {
    if (world_.now() < next_command_at_) return false;
    next_command_at_ = world_.now() + think_time_;
    for (const std::uint32_t server : busy_) {
      SimClient& client = *machines_.clients[server].client;
      if (!client.done()) continue;
      client.add_command();
      world_.wake(machines_.node_ends() + server);
    }
    return done();
  };
  return world_.run(submit_and_check, world_.now() + limit);
}

void LivenessScenario::run_for(Nanos duration) {
  run_until([] { return false; }, duration);
}

void LivenessScenario::set_cut(std::uint32_t from, std::uint32_t to, bool is_cut) {
  if (from == to) return;
  const std::uint32_t ends = machines_.ends();
  for (std::uint32_t sender = from; sender < ends; sender += servers_) {
    for (std::uint32_t receiver = to; receiver < ends; receiver += servers_) {
      links_[sender * ends + receiver].cut = is_cut;
    }
  }
  world_.set_base(links_);
}

void LivenessScenario::set_isolated(std::uint32_t server, bool is_isolated) {
  for (std::uint32_t other = 0; other < servers_; ++other) {
    set_cut(server, other, is_isolated);
    set_cut(other, server, is_isolated);
  }
}

bool LivenessScenario::is_connected(std::uint32_t a, std::uint32_t b) const {
  return !world_.network().link(a, b).cut && !world_.network().link(b, a).cut;
}

/// The server's client keeps running, like an application on another machine.
void LivenessScenario::crash(std::uint32_t server) {
  if (machines_.acceptors[server].crashed) return;
  note(server, "crashes");
  cluster_.hosts().crash(server, 0);
  cluster_.hosts().crash(servers_ + server, 0);
}

void LivenessScenario::restart(std::uint32_t server) {
  if (!machines_.acceptors[server].crashed) return;
  note(server, "starts again");
  cluster_.hosts().restart(server);
  cluster_.hosts().restart(servers_ + server);
}

std::vector<Platter*> LivenessScenario::disks_of(std::uint32_t server) const {
  std::vector<Platter*> disks{machines_.acceptors[server].platter.get(),
                              machines_.learners[server].platter.get()};
  std::erase(disks, nullptr);
  return disks;
}

/// The server of the active coordinator with the highest ballot.
std::optional<std::uint32_t> LivenessScenario::coordinator() const {
  std::optional<std::uint32_t> leader;
  consensus::Ballot highest{};
  for (std::uint32_t server = 0; server < servers_; ++server) {
    if (machines_.acceptors[server].crashed) continue;
    const consensus::Coordinator& role = machines_.acceptors[server].node->coordinator();
    if (!role.term().active() || role.term().ballot < highest) continue;
    highest = role.term().ballot;
    leader = server;
  }
  return leader;
}

/// std::shuffle would give another order with another standard library.
LivenessScenario::Servers LivenessScenario::shuffled_servers() {
  Servers servers(servers_);
  std::iota(servers.begin(), servers.end(), 0U);
  for (std::uint32_t i = 1; i < servers_; ++i) std::swap(servers[i], servers[rng_.below(i + 1)]);
  return servers;
}

void LivenessScenario::note(std::uint32_t server, const std::string& text) {
  world_.trace().note(world_.now(), "server " + std::to_string(server) + " " + text);
}

}  // namespace annulus::sim
