#include "tests/sim/faults/founding_scenario.h"

#include <algorithm>
#include <array>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "consensus/stages/founding_node.h"
#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {
namespace {

constexpr std::uint32_t kServers = 3;
constexpr std::uint32_t kKeysPerWriter = 4;
/// This client outlives the cluster in which it has opened its sessions.
constexpr std::uint32_t kLastingClient = 1;
constexpr Nanos kHealedWithin = 5 * kSecond;
/// The logs are small, so that a cluster soon trims what another founding could compare.
constexpr std::uint32_t kFoundingLogBlocks = 512;

/// What is on a server's disk.
struct Volume {
  std::uint64_t token = 0;
  std::optional<consensus::Founders> founders;
  // The testbed has these two while the volume is mounted.
  std::shared_ptr<Platter> log;
  std::shared_ptr<Platter> checkpoints;
};

/// Does for three servers what `annulus node` does around their stages.
class FoundingServers {
 public:
  FoundingServers(Testbed& bed, Rng& luck, RunReport& report, Nanos quiet_period)
      : bed_(bed), luck_(luck), report_(report), quiet_period_(quiet_period) {}

  /// Whether an acceptor without a log starts with --bootstrap instead of --auto.
  void set_bootstraps(bool bootstraps) { bootstraps_ = bootstraps; }
  void set_crashes_before_log(std::uint32_t server, bool crashes) {
    servers_[server].crashes_before_log = crashes;
  }

  void start(std::uint32_t server) {
    Server& own = servers_[server];
    if (std::exchange(own.is_up, true)) return;
    note(server, "starts");
    if (bed_.platter(server) != nullptr) {
      start_acceptor(server, 0);
    } else if (bootstraps_) {
      own.check = &bed_.start_founding_check(server);
    } else {
      if (own.volume.token == 0) own.volume.token = luck_.next() | 1U;
      own.volume.founders.reset();
      own.founding =
          &bed_.start_founding(server, {.token = own.volume.token, .quiet_period = quiet_period_});
    }
    const std::uint32_t replica = bed_.replicas()[server];
    bed_.set_server_founding(replica, has_acceptor(server)
                                          ? bed_.acceptor(server).admission().founding().own()
                                          : consensus::kNoFounding);
    bed_.start_node(replica);
  }

  void crash(std::uint32_t server) {
    Server& own = servers_[server];
    if (!own.is_up) return;
    note(server, has_acceptor(server) ? "crashes" : "crashes without a log");
    ++report_.faults[static_cast<std::size_t>(FaultKind::kCrash)];
    own.is_up = false;
    own.founding = nullptr;
    own.check = nullptr;
    bed_.stop_node(server);
    bed_.stop_node(bed_.replicas()[server]);
  }

  /// Crashes the server and gives it another volume. Returns the one that it had.
  Volume exchange_volume(std::uint32_t server, Volume next, const std::string& event) {
    crash(server);
    note(server, event);
    Volume former = std::exchange(servers_[server].volume, {next.token, next.founders, {}, {}});
    former.log = std::exchange(bed_.platter(server), std::move(next.log));
    former.checkpoints =
        std::exchange(bed_.platter(bed_.replicas()[server]), std::move(next.checkpoints));
    return former;
  }

  bool has_acceptor(std::uint32_t server) const {
    const Server& own = servers_[server];
    return own.is_up && own.founding == nullptr && own.check == nullptr;
  }

  bool are_all_members() const {
    for (std::uint32_t server = 0; server < kServers; ++server) {
      if (!has_acceptor(server)) return false;
      const consensus::AcceptorNode& node = bed_.acceptor(server);
      if (node.standing() != consensus::Standing::kMember || !node.acceptor().storage().settled() ||
          node.epoch() != bed_.acceptor(0).epoch()) {
        return false;
      }
    }
    return true;
  }

  /// Runs the cluster, and starts the acceptors of which it turns out how they must start.
  bool run_until(const std::function<bool()>& done, Nanos limit) {
    const Nanos end = bed_.now() + limit;
    const auto stops = [&] { return needs_start(0) || needs_start(1) || needs_start(2) || done(); };
    while (!done() && bed_.run_until(stops, end - bed_.now())) {
      for (std::uint32_t server = 0; server < kServers; ++server) {
        if (needs_start(server)) has_acceptor(server) ? rejoin(server) : follow_verdict(server);
      }
    }
    return done();
  }

 private:
  using Verdict = consensus::Founding::Verdict;
  using CheckVerdict = consensus::FoundingCheck::Verdict;

  struct Server {
    Volume volume;
    bool is_up = false;
    bool crashes_before_log = false;
    // One of these is set while it runs without a log.
    const consensus::Founding* founding = nullptr;
    const consensus::FoundingCheck* check = nullptr;
  };

  bool needs_start(std::uint32_t server) const {
    const Server& own = servers_[server];
    if (own.founding != nullptr) return own.founding->verdict() != Verdict::kWait;
    if (own.check != nullptr) return own.check->verdict() >= CheckVerdict::kFound;
    return own.is_up && bed_.acceptor(server).standing() == consensus::Standing::kRemoved;
  }

  void start_acceptor(std::uint32_t server, std::uint64_t incarnation) {
    Volume& volume = servers_[server].volume;
    bed_.start_node(server, incarnation);
    volume.token = 0;
    if (volume.founders) bed_.acceptor(server).admission().history().set_founders(*volume.founders);
  }

  void follow_verdict(std::uint32_t server) {
    Server& own = servers_[server];
    const bool is_founder = own.check != nullptr ? own.check->verdict() == CheckVerdict::kFound
                                                 : own.founding->verdict() == Verdict::kFounder;
    note(server, std::string(is_founder ? "is a founder" : "joins") +
                     (own.check != nullptr ? " under --bootstrap" : ""));
    if (is_founder && own.founding != nullptr) own.volume.founders = own.founding->founders();
    if (own.crashes_before_log) return crash(server);
    own.founding = nullptr;
    own.check = nullptr;
    bed_.stop_node(server);
    start_acceptor(server, is_founder ? 0 : luck_.next() | 1U);
  }

  void rejoin(std::uint32_t server) {
    note(server, "sets the log of a replaced member aside");
    bed_.stop_node(server);
    bed_.platter(server) = nullptr;
    start_acceptor(server, luck_.next() | 1U);
  }

  void note(std::uint32_t server, const std::string& event) {
    ++report_.counters["a server " + event];
    bed_.world().trace().note(bed_.now(), "server " + std::to_string(server) + " " + event);
  }

  Testbed& bed_;
  Rng& luck_;
  RunReport& report_;
  const Nanos quiet_period_;
  bool bootstraps_ = false;
  std::array<Server, kServers> servers_{};
};

class FoundingScenario {
 public:
  explicit FoundingScenario(const RunOptions& options)
      : rng_(options.seed),
        variant_(~options.seed),
        luck_(options.seed ^ (options.schedule + 1) << 32U),
        bed_({.clients = 2,
              .dissemination = pick(
                  rng_, {consensus::Dissemination::kMulticast, consensus::Dissemination::kFanout}),
              .replicas = kServers,
              .log_blocks = kFoundingLogBlocks,
              .seed = luck_.next(),
              .starts_empty = true}),
        quiet_period_(rng_.chance(100'000) ? consensus::FoundingOptions{}.quiet_period : 0),
        report_{.seed = options.seed, .plan = "three servers with empty disks"} {
    if (options.tell) bed_.world().trace().tell();
  }

  RunReport run() {
    // Under --bootstrap, a lost disk and one that was never used would create a second cluster.
    const bool bootstraps = variant_.chance(200'000);
    servers_.set_bootstraps(bootstraps);
    if (variant_.chance(250'000))
      bed_.set_founding_level(first_level_with(&consensus::Rules::has_founding_id) - 1);
    const std::int64_t rounds = rng_.between(2, 8);
    const std::int64_t disk_lost_in = rng_.between(1, rounds);
    for (std::int64_t round = 0; round < rounds; ++round) {
      disturb(round == disk_lost_in && !bootstraps);
    }
    const Nanos healed_at = bed_.now();
    if (check_end()) {
      unmount_disks();
      check_end();
    }
    if (!unrefused_.empty()) fail(unrefused_);
    report_.failure = bed_.failure();
    report_.simulated = bed_.now();
    report_.healed = bed_.now() - healed_at;
    report_.trace_hash = bed_.world().trace().hash();
    report_.transcript = bed_.world().trace().notes();
    return report_;
  }

 private:
  using Order = std::array<std::uint32_t, kServers>;

  /// Most rounds leave one server down, so that different majorities follow each other.
  void disturb(bool loses_disk) {
    const std::uint32_t victim = any_server();
    if (loses_disk || rng_.chance(300'000)) servers_.crash(victim);
    if (loses_disk) servers_.exchange_volume(victim, {}, "loses its disk");
    const std::uint32_t down = rng_.chance(600'000) ? any_server() : kServers;
    if (down != kServers) servers_.crash(down);
    draw_links();
    const std::uint32_t first = any_server();
    for (std::uint32_t i = 0; i < kServers; ++i) {
      const std::uint32_t server = (first + i) % kServers;
      servers_.set_crashes_before_log(server, rng_.chance(250'000));
      if (server != down) servers_.start(server);
      run_for(rng_.between(0, 15'000) * kMicrosecond);
    }
    write(rng_.chance(250'000) ? rng_.between(0, 30) * kMillisecond : quiet_period_ + kSecond);
  }

  void draw_links() {
    const std::size_t hosts = bed_.network().ends();
    const std::uint32_t faulty_ppm = pick(rng_, {0U, 0U, 100'000U});
    std::vector<LinkQuality> links(hosts * hosts,
                                   {.latency_max = pick(rng_, {10, 100, 2'000}) * kMicrosecond,
                                    .loss_ppm = faulty_ppm,
                                    .duplicate_ppm = faulty_ppm,
                                    .reorder_ppm = faulty_ppm});
    if (rng_.chance(200'000)) {
      const std::uint32_t sender = any_server();
      links[sender * hosts + any_server()].cut = true;
    }
    bed_.world().set_base(std::move(links));
  }

  /// Heals everything. Returns whether all is well, with one server down.
  bool check_end() {
    if (!start_all()) return fail("liveness: all servers run, but not all become members");
    servers_.crash(any_server());
    if (!write(kHealedWithin)) return fail("liveness: two of the members do not serve");
    for (Load load : acknowledged_) {
      load.reads = true;
      if (execute(load, kHealedWithin) == load.commands) continue;
      return fail("durability: an acknowledged write cannot be read");
    }
    return bed_.failure().empty();
  }

  bool start_all() {
    bed_.world().heal();
    for (std::uint32_t server = 0; server < kServers; ++server) {
      servers_.set_crashes_before_log(server, false);
      servers_.start(server);
    }
    return run_until([this] { return servers_.are_all_members(); }, kHealedWithin);
  }

  void unmount_disks() {
    if (!start_all()) return;
    const std::uint32_t first = any_server();
    const std::uint32_t step = 1 + static_cast<std::uint32_t>(rng_.below(kServers - 1));
    const Order order{first, (first + step) % kServers, (first + 2 * step) % kServers};
    switch (variant_.below(4)) {
      case 0:
        return unmount_one(order);
      case 1:
        return unmount_beside_dead_server(order);
      case 2:
        return unmount_majority(order);
      default:
        return unmount_all(order);
    }
  }

  /// The volume returns before, while or after the server is replaced.
  void unmount_one(const Order& order) {
    Volume volume = unmount(order[0]);
    servers_.start(order[0]);
    run_for(pick(rng_, {5, 20, 500}) * rng_.between(0, 1'000) * kMicrosecond);
    mount(order[0], std::move(volume));
  }

  void unmount_beside_dead_server(const Order& order) {
    servers_.crash(order[0]);
    write(kHealedWithin);
    Volume volume = unmount(order[1]);
    servers_.start(order[1]);
    run_for(rng_.between(0, 1'000) * kMillisecond);
    mount(order[1], std::move(volume));
    if (!write(kHealedWithin)) fail("liveness: two servers have their disks, and do not serve");
  }

  void unmount_majority(const Order& order) {
    // Under --bootstrap, two empty servers may create a cluster before the third answers.
    servers_.set_bootstraps(false);
    std::array<Volume, 2> volumes{unmount(order[0]), unmount(order[1])};
    for (std::uint32_t i = 0; i < volumes.size(); ++i) servers_.start(order[i]);
    run_for(rng_.between(0, 500) * kMillisecond);
    for (std::uint32_t i = 0; i < volumes.size(); ++i) {
      mount(order[i], std::move(volumes[i]));
      run_for(rng_.between(0, 200) * kMillisecond);
    }
  }

  /// The servers create a second cluster, and get their volumes back by a rolling restart.
  void unmount_all(const Order& order) {
    bed_.restart_client(kLastingClient);
    const std::uint32_t old_clients = clients_started_ + 1;
    const bool has_old_sessions =
        run_until([this] { return bed_.client(kLastingClient).ready(); }, kHealedWithin);
    std::array<Volume, kServers> volumes{unmount(0), unmount(1), unmount(2)};
    has_two_clusters_ = true;
    bed_.set_founding_level(consensus::kNewestLevel);
    start_all();
    const auto values = static_cast<std::uint32_t>(pick(rng_, {1, 200}));
    execute({.value_bytes = 8'192, .keys = 8, .commands = values, .outstanding_max = 1},
            2 * kHealedWithin);
    if (has_old_sessions) check_old_sessions(old_clients);
    start_all();
    for (const std::uint32_t server : order) {
      mount(server, std::move(volumes[server]));
      run_for(rng_.between(300, 1'000) * kMillisecond);
      const bool has_stopped = bed_.acceptor(server).failed() &&
                               bed_.learner(bed_.replicas()[server]).checks().refused();
      if (server == order[0] && !has_stopped) unrefused_ = "T27: another founding is not refused";
    }
    for (const std::uint32_t server : order) servers_.crash(server);
    has_two_clusters_ = false;
  }

  /// The second cluster gets as many clients as the first had, and must not mistake one for
  /// another.
  void check_old_sessions(std::uint32_t old_clients) {
    for (std::uint32_t i = 0; i < old_clients; ++i) execute({.commands = 0}, kHealedWithin);
    LoadClient& client = bed_.client(kLastingClient);
    if (!client.ready()) return;  // A keep-alive has met the second cluster.
    bed_.start(
        kLastingClient,
        {.value_bytes = 16, .keys = LoadClient::kSessions, .commands = LoadClient::kSessions});
    run_until([&] { return client.done(); }, 2 * kHealedWithin);
    ++report_.counters["a client outlives its cluster"];
    if (client.answered() != 0) fail("T27: a session of an earlier founding is valid");
    const statemachine::SessionHandle session = client.client().open_session(1).value();
    bed_.wake(Testbed::kFirstClient + kLastingClient);
    if (!run_until([&] { return client.client().session_ready(session); }, kHealedWithin)) {
      fail("liveness: a client of an earlier founding opens no session");
    }
  }

  Volume unmount(std::uint32_t server) {
    return servers_.exchange_volume(server, {}, "is without its volume");
  }

  void mount(std::uint32_t server, Volume volume) {
    servers_.exchange_volume(server, std::move(volume), "gets its volume back");
    servers_.start(server);
  }

  /// Returns whether all keys were written. They go one at a time, so the first ones are those that
  /// were acknowledged.
  bool write(Nanos limit) {
    Load load{.value_bytes = 16,
              .keys = kKeysPerWriter,
              .commands = kKeysPerWriter,
              .outstanding_max = 1,
              .deadline = 2 * kHealedWithin};
    load.commands = execute(load, limit);
    load.owner = bed_.client(0).owner();
    if (load.commands != 0) acknowledged_.push_back(load);
    return load.commands == kKeysPerWriter;
  }

  /// Returns how many commands of a new client got the right reply.
  std::uint64_t execute(const Load& load, Nanos limit) {
    bed_.restart_client(0);
    ++clients_started_;
    const LoadClient& client = bed_.client(0);
    if (!run_until([&] { return client.ready(); }, limit)) return 0;
    bed_.start(0, load);
    run_until([&] { return client.done(); }, limit);
    report_.commands += client.answered();
    return client.answered();
  }

  bool run_until(const std::function<bool()>& done, Nanos limit) {
    const bool is_done = servers_.run_until(done, limit);
    if (!has_two_clusters_) check_agreement();
    return is_done;
  }

  void run_for(Nanos duration) {
    run_until([] { return false; }, duration);
  }

  void check_agreement() {
    for (std::uint32_t server = 0; server < kServers; ++server) {
      if (!servers_.has_acceptor(server)) continue;
      if (bed_.acceptor(server).failed()) fail("agreement: an acceptor holds another history");
      const consensus::Acceptor& acceptor = bed_.acceptor(server).acceptor();
      for (auto i = consensus::kFirstInstance; i < acceptor.window().chosen_below(); ++i) {
        const consensus::InstanceWindow::Accepted held = acceptor.window().accepted(i);
        if (held.chosen && decided_.try_emplace(i, *held.value).first->second != *held.value) {
          fail("agreement: two values were decided at instance " + std::to_string(raw(i)));
        }
      }
    }
  }

  std::uint32_t any_server() { return static_cast<std::uint32_t>(rng_.below(kServers)); }
  bool fail(const std::string& what) {
    bed_.world().failure().set(what);
    return false;
  }

  Rng rng_;      // draws the faults, which are the same under every schedule
  Rng variant_;  // draws how the cluster is created, and which disks are absent
  Rng luck_;     // draws everything else
  Testbed bed_;
  const Nanos quiet_period_;  // Safety must not depend on it, so it is usually 0.
  RunReport report_;
  FoundingServers servers_{bed_, luck_, report_, quiet_period_};
  std::uint32_t clients_started_ = 0;
  bool has_two_clusters_ = false;
  std::string unrefused_;  // It is reported last, because lost data says more.
  std::vector<Load> acknowledged_;
  std::map<consensus::Instance, consensus::Value> decided_;
};

}  // namespace

RunReport run_founding(const RunOptions& options) { return FoundingScenario(options).run(); }

}  // namespace annulus::sim
