// Simulated servers that order and read, but execute nothing. Each has an acceptor with a log, a
// replica's network stage that may use its lease, an OrderProbe in the place of workers and
// clients, and a steady clock with its own pace. faults/lease_scenario.cc disturbs them.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "consensus/stages/acceptor_node.h"
#include "dataplane/counters.h"
#include "node/simulation/world/world.h"
#include "tests/sim/workloads/order_probe.h"

namespace annulus::sim {

class ProbedServers {
 public:
  /// The most by which a clock runs fast or slow, which is all that the lease's margin allows.
  static constexpr std::int64_t kDriftPpmMax = 110'000;

  ProbedServers(std::uint32_t count, Nanos round_trip, bool uses_leases, Rng rng);
  ~ProbedServers();

  std::uint32_t count() const { return static_cast<std::uint32_t>(servers_.size()); }
  World& world() { return world_; }
  const OrderLedger& ledger() const { return ledger_; }
  /// Returns null while the acceptor is down.
  consensus::AcceptorNode* acceptor(std::uint32_t server);
  OrderProbe& probe(std::uint32_t server);
  /// Sums a counter over the nodes that run.
  std::uint64_t counter(const std::string& stage, const std::string& name) const;

  /// Cuts the acceptor's power. With `loses_disk`, it will ask to be admitted as a new member.
  void stop_acceptor(std::uint32_t server, bool loses_disk = false);
  void start_acceptor(std::uint32_t server);
  /// Stops the turns of the acceptor, and with `is_whole` those of the replica too.
  void pause(std::uint32_t server, Nanos duration, bool is_whole);
  /// Pauses both nodes together with their clocks, as a hypervisor does.
  void halt(std::uint32_t server, Nanos duration);
  /// These two change all links from one server to another, until heal_links().
  void cut(std::uint32_t from, std::uint32_t to);
  void delay(std::uint32_t from, std::uint32_t to, Nanos latency);
  void heal_links();

 private:
  struct Server;

  void start_replica(std::uint32_t server);
  template <typename Change>
  void change_links(std::uint32_t from, std::uint32_t to, const Change& change);

  Rng rng_;
  const Nanos round_trip_;
  const bool uses_leases_;
  dataplane::BufferPool payload_pool_{1, 64};
  World world_;
  OrderLedger ledger_{world_.failure()};
  consensus::Configuration configuration_;
  dataplane::Registry registry_;
  std::vector<LinkQuality> links_;  // by sender, then by receiver
  std::vector<std::unique_ptr<Server>> servers_;
};

}  // namespace annulus::sim
