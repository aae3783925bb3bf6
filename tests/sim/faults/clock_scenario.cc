#include "tests/sim/faults/clock_scenario.h"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <memory>
#include <string>

#include "node/simulation/world/host_clock.h"
#include "tests/sim/cluster/testbed.h"
#include "tests/sim/workloads/expiry_client.h"

namespace annulus::sim {
namespace {

class ClockScenario {
 public:
  explicit ClockScenario(const RunOptions& options)
      : rng_(options.seed),
        luck_(options.seed ^ (options.schedule + 1) << 32U),
        keeps_majority_(rng_.coin()),
        suspect_(any_server()),
        bed_({.clients = kServers,
              .round_trip = pick(rng_, {50, 500, 4'000}) * kMicrosecond,
              .replicas = kServers,
              .log_blocks = 16'384,
              .seed = luck_.next(),
              .starts_empty = true,
              .clocks = {&servers_[0].clock, &servers_[1].clock, &servers_[2].clock}}),
        report_{.seed = options.seed,
                .plan = keeps_majority_ ? "one wrong clock" : "no majority of right clocks"} {
    if (options.tell) bed_.world().trace().tell();
    bed_.world().set_disk_pause_max(200 * kMicrosecond);
  }

  RunReport run() {
    if (rng_.coin()) set_wrong(suspect_);
    for (std::uint32_t server = 0; server < kServers; ++server) start(server);
    bed_.run_for(kSecond);
    ledger_.expects_punctual_expiry = ledger_.expects_right_calendar = keeps_majority_;
    for (std::int64_t rounds = rng_.between(3, 6); rounds > 0; --rounds) disturb();
    heal_and_check();
    report_.failure = bed_.failure();
    report_.simulated = bed_.now();
    report_.commands = ledger_.keys.size() + ledger_.keys_checked;
    report_.counters["an offset is stored"] = ledger_.offsets_stored;
    report_.trace_hash = bed_.world().trace().hash();
    report_.transcript = bed_.world().trace().notes();
    return report_;
  }

 private:
  static constexpr std::uint32_t kServers = 3;
  static constexpr std::int64_t kHourMs = 3'600'000;

  struct Server {
    SimHostClock clock;
    ExpiryClient* client = nullptr;  // It is null while the server is down.
  };

  /// One server may be wrong by any amount. Another is wrong only by far, and by a different
  /// amount, because nobody can tell two clocks that agree from right ones.
  void set_wrong(std::uint32_t server) {
    const std::int64_t amount =
        server == suspect_ ? pick(rng_, {rng_.between(2'000, 9'900), rng_.between(10'100, 60'000),
                                         2 * kHourMs, kHourMs * 24 * 365 * 50})
                           : (3 + server) * kHourMs;
    set_error(server, rng_.coin() ? amount : -amount);
  }

  void set_error(std::uint32_t server, std::int64_t error_ms) {
    servers_[server].clock.error_ms = error_ms;
    note(server, error_ms == 0 ? "has the right time" : "has a wrong clock",
         " by " + std::to_string(error_ms) + " ms");
  }

  void disturb() {
    const std::uint32_t other = (suspect_ + 1 + (rng_.coin() ? 1 : 0)) % kServers;
    const std::uint32_t victim = keeps_majority_ || rng_.coin() ? suspect_ : other;
    const bool cuts_power = rng_.chance(400'000);
    if (cuts_power) {
      for (std::uint32_t server = 0; server < kServers; ++server) crash(server);
    } else if (rng_.coin()) {
      crash(victim);
    }
    rng_.chance(700'000) ? set_wrong(suspect_) : set_error(suspect_, 0);
    if (!keeps_majority_) rng_.chance(200'000) ? set_wrong(other) : set_error(other, 0);
    if (cuts_power) {
      ledger_.downtime += pick(rng_, {1, 5, 30, 600}) * kSecond;
    } else {
      bed_.run_for(rng_.between(0, 1'500) * kMillisecond);
    }
    const std::uint32_t stays_down = rng_.coin() ? (keeps_majority_ ? suspect_ : other) : kServers;
    const std::uint32_t first = any_server();
    for (std::uint32_t i = 0; i < kServers; ++i) {
      const std::uint32_t server = (first + i) % kServers;
      if (server != stays_down) start(server);
      bed_.run_for(rng_.between(0, 100) * kMillisecond);
      set_busy(server, rng_.chance(700'000));
    }
    bed_.run_for(rng_.between(1'500, 3'500) * kMillisecond);
    if (keeps_majority_) check_reports();
  }

  /// The acceptors report a clock that is far off, and no other.
  void check_reports() {
    for (std::uint32_t server = 0; server < kServers; ++server) {
      if (servers_[server].client == nullptr) continue;
      const std::int64_t error_ms = std::abs(servers_[server].clock.error_ms);
      const bool is_reported = bed_.counter(server, "order", "clock_skew_seconds") != 0;
      const std::int64_t beyond_ms = error_ms - consensus::kClockToleranceMs;
      if (std::abs(beyond_ms) < ExpiryClient::kSlackMs || is_reported == (beyond_ms > 0)) continue;
      fail("report: the acceptor of server " + std::to_string(server) + " misjudges its clock");
    }
  }

  void heal_and_check() {
    for (std::uint32_t server = 0; server < kServers; ++server) {
      set_error(server, 0);
      start(server);
      set_busy(server, true);
    }
    bed_.run_for(3 * kSecond);
    ledger_.expects_right_calendar = true;
    const std::uint64_t checked_before = ledger_.keys_checked;
    bed_.run_for(kSecond);
    if (ledger_.keys_checked == checked_before) fail("liveness: the clients are not served");
    for (const Server& server : servers_) {
      const consensus::ClockOffset& offset = server.client->clock().offset();
      if (!server.client->is_settled() || offset.is_provisional) {
        fail("liveness: all clocks are right, but a client's time is still in doubt");
      }
    }
    if (keeps_majority_ && ledger_.offsets_stored != 0) fail("time: the offset was changed");
  }

  void start(std::uint32_t server) {
    Server& own = servers_[server];
    if (own.client != nullptr) return;
    note(server, "starts");
    // NTP changes the pace of both clocks while it corrects a machine.
    const std::int64_t drift_ppm = keeps_majority_ && server == suspect_ ? 80'000 : 100;
    own.clock.drift_ppm = luck_.between(-drift_ppm, drift_ppm);
    own.clock.origin_us = luck_.between(0, kHourMs * 1'000);
    bed_.start_node(server);
    bed_.start_node(bed_.replicas()[server]);
    bed_.replace_client(server, [&](const auto& options, const auto& members, auto& transport) {
      auto client = std::make_unique<ExpiryClient>(options, members, transport, own.clock, ledger_,
                                                   luck_.fork());
      own.client = client.get();
      return client;
    });
  }

  void crash(std::uint32_t server) {
    if (std::exchange(servers_[server].client, nullptr) == nullptr) return;
    note(server, "crashes");
    ++report_.faults[static_cast<std::size_t>(FaultKind::kCrash)];
    bed_.stop_node(server);
    bed_.stop_node(bed_.replicas()[server]);
    bed_.crash(Testbed::kFirstClient + server);
    bed_.world().bury(Testbed::kFirstClient + server);
  }

  void set_busy(std::uint32_t server, bool is_busy) {
    if (servers_[server].client == nullptr) return;
    servers_[server].client->set_busy(is_busy);
    bed_.wake(Testbed::kFirstClient + server);
  }

  std::uint32_t any_server() { return static_cast<std::uint32_t>(rng_.below(kServers)); }
  void fail(const std::string& what) { bed_.world().failure().set(what); }
  void note(std::uint32_t server, const std::string& event, const std::string& detail = "") {
    ++report_.counters["a server " + event];
    bed_.world().trace().note(bed_.now(),
                              "server " + std::to_string(server) + " " + event + detail);
  }
  Server new_server() {
    return {SimHostClock([this] { return bed_.now() + ledger_.downtime; })};
  }

  Rng rng_;   // draws the faults, which are the same under every schedule
  Rng luck_;  // draws everything else
  const bool keeps_majority_;
  const std::uint32_t suspect_;  // the server whose clock is most often wrong
  std::array<Server, kServers> servers_{new_server(), new_server(), new_server()};
  Testbed bed_;
  ExpiryLedger ledger_{bed_.world().failure()};
  RunReport report_;
};

}  // namespace

RunReport run_clocks(const RunOptions& options) { return ClockScenario(options).run(); }

}  // namespace annulus::sim
