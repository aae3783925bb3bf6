#include "tests/sim/faults/lease_scenario.h"

#include <functional>
#include <optional>
#include <string>

#include "tests/sim/cluster/probed_servers.h"

namespace annulus::sim {
namespace {

class LeaseScenario {
 public:
  LeaseScenario(const RunOptions& options, bool uses_leases, bool halts)
      : uses_leases_(uses_leases),
        halts_(halts),
        rng_(options.seed),
        count_(pick(rng_, {3U, 3U, 5U})),
        round_trip_(pick(rng_, {50, 500, 4'000}) * kMicrosecond),
        servers_(count_, round_trip_, uses_leases,
                 Rng(options.seed ^ (options.schedule + 1) << 32U)),
        world_(servers_.world()),
        report_{.seed = options.seed,
                .plan = std::to_string(count_) + " servers with a round trip of " +
                        std::to_string(round_trip_ / kMicrosecond) + " us" +
                        (halts ? ", whose clocks stop" : "")} {
    if (options.tell) world_.trace().tell();
  }

  RunReport run() {
    for (int episode = 0; episode < kEpisodes && settle(); ++episode) {
      const std::uint64_t kind = rng_.below(10);
      if (halts_ && rng_.coin()) {
        halt();
      } else {
        kind < 5 ? depose() : kind < 8 ? hand_over() : change_members();
      }
      run_for(rng_.between(50, 150) * kMillisecond);
    }
    settle();
    report_.failure = world_.failure().what();
    report_.simulated = world_.now();
    for (std::uint32_t i = 0; i < count_; ++i)
      report_.commands += servers_.probe(i).reads_answered();
    report_.counters["read_index.leased"] = servers_.counter("read_index", "leased");
    report_.trace_hash = world_.trace().hash();
    report_.transcript = world_.trace().notes();
    return report_;
  }

 private:
  using Preference = consensus::Preference;
  static constexpr int kEpisodes = 12;

  /// Ends all faults. The servers must then write and read again, by a lease if they use any.
  bool settle() {
    servers_.heal_links();
    for (std::uint32_t i = 0; i < count_; ++i) {
      servers_.start_acceptor(i);
      servers_.acceptor(i)->handover().set_preference(Preference::kNone);
    }
    const Nanos limit = world_.now() + 5 * kSecond;
    while (!world_.failure().failed()) {
      const consensus::Instance delivered = servers_.ledger().delivered_last;
      const std::uint64_t leased = servers_.counter("read_index", "leased");
      run_for(rng_.between(50, 70) * kMillisecond);
      bool is_well = find_holder() &&
                     (!uses_leases_ || servers_.counter("read_index", "leased") > leased + 20);
      for (std::uint32_t i = 0; i < count_; ++i) {
        is_well &= servers_.probe(i).read_last() > delivered;
        is_well &= servers_.acceptor(i)->standing() != consensus::Standing::kJoining;
      }
      if (is_well) return true;
      if (world_.now() > limit) world_.failure().set("liveness: no lease or no progress for 5 s");
    }
    return false;
  }

  bool find_holder() {
    std::uint32_t coordinators = 0;
    for (std::uint32_t i = 0; i < count_; ++i) {
      if (!servers_.acceptor(i)->coordinator().term().active()) continue;
      holder_ = i;
      ++coordinators;
    }
    return coordinators == 1;
  }

  /// The others elect a coordinator as early as they may, while the holder does not hear of it.
  void depose() {
    if (rng_.chance(300'000)) {
      note("grants are delayed");
      const Nanos latency = rng_.between(5, 30) * kMillisecond;
      for_others([&](std::uint32_t other) { servers_.delay(other, holder_, latency); });
      run_for(rng_.between(10, 50) * kMillisecond);
    }
    if (rng_.chance(400'000)) pause_holder();
    if (rng_.chance(100'000)) {
      note("the holder crashes");
      servers_.stop_acceptor(holder_);
    } else if (rng_.chance(850'000)) {
      isolate_holder();
    }
    if (rng_.chance(400'000)) {
      note("the others restart");
      for_others([&](std::uint32_t other) { servers_.stop_acceptor(other); });
      run_for(rng_.between(0, 3'000) * kMicrosecond);
      for_others([&](std::uint32_t other) { servers_.start_acceptor(other); });
    }
    if (rng_.chance(700'000)) {
      const std::uint32_t candidate = any_other();
      servers_.acceptor(candidate)->start_election();
      world_.wake(candidate);
    }
  }

  /// The others go on without a machine that notices nothing, and has a read when it resumes.
  void halt() {
    const std::uint32_t halted = rng_.chance(800'000) ? holder_ : any_other();
    note(halted == holder_ ? "the holder is halted" : "another server is halted");
    const Nanos duration = rng_.between(50, 600) * kMillisecond;
    servers_.halt(halted, duration);
    servers_.probe(halted).rest_until(world_.now() + duration - 1'000);
    if (halted == holder_ && rng_.chance(800'000)) isolate_holder();
    run_for(duration);
  }

  /// The holder is to stop, or another server is preferred. Grants may be on their way meanwhile.
  void hand_over() {
    consensus::Handover& handover = servers_.acceptor(holder_)->handover();
    const dataplane::Counter& begun = handover.counters()[consensus::HandoverCounter::kBegun];
    const std::uint64_t before = begun.get();
    const bool is_delayed = rng_.coin();
    if (is_delayed) {
      const Nanos latency = rng_.between(1, 15) * kMillisecond;
      for_others([&](std::uint32_t other) { servers_.delay(other, holder_, latency); });
    }
    if (rng_.chance(150'000)) {
      note("another server is preferred");
      servers_.acceptor(any_other())->handover().set_preference(Preference::kMaster);
    } else {
      note("the holder is to stop");
      handover.set_preference(Preference::kDeclines);
    }
    if (!world_.run([&] { return begun.get() != before; }, world_.now() + 1'500 * kMillisecond)) {
      return;
    }
    note("a handover begins");
    if (rng_.chance(200'000)) {
      for_others([&](std::uint32_t other) { servers_.cut(holder_, other); });
    } else if (rng_.chance(700'000)) {
      for_others([&](std::uint32_t other) { servers_.cut(other, holder_); });
    }
  }

  /// One of five acceptors is removed, or else one comes back with an empty disk.
  void change_members() {
    if (count_ == 5 && !removed_) {
      removed_ = static_cast<std::uint32_t>(rng_.below(count_));
      note(removed_ == holder_ ? "the holder is removed" : "an acceptor is removed");
      CHECK(servers_.acceptor(holder_)->pending_changes().add(
          {.operation = 1,
           .verb = consensus::ChangeVerb::kRemove,
           .kind = consensus::JoinKind::kAcceptor,
           .member = consensus::NodeId{1 + *removed_}}));
    } else {
      const std::uint32_t emptied = any_other();
      if (emptied == removed_) return;
      note("an acceptor loses its disk");
      servers_.stop_acceptor(emptied, true);
      servers_.start_acceptor(emptied);
    }
    const consensus::Coordinator& coordinator = servers_.acceptor(holder_)->coordinator();
    world_.run([&] { return coordinator.term().changes_members(); },
               world_.now() + 100 * kMillisecond);
    run_for(rng_.between(0, 2 * round_trip_));
    if (rng_.coin()) isolate_holder();
  }

  void pause_holder() {
    note("the holder pauses");
    const Nanos duration = rng_.between(10, 120) * kMillisecond;
    servers_.pause(holder_, duration, rng_.chance(700'000));
    if (rng_.chance(700'000)) servers_.probe(holder_).rest_until(world_.now() + duration - 1'000);
  }

  void isolate_holder() {
    note("the holder is cut off");
    for_others([&](std::uint32_t other) {
      servers_.cut(holder_, other);
      servers_.cut(other, holder_);
    });
  }

  void for_others(const std::function<void(std::uint32_t)>& action) const {
    for (std::uint32_t i = 0; i < count_; ++i) {
      if (i != holder_) action(i);
    }
  }
  std::uint32_t any_other() {
    return (holder_ + 1 + static_cast<std::uint32_t>(rng_.below(count_ - 1))) % count_;
  }
  void run_for(Nanos duration) {
    world_.run([] { return false; }, world_.now() + duration);
  }
  void note(const std::string& event) {
    ++report_.counters[event];
    world_.trace().note(world_.now(), event + " (server " + std::to_string(holder_) + " holds)");
  }

  const bool uses_leases_;
  const bool halts_;
  Rng rng_;  // draws the faults
  const std::uint32_t count_;
  const Nanos round_trip_;
  ProbedServers servers_;
  World& world_;
  std::uint32_t holder_ = 0;
  std::optional<std::uint32_t> removed_;
  RunReport report_;
};

}  // namespace

RunReport run_leases(const RunOptions& options) {
  if (options.seed % 3 != 0) {
    return LeaseScenario(options, /*uses_leases=*/true, /*halts=*/false).run();
  }
  tools::ProcessConfig process;
  if (options.seed % 2 == 0) process.reads = "lease";
  return run_halts(options, process);
}

RunReport run_halts(const RunOptions& options, const tools::ProcessConfig& process) {
  return LeaseScenario(options, process.uses_lease(), /*halts=*/true).run();
}

}  // namespace annulus::sim
