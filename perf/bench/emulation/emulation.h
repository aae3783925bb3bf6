// One point of the emulation: servers with cores, cards and disks of their own, under one load.
// docs/internals/emulation.md says what it charges and what it leaves out.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

#include "dataplane/clock.h"
#include "perf/bench/load/speculation_windows.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct EmulatedLoad {
  enum class Kind : std::uint8_t {
    kUpdates,
    kRanges,
    kInserts,
    kScripts,
    kExchange,
    kRedisSets,
    kRedisGets
  };

  std::string_view name;
  Kind kind{};
  std::uint32_t value_bytes = 0;
  std::uint32_t outstanding = 0;  // commands of each client; with 1 there is only one client
  std::uint32_t clients = 9;      // So many keep up with the largest servers.
  /// If it is set, ranges have an upper bound, and all but this percentage lie within one group.
  std::optional<std::uint32_t> across_percent = {};
  /// Each client asks only one group, so its batches keep their size when groups are added.
  bool has_clients_by_group = false;

  bool uses_redis_port() const { return kind == Kind::kRedisSets || kind == Kind::kRedisGets; }
};

/// An update has a key of 8 bytes beside its value.
inline constexpr std::array kEmulatedLoads{
    EmulatedLoad{"updates-64", EmulatedLoad::Kind::kUpdates, 56, 4'096},
    EmulatedLoad{"updates-288", EmulatedLoad::Kind::kUpdates, 280, 2'048},
    EmulatedLoad{"updates-1k", EmulatedLoad::Kind::kUpdates, 1'024, 1'024},
    EmulatedLoad{"ranges", EmulatedLoad::Kind::kRanges, 8, 64, 32},
    EmulatedLoad{"ranges-within", EmulatedLoad::Kind::kRanges, 8, 64, 32, 0, true},
    EmulatedLoad{"ranges-anywhere", EmulatedLoad::Kind::kRanges, 8, 64, 32, 0},
    EmulatedLoad{"ranges-across", EmulatedLoad::Kind::kRanges, 8, 64, 32, 20},
    EmulatedLoad{"inserts", EmulatedLoad::Kind::kInserts, 8, 4'096},
    EmulatedLoad{"scripts", EmulatedLoad::Kind::kScripts, 8, 64},
    EmulatedLoad{"exchange", EmulatedLoad::Kind::kExchange, 0, 2'048, 4},
    EmulatedLoad{"redis-set", EmulatedLoad::Kind::kRedisSets, 100, 1'024},
    EmulatedLoad{"redis-get", EmulatedLoad::Kind::kRedisGets, 100, 1'024, 18},
    EmulatedLoad{"one-at-a-time", EmulatedLoad::Kind::kUpdates, 280, 1},
};

/// The name must be that of one of kEmulatedLoads.
inline const EmulatedLoad& emulated_load_named(std::string_view name) {
  return *std::ranges::find(kEmulatedLoads, name, &EmulatedLoad::name);
}

/// The commands in a batch, for each of the measurements with SpeculationWindows.
using TimedBatches = std::array<std::uint32_t, 4>;

struct EmulationOptions {
  /// The last two put all stages on two cores, to compare the emulation with a real run.
  enum class Placement : std::uint8_t { kOwnCores, kTwoEmulatedCores, kTwoRealCores };

  /// Where the replicas keep their checkpoints. Without any, the logs are never trimmed.
  enum class StateDisk : std::uint8_t { kShared, kOwn, kNone };

  static constexpr std::uint32_t kAcceptors = 3;
  static constexpr std::uint32_t kServersMax = 12;
  static constexpr std::uint32_t kCoresMax = 64;
  /// Each machine takes one of DPDK's ports. Clients share machines if there are too few.
  static constexpr std::uint32_t kMachinesMax = 32;
  static constexpr std::uint32_t kClientsMax = 2 * (kMachinesMax - kAcceptors);
  static constexpr std::uint32_t kRoundsMax = 25;

  EmulatedLoad load;
  Placement placement = Placement::kOwnCores;
  std::uint32_t groups = 1;
  std::uint32_t replicas = kAcceptors;  // of each group; each has a server of its own
  std::uint32_t cores = 16;             // of each server
  std::uint32_t workers = 0;            // of each replica; 0 leaves that to the automatic layout
  std::uint32_t clients = 0;  // Each has a core of its own. 0 leaves the number to the load.
  std::uint32_t keys = 100'000;
  /// The clients together offer so many commands a second, and latency counts from the time at
  /// which a command was due. With 0, each keeps its commands outstanding.
  double rate = 0;
  std::uint32_t ttl_seconds = 0;  // of the keys that are written; 0 means forever
  std::uint32_t mtu = 1'500;
  double gigabits_per_second = 100;
  double round_trip_us = 20;
  bool has_disks = true;
  StateDisk state_disk = StateDisk::kShared;
  double disk_latency_us = 30;
  double disk_tail_us = 0;  // see EmulatedDrive::tail
  double disk_mb_per_second = 4'000;
  double warmup_seconds = 0.1;
  double round_seconds = 0.1;
  std::uint32_t rounds = 3;
  bool orders_reads = false;
  bool speculates = true;
  bool races = true;  // where the automatic layout gives each stage a core
  /// If it is set, the first client alone then sends one batch at a time, for `timed_seconds` with
  /// each of these sizes.
  std::optional<TimedBatches> timed_batches;
  double timed_seconds = 1;
  bool prints_counters = false;
  bool restarts_replica = false;  // after the last round, or before the first one with a `rate`

  double rate_of_client() const { return rate / clients_used(); }
  std::uint32_t servers() const { return groups * replicas; }
  std::uint32_t clients_used() const {
    return load.outstanding == 1 ? 1 : clients != 0 ? clients : load.clients;
  }
};

/// It is trivially copyable, because a child process returns it.
struct EmulatedFigures {
  using Name = std::array<char, 96>;
  /// The stages of one role, on the machine where their time for a command is highest.
  struct Role {
    Name name{};  // It is empty in unused entries.
    std::uint32_t threads = 0;
    double ns_per_command = 0;  // the sum of all threads
    double busiest_share = 0;   // of the time, for one thread
    // These are of all machines together; see TurnFigures.
    Nanos longest_turn = 0;
    double long_turns_per_second = 0;
    double page_faults_per_second = 0;
  };

  std::array<double, EmulationOptions::kRoundsMax> per_second{};  // by round
  std::array<double, EmulationOptions::kRoundsMax> p999_us{};     // by round
  LatencyFigures latency;
  /// Of the servers' stages and of the threads that touch memory for them.
  double page_faults_per_second = 0;
  Name limit{};
  // These are the shares of the time for which the busiest core, link and disk have worked.
  double core_share = 0;
  double link_share = 0;
  double disk_share = 0;
  std::uint64_t packets_dropped = 0;
  std::array<Role, 9> roles{};
  // These describe the load of a restarted replica, without the pause after its first classes.
  std::uint64_t loaded_bytes = 0;
  Nanos load_time = 0;
  std::array<TrialCycles, std::tuple_size_v<TimedBatches>> timed_batches{};
};

/// Runs the point in a child process. Fails if a reply was wrong or the replicas differ.
annulus::Result<EmulatedFigures> emulate(const EmulationOptions& options);

}  // namespace annulus::bench
