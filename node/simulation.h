// simulate() tests a service on a whole cluster in simulated time. The real consensus, replica and
// client code runs on the calling thread, over a network and disks that fail as a seed decides. It
// opens no socket and no file. docs/embedding/testing.md has an example.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "node/services.h"

namespace annulus::tools {

/// The generator's only source of chance, so that a seed repeats its commands.
class SimulatedUser {
 public:
  /// Returns a number from `first` to `last`, including both. `first` must not exceed `last`.
  virtual std::int64_t between(std::int64_t first, std::int64_t last) = 0;
  /// Returns one of the choices, of which there must be at least one.
  std::string pick(std::initializer_list<std::string_view> choices) {
    return std::string(choices.begin()[between(0, std::ssize(choices) - 1)]);
  }
  /// Roughly the time on the cluster's clock at which the command will be sent.
  virtual std::chrono::sys_time<std::chrono::milliseconds> now() const = 0;

 protected:
  ~SimulatedUser() = default;
};

/// A generated command that may write, with the service's answer.
struct SimulatedWrite {
  std::string command;
  statemachine::CommandStatus status{};
  std::string reply;

  bool ok() const { return status == statemachine::CommandStatus::kOk; }
  bool operator==(const SimulatedWrite&) const = default;
};

/// What an invariant sees: the whole service, between two commands.
class SimulatedState {
 public:
  /// Executes a command that only reads, and returns its reply. The simulation fails if the command
  /// may write, or if its status is neither kOk nor kNotFound.
  virtual std::string read(const std::string& command) = 0;
  /// The events that an entity of an EntityService still keeps, oldest first.
  virtual std::vector<std::string> events(std::string_view entity) = 0;
  /// The writes of this run so far, in the cluster's order. Refused ones are included.
  virtual std::span<const SimulatedWrite> writes() const = 0;

 protected:
  ~SimulatedState() = default;
};

struct SimulationOptions {
  /// Returns a command. Several clients send them at once, so they may change places.
  std::function<std::string(SimulatedUser&)> generate;
  /// Returns what is wrong with the state, or "". It is optional, and is called after each write
  /// and after timers have run. An exception counts as a failure.
  std::function<std::string(SimulatedState&)> invariant = {};

  /// Each run has a new cluster. The first has this seed, the second the next one, and so on.
  std::uint64_t seed = 1;
  std::uint32_t runs = 10;
  std::uint32_t commands = 1'000;  // in each run
  /// The clock of an EntityService advances at least this far in a run, in jumps. Make it several
  /// times as long as your timers. A year takes no longer to simulate than a second.
  std::chrono::milliseconds clock_span = std::chrono::minutes(1);
  std::uint32_t memory_mb = 64;  // as in [[services]]
};

struct SimulationReport {
  /// It is empty if all runs passed. Otherwise it names the seed, the command and the likely cause.
  std::string failure;
  /// The seed of the last run, and its writes up to a wrong reply or a broken invariant.
  std::uint64_t seed = 0;
  std::vector<SimulatedWrite> writes;

  // These are sums over all runs.
  std::uint64_t commands = 0;
  std::uint64_t refused = 0;  // commands with another status than kOk
  std::uint64_t timers = 0;
  std::uint64_t failed_timers = 0;  // A timer that fails is tried again, and each failure counts.
  std::uint64_t lost_packets = 0;
  std::uint64_t crashes = 0;
  std::uint64_t recoveries = 0;  // states that a replica loaded from its disk or from a peer
  std::uint64_t rollbacks = 0;   // writes that were executed early, and undone

  bool ok() const { return failure.empty(); }
};

/// Runs the newest version of the service on three replicas, and stops at the first run that fails.
/// Every reply, and the final state of every replica, must equal that of one instance that executes
/// the commands one by one. Each seed and the outcome are printed to stderr.
///
/// It takes at least a second, so that a service that reads the machine's clock sees it change. A
/// command that would crash a replica crashes the calling process.
[[nodiscard]] SimulationReport simulate(const ServiceMaker& service,
                                        const SimulationOptions& options);

}  // namespace annulus::tools
