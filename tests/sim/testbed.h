// A simulated cluster for measuring throughput: three acceptors, two replicas and some clients with
// production's options, each on a host of its own with a core for every stage. Only the network
// limits it. Nothing is checked here but the replies; throughput_test.cc uses it.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "tests/sim/load_client.h"
#include "tests/sim/world.h"

namespace annulus::sim {

struct TestbedOptions {
  std::uint32_t clients = 4;
  std::uint32_t megabits_per_second = 10'000;
  consensus::Dissemination dissemination = consensus::Dissemination::kMulticast;
  Nanos round_trip = 10 * kMicrosecond;  // between any two hosts, without the time on the cables
};

class Testbed {
 public:
  static constexpr std::uint32_t kMtu = 1'500;
  static constexpr std::uint32_t kQueueFrames = 128;
  // Hosts by number. Acceptor 1 votes with the coordinator.
  static constexpr std::uint32_t kCoordinator = 0;
  static constexpr std::uint32_t kSpare = 2;
  static constexpr std::uint32_t kFirstReplica = 3;
  static constexpr std::uint32_t kLastReplica = 4;
  static constexpr std::uint32_t kFirstClient = 5;

  /// Returns with a coordinator elected and every client's sessions open.
  explicit Testbed(const TestbedOptions& options);
  ~Testbed();

  void start(std::uint32_t client, const Load& load);
  void run_for(Nanos duration);
  /// Returns whether `done` said so within `limit`.
  bool run_until(const std::function<bool()>& done, Nanos limit);

  /// Loses this share of all packets on every link, whatever they carry.
  void set_loss(std::uint32_t loss_ppm);
  /// Loses everything that one host sends to another.
  void cut(std::uint32_t from, std::uint32_t to);
  void crash(std::uint32_t host) { world_.crash(host, 0); }
  /// Starts a crashed replica again, without its state.
  void restart_replica(std::uint32_t host);
  /// Whether the replica has all of its state and executes what is decided.
  bool holds_state(std::uint32_t host) const;

  Nanos now() const { return world_.now(); }
  SimNetwork& network() { return world_.network(); }
  LoadClient& client(std::uint32_t index);
  std::uint32_t clients() const { return static_cast<std::uint32_t>(clients_.size()); }
  /// All counters that are not zero, a line for each group.
  std::string describe_counters();

 private:
  struct Host;
  struct Acceptor;
  struct Replica;
  struct Client;

  std::string name_of(std::uint32_t host) const;
  void connect(std::uint32_t host, Host& machine);
  void start_acceptor(std::uint32_t host);
  void start_replica(std::uint32_t host);
  void start_client(std::uint32_t host);

  World world_;
  consensus::Configuration configuration_;
  dataplane::Registry registry_;
  std::vector<LinkQuality> links_;  // by sender, then by receiver
  std::uint64_t starts_ = 0;        // of nodes and clients, which take their epochs from it
  std::vector<std::unique_ptr<Acceptor>> acceptors_;
  std::vector<std::unique_ptr<Replica>> replicas_;
  std::vector<std::unique_ptr<Client>> clients_;
};

}  // namespace annulus::sim
