#include "tests/sim/faults/founding_scenario.h"

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "consensus/stages/founding_node.h"
#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {
namespace {

class FoundingScenario {
 public:
  explicit FoundingScenario(const RunOptions& options)
      : rng_(options.seed),
        luck_(options.seed ^ (options.schedule + 1) << 32U),
        bed_({.clients = 1,
              .dissemination = pick(
                  rng_, {consensus::Dissemination::kMulticast, consensus::Dissemination::kFanout}),
              .replicas = kServers,
              .log_blocks = 4'096,
              .seed = luck_.next(),
              .starts_empty = true}),
        quiet_period_(rng_.chance(100'000) ? consensus::FoundingOptions{}.quiet_period : 0),
        report_{.seed = options.seed, .plan = "three servers with empty disks"} {
    if (options.tell) bed_.world().trace().tell();
  }

  RunReport run() {
    const std::int64_t rounds = rng_.between(2, 8);
    const std::int64_t disk_lost_in = rng_.between(1, rounds);
    for (std::int64_t round = 0; round < rounds; ++round) disturb(round == disk_lost_in);
    const Nanos healed_at = bed_.now();
    heal();
    check_end();
    report_.failure = bed_.failure();
    report_.simulated = bed_.now();
    report_.healed = bed_.now() - healed_at;
    report_.trace_hash = bed_.world().trace().hash();
    report_.transcript = bed_.world().trace().notes();
    return report_;
  }

 private:
  using Verdict = consensus::Founding::Verdict;
  static constexpr std::uint32_t kServers = 3;
  static constexpr std::uint32_t kKeysPerWriter = 4;
  static constexpr Nanos kHealedWithin = 5 * kSecond;

  struct Server {
    // These two are on its disk, beside the log.
    std::uint64_t token = 0;
    std::optional<consensus::Founders> founders;
    bool is_up = false;
    bool crashes_before_log = false;
    const consensus::Founding* founding = nullptr;  // while it runs without a log

    bool has_acceptor() const { return is_up && founding == nullptr; }
    bool has_verdict() const {
      return founding != nullptr && founding->verdict() != Verdict::kWait;
    }
  };

  /// Most rounds leave one server down, so that different majorities follow each other.
  void disturb(bool loses_disk) {
    const std::uint32_t victim = any_server();
    if (loses_disk || rng_.chance(300'000)) crash(victim);
    if (loses_disk) lose_disk(victim);
    const std::uint32_t down = rng_.chance(600'000) ? any_server() : kServers;
    if (down != kServers) crash(down);
    draw_links();
    const std::uint32_t first = any_server();
    for (std::uint32_t i = 0; i < kServers; ++i) {
      const std::uint32_t server = (first + i) % kServers;
      servers_[server].crashes_before_log = rng_.chance(250'000);
      if (server != down) start(server);
      run_until([] { return false; }, rng_.between(0, 15'000) * kMicrosecond);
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

  void heal() {
    bed_.world().heal();
    for (std::uint32_t server = 0; server < kServers; ++server) {
      servers_[server].crashes_before_log = false;
      start(server);
    }
  }

  void check_end() {
    if (!run_until([this] { return are_all_members(); }, kHealedWithin)) {
      return fail("liveness: all servers run, but not all become members");
    }
    crash(any_server());
    if (!write(kHealedWithin)) return fail("liveness: two of the members do not serve");
    for (Load load : acknowledged_) {
      load.reads = true;
      if (execute(load, kHealedWithin) == load.commands) continue;
      return fail("durability: an acknowledged write cannot be read");
    }
  }

  bool are_all_members() const {
    for (std::uint32_t server = 0; server < kServers; ++server) {
      if (!servers_[server].has_acceptor()) return false;
      const consensus::AcceptorNode& node = bed_.acceptor(server);
      if (node.standing() != consensus::Standing::kMember || !node.acceptor().settled() ||
          node.epoch() != bed_.acceptor(0).epoch()) {
        return false;
      }
    }
    return true;
  }

  void start(std::uint32_t server) {
    Server& own = servers_[server];
    if (std::exchange(own.is_up, true)) return;
    note(server, "starts");
    bed_.start_node(bed_.replicas()[server]);
    if (bed_.platter(server) != nullptr) return start_acceptor(server, 0);
    if (own.token == 0) own.token = luck_.next() | 1U;
    own.founders.reset();
    own.founding =
        &bed_.start_founding(server, {.token = own.token, .quiet_period = quiet_period_});
  }

  void start_acceptor(std::uint32_t server, std::uint64_t incarnation) {
    Server& own = servers_[server];
    bed_.start_node(server, incarnation);
    own.token = 0;
    if (own.founders) bed_.acceptor(server).set_founders(*own.founders);
  }

  void follow_verdict(std::uint32_t server) {
    Server& own = servers_[server];
    const bool is_founder = own.founding->verdict() == Verdict::kFounder;
    note(server, is_founder ? "is a founder" : "joins");
    if (is_founder) own.founders = own.founding->founders();
    if (own.crashes_before_log) return crash(server);
    own.founding = nullptr;
    bed_.stop_node(server);
    start_acceptor(server, is_founder ? 0 : luck_.next() | 1U);
  }

  void crash(std::uint32_t server) {
    if (!servers_[server].is_up) return;
    note(server, servers_[server].has_acceptor() ? "crashes" : "crashes without a log");
    ++report_.faults[static_cast<std::size_t>(FaultKind::kCrash)];
    servers_[server].is_up = false;
    servers_[server].founding = nullptr;
    bed_.stop_node(server);
    bed_.stop_node(bed_.replicas()[server]);
  }

  void lose_disk(std::uint32_t server) {
    note(server, "loses its disk");
    servers_[server] = {};
    bed_.platter(server) = nullptr;
    bed_.platter(bed_.replicas()[server]) = nullptr;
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
    const LoadClient& client = bed_.client(0);
    if (!run_until([&] { return client.ready(); }, limit)) return 0;
    bed_.start(0, load);
    run_until([&] { return client.done(); }, limit);
    report_.commands += client.answered();
    return client.answered();
  }

  bool run_until(const std::function<bool()>& done, Nanos limit) {
    const Nanos end = bed_.now() + limit;
    const auto has_verdict = [this] { return std::ranges::any_of(servers_, &Server::has_verdict); };
    while (!done() && bed_.run_until([&] { return has_verdict() || done(); }, end - bed_.now())) {
      for (std::uint32_t server = 0; server < kServers; ++server) {
        if (servers_[server].has_verdict()) follow_verdict(server);
      }
    }
    check_agreement();
    return done();
  }

  void check_agreement() {
    for (std::uint32_t server = 0; server < kServers; ++server) {
      if (!servers_[server].has_acceptor()) continue;
      if (bed_.acceptor(server).failed()) fail("agreement: an acceptor holds another history");
      const consensus::Acceptor& acceptor = bed_.acceptor(server).acceptor();
      for (auto i = consensus::kFirstInstance; i < acceptor.chosen_below(); ++i) {
        const consensus::Acceptor::Accepted held = acceptor.accepted(i);
        if (held.chosen && decided_.try_emplace(i, *held.value).first->second != *held.value) {
          fail("agreement: two values were decided at instance " + std::to_string(raw(i)));
        }
      }
    }
  }

  std::uint32_t any_server() { return static_cast<std::uint32_t>(rng_.below(kServers)); }
  void fail(const std::string& what) { bed_.world().failure().set(what); }
  void note(std::uint32_t server, const std::string& event) {
    ++report_.counters["a server " + event];
    bed_.world().trace().note(bed_.now(), "server " + std::to_string(server) + " " + event);
  }

  Rng rng_;   // draws the faults, which are the same under every schedule
  Rng luck_;  // draws everything else
  Testbed bed_;
  const Nanos quiet_period_;  // Safety must not depend on it, so it is usually 0.
  RunReport report_;
  std::array<Server, kServers> servers_{};
  std::vector<Load> acknowledged_;
  std::map<consensus::Instance, consensus::Value> decided_;
};

}  // namespace

RunReport run_founding(const RunOptions& options) { return FoundingScenario(options).run(); }

}  // namespace annulus::sim
